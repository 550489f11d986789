/** Writes Kafka's primitive types into a growing buffer. Large byte arrays are not copied: they become parts of their own. */
import { ByteWriter } from '../../../listener/bytes.js';

/** Byte arrays below this size are copied, which is cheaper than another buffer in a vectored write. */
const COPY_BELOW_BYTES = 1024;
const FIRST_BYTES = 256;
const BYTES_PER_STEP = 128;

/** Thrown by a writer that exceeds its limit on work steps. */
export const TOO_MANY_STEPS: Error = new RangeError('the message is too long to be written at once');

export class Writer extends ByteWriter {
  /** The work done so far, in steps charged for array elements and text. */
  steps = 0;
  /** The value of `steps` when the encoder last yielded. */
  pausedAt = 0;
  readonly #maxSteps: number;

  constructor(maxSteps: number = Number.POSITIVE_INFINITY) {
    super(FIRST_BYTES, COPY_BELOW_BYTES);
    this.#maxSteps = maxSteps;
  }

  /** @throws TOO_MANY_STEPS */
  count(steps: number): void {
    this.steps += steps;
    if (this.steps > this.#maxSteps) throw TOO_MANY_STEPS;
  }

  varint(value: number): void {
    let rest = value;
    for (; rest > 0x7f; rest >>>= 7) this.int8((rest & 0x7f) - 0x80);
    this.int8(rest);
  }

  override text(value: string, bytes: number, encoding: 'utf8' | 'hex'): this {
    this.count(Math.floor(bytes / BYTES_PER_STEP));
    return super.text(value, bytes, encoding);
  }
}
