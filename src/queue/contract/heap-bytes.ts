/** Estimates the size of plain data in V8's 64-bit heap, for the node's memory accounting. */

const BYTES = { string: 24, object: 40, field: 12, buffer: 200 };

export function textBytes(text: string): number {
  return BYTES.string + (/[^\0-\xff]/.test(text) ? 2 : 1) * text.length;
}

export function heapBytes(value: unknown): number {
  if (typeof value === 'string') return textBytes(value);
  if (typeof value !== 'object' || value === null) return 0;
  if (ArrayBuffer.isView(value)) return BYTES.buffer + value.byteLength;
  return Object.values(value).reduce((sum: number, inner) => sum + BYTES.field + heapBytes(inner), BYTES.object);
}
