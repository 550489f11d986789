/** Assembles a published message from its header and body frames. */
import { EMPTY } from '../../../listener/bytes.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { decodeContentHeader, type Frame, FrameType } from '../protocol/frames.js';
import type { Method } from '../protocol/methods.js';

/** A body's buffer grows gradually up to this size. Larger ones are allocated in full, or connections waiting for memory could deadlock. */
const GRADUAL_BYTES = 64 * 1024;

export class IncomingContent {
  readonly method: Method<'basic.publish'>;
  /** The encoded message properties; undefined until the header frame has arrived. */
  properties: Buffer | undefined;
  bodySize = 0;
  /** Bytes allocated for this message. The announced body size is allocated only once part of it has arrived. */
  heldBytes = 0;
  /** Time since the last frame, counted only while the broker was reading. */
  silentMs = 0;
  readonly #bodyBytesMax: number;
  #body = EMPTY;
  #receivedBytes = 0;
  #isDetached = false;
  #isBodyView = false;

  /** @param bodyBytesMax a larger body is counted but not kept */
  constructor(method: Method<'basic.publish'>, bodyBytesMax: number) {
    this.method = method;
    this.#bodyBytesMax = bodyBytesMax;
  }

  get isOversized(): boolean {
    return this.bodySize > this.#bodyBytesMax;
  }

  get body(): Buffer {
    return this.#body;
  }

  /** Copies any views of the socket's buffer, so that a small message does not keep that buffer alive. */
  detach(): void {
    if (this.#isBodyView) this.#body = Buffer.from(this.#body);
    this.#isBodyView = false;
    if (this.#isDetached || this.properties === undefined) return;
    this.#isDetached = true;
    this.properties = Buffer.from(this.properties);
    this.heldBytes += this.properties.length;
  }

  /** @returns true if the message is complete @throws AmqpError UNEXPECTED_FRAME, FRAME_ERROR */
  add({ type, payload }: Frame): boolean {
    this.silentMs = 0;
    if (this.properties === undefined) {
      if (type !== FrameType.HEADER) {
        throw new AmqpError(
          'UNEXPECTED_FRAME',
          'expected content header for class 60, got non content header frame instead',
        );
      }
      ({ bodySize: this.bodySize, properties: this.properties } = decodeContentHeader(payload));
      return this.bodySize === 0;
    }
    if (type !== FrameType.BODY) {
      throw new AmqpError('UNEXPECTED_FRAME', 'expected content body, got non content body frame instead');
    }
    const start = this.#receivedBytes;
    this.#receivedBytes += payload.length;
    if (this.#receivedBytes > this.bodySize) {
      throw new AmqpError(
        'FRAME_ERROR',
        `content body is longer than the ${this.bodySize} bytes that its header states`,
      );
    }
    this.#isBodyView = payload.length === this.bodySize;
    if (this.#isBodyView) this.#body = payload;
    else if (!this.isOversized) this.#append(payload, start);
    return this.#receivedBytes === this.bodySize;
  }

  #append(payload: Buffer, start: number): void {
    if (this.#receivedBytes > this.#body.length) {
      const room = this.#receivedBytes > GRADUAL_BYTES ? this.bodySize : 4 * this.#receivedBytes;
      const grown = Buffer.allocUnsafe(Math.min(this.bodySize, room));
      this.#body.copy(grown, 0, 0, start);
      this.heldBytes += grown.length - this.#body.length;
      this.#body = grown;
    }
    payload.copy(this.#body, start);
  }
}
