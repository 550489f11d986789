/**
 * The records of a bus. A message that is too large for one batch is sent in parts, between which other senders' records may lie.
 *
 *                    key       value          header
 *   whole message    sender    the message
 *   part             sender    PLACEHOLDER    "MESSAGE/INDEX/COUNT": the part's bytes
 *
 * Version 0.4.0 writes no key and reads only values. To it, a part is a message for nobody.
 */
import type { ConsumerRecord, Header } from '../main.js';
import { encode } from './host-values.js';

export interface BusMessage {
  /** Undefined for a process of version 0.4.0. */
  readonly sender: string | undefined;
  /** Undefined if the reader has not seen all of the parts. */
  readonly value: Buffer | undefined;
  readonly firstOffset: number;
  /** The offset of the last part, which is the message's place in the order. */
  readonly offset: number;
}

interface Unfinished {
  readonly firstOffset: number;
  readonly parts: Uint8Array[];
  readonly beganAt: number;
}

const PLACEHOLDER = Buffer.from(encode({ nsp: '', topic: '$varve/part', payload: '' }));
/** Room in a batch for its header, and for all of a record but the message's bytes. */
const FRAMING_BYTES = 256;
/** The parts of a message that was never finished are dropped after this long. */
const UNFINISHED_MS = 600_000;

/** @param number differs for each message of a sender, so that parts of two are never joined when those between them were lost */
export function recordsOf(
  value: Buffer,
  number: number,
  maxBatchBytes: number,
): { value: Buffer; headers: Header[] }[] {
  const partBytes = maxBatchBytes - FRAMING_BYTES;
  if (value.length <= partBytes) return [{ value, headers: [] }];
  const count = Math.ceil(value.length / partBytes);
  return Array.from({ length: count }, (_, i) => ({
    value: PLACEHOLDER,
    headers: [{ key: `${number}/${i}/${count}`, value: value.subarray(i * partBytes, (i + 1) * partBytes) }],
  }));
}

export class MessageAssembler {
  readonly #unfinished = new Map<string, Unfinished>();

  /** @returns the message that ends with this record, if one does */
  add({ key, value, headers, offset }: ConsumerRecord): BusMessage | undefined {
    const sender = key?.toString('latin1');
    const part = headers[0];
    if (part === undefined) return { sender, value: value!, firstOffset: offset, offset };

    const [number, index, count] = part.key.split('/').map(Number) as [number, number, number];
    const id = `${sender}/${number}`;
    if (index === 0) this.#begin(id, offset);
    if (this.#unfinished.get(id)?.parts.length !== index) this.#unfinished.delete(id);
    const message = this.#unfinished.get(id);
    message?.parts.push(part.value!);
    if (index + 1 < count) return undefined;
    this.#unfinished.delete(id);
    return {
      sender,
      value: message && Buffer.concat(message.parts),
      firstOffset: message?.firstOffset ?? offset,
      offset,
    };
  }

  #begin(id: string, firstOffset: number): void {
    const now = performance.now();
    for (const [other, { beganAt }] of this.#unfinished)
      if (now - beganAt > UNFINISHED_MS) this.#unfinished.delete(other);
    this.#unfinished.set(id, { firstOffset, parts: [], beganAt: now });
  }
}
