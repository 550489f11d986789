/** Copies the buffers in decoded settings and entries, since each view would pin 8 KiB of Node's buffer pool. */

const SHARED = { maxBytes: 64, maxCount: 1024 };

/** Buffers interned by content. Most are the same few argument tables. */
const shared = new Map<string, Buffer>();

/** Replaces the buffers in long-lived, immutable plain data with copies that pin no other memory. */
export function ownBuffers(value: unknown): void {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return;
  for (const [key, inner] of Object.entries(value)) {
    if (!Buffer.isBuffer(inner)) ownBuffers(inner);
    else Reflect.set(value, key, copyOf(inner));
  }
}

function copyOf(view: Buffer): Buffer {
  const key = view.length <= SHARED.maxBytes ? view.toString('latin1') : undefined;
  const copy = (key !== undefined && shared.get(key)) || Buffer.alloc(view.length, view);
  if (key !== undefined && shared.size < SHARED.maxCount) shared.set(key, copy);
  return copy;
}
