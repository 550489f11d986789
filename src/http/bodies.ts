/** Reads request bodies, within a per-request and a total memory limit. */
import type { IncomingMessage } from 'node:http';
import { HttpError } from './api/failures.js';

/** Memory that `JSON.parse` needs per container and per value, however short their text. */
const PARSED_BYTES = { container: 56, value: 8 };
const [QUOTE, BACKSLASH, BRACE, BRACKET, COMMA] = Buffer.from('"\\{[,');

/** Estimates, a chunk at a time, how much more memory a JSON text takes once parsed than as text. */
class Expansion {
  #isInString = false;
  #isEscaped = false;

  bytesOf(chunk: Buffer): number {
    let bytes = 0;
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at];
      if (this.#isEscaped) this.#isEscaped = false;
      else if (byte === QUOTE) this.#isInString = !this.#isInString;
      else if (this.#isInString) this.#isEscaped = byte === BACKSLASH;
      else if (byte === BRACE || byte === BRACKET) bytes += PARSED_BYTES.container;
      else if (byte === COMMA) bytes += PARSED_BYTES.value;
    }
    return bytes;
  }
}

export class Bodies {
  readonly #maxTotalBytes: number;
  #freeBytes: number;

  constructor(maxTotalBytes: number) {
    this.#maxTotalBytes = maxTotalBytes;
    this.#freeBytes = maxTotalBytes;
  }

  /**
   * Reads a request's body and passes it to `use`. The body and its parsed form count against the memory limit from when the bytes arrive
   * until `use` has ended.
   * @throws HttpError 413, 503
   */
  async hold<T>(request: IncomingMessage, maxBytes: number, use: (body: Buffer) => Promise<T>): Promise<T> {
    const tooLarge = (): HttpError =>
      new HttpError(413, 'FRAME_TOO_LARGE', `the request's body exceeds ${maxBytes} bytes`);
    if (Number(request.headers['content-length']) > maxBytes) throw tooLarge();
    const chunks: Buffer[] = [];
    const expansion = new Expansion();
    let [bytes, chargedBytes] = [0, 0];
    try {
      try {
        // Do not destroy the request on an early exit: the error response still has to be sent.
        for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
          bytes += chunk.length;
          const cost = chunk.length + expansion.bytesOf(chunk);
          chargedBytes += cost;
          this.#freeBytes -= cost;
          if (bytes > maxBytes) throw tooLarge();
          if (chargedBytes - bytes > this.#maxTotalBytes / 2)
            throw new HttpError(413, 'FRAME_TOO_LARGE', "the request's body has too many objects: send it in parts");
          if (this.#freeBytes < 0) throw new HttpError(503, 'OVERLOADED', 'too many large requests at once: try again');
          chunks.push(chunk);
        }
      } catch (error) {
        throw error instanceof HttpError ? error : new HttpError(400, 'CONNECTION_LOST', 'the body is incomplete');
      }
      return await use(Buffer.concat(chunks.splice(0)));
    } finally {
      this.#freeBytes += chargedBytes;
    }
  }
}
