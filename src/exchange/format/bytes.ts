/** Adds AMQP's string types to the shared byte reader and writer. */
import { ByteReader, ByteWriter } from '../../listener/bytes.js';
import { AmqpError } from './errors.js';

export const SHORT_STRING_BYTES_MAX = 255;

export class Reader extends ByteReader {
  protected malformed(): AmqpError {
    return new AmqpError('FRAME_ERROR', 'a value runs past the end of its frame');
  }

  shortString(encoding: 'utf8' | 'latin1' = 'utf8'): string {
    return this.name(this.uint8(), encoding);
  }
}

export class Writer extends ByteWriter {
  /** Writes a short string, truncated to 255 bytes at a character boundary. */
  shortString(text: string, encoding: 'utf8' | 'latin1' = 'utf8'): this {
    const room = Math.min(SHORT_STRING_BYTES_MAX, text.length * 3);
    const at = this.reserve(1 + room);
    const { buffer } = this;
    let length = 0;
    // For ASCII, a loop is faster than the native call.
    for (const end = Math.min(room, text.length); length < end && text.charCodeAt(length) < 0x80; length++) {
      buffer[at + 1 + length] = text.charCodeAt(length);
    }
    if (length < text.length) length = buffer.write(text, at + 1, room, encoding);
    buffer[at] = length;
    this.end -= room - length;
    return this;
  }

  longString(bytes: Uint8Array): this {
    return this.int32(bytes.length).bytes(bytes);
  }
}

/** Converts text to routing key form: its UTF-8 bytes as a Latin-1 string. */
export function keyOf(text: string): string {
  return Buffer.byteLength(text) === text.length ? text : Buffer.from(text).toString('latin1');
}

/** The reverse of `keyOf`. */
export function textOf(key: string): string {
  return Buffer.byteLength(key) === key.length ? key : Buffer.from(key, 'latin1').toString();
}
