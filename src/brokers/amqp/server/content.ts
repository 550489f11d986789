/** Assembles a published message from its header and body frames. */
import { EMPTY } from '../protocol/bytes.js';
import { AmqpError } from '../protocol/errors.js';
import { decodeContentHeader, type Frame, FrameType } from '../protocol/frames.js';
import type { Method } from '../protocol/methods.js';

export class IncomingContent {
  readonly method: Method<'basic.publish'>;
  /** Undefined until the header has arrived. */
  properties: Buffer | undefined;
  bodySize = 0;
  /** Memory grows with what has arrived, not with what the header announces. */
  heldBytes = 0;
  readonly #bodyBytesMax: number;
  #body = EMPTY;
  #receivedBytes = 0;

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

  /** Copies what is a view of the socket's bytes, so that keeping a small message does not keep everything that came with it. */
  detach(): void {
    this.properties = Buffer.from(this.properties!);
    if (this.heldBytes === 0) this.#body = Buffer.from(this.#body);
  }

  /** @returns true if the message is complete @throws AmqpError UNEXPECTED_FRAME, FRAME_ERROR */
  add({ type, payload }: Frame): boolean {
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
    if (payload.length === this.bodySize) this.#body = payload;
    else if (!this.isOversized) this.#append(payload, start);
    return this.#receivedBytes === this.bodySize;
  }

  #append(payload: Buffer, start: number): void {
    if (this.#receivedBytes > this.#body.length) {
      const grown = Buffer.allocUnsafe(Math.min(this.bodySize, 4 * this.#receivedBytes));
      this.#body.copy(grown, 0, 0, start);
      this.#body = grown;
      this.heldBytes = grown.length;
    }
    payload.copy(this.#body, start);
  }
}
