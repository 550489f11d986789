/** Reads whole text files in the encodings of lines.ts. Every error is a VarveError that names the file. */
import { closeSync, openSync, readSync } from 'node:fs';
import { getSystemErrorMap } from 'node:util';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { detectEncoding, LineError, lineText, splitLines } from './lines.js';

export interface TextOptions {
  /** The code of every error. Default INVALID_CONFIG. */
  readonly code?: ErrorCode;
  /**
   * Invalid bytes become U+FFFD instead of an error. For formats with comments, which may be in any encoding; the format's
   * parser must then refuse U+FFFD in values.
   */
  readonly allowInvalid?: boolean;
}

export interface TextFileOptions extends TextOptions {
  /** The largest file size that is accepted. Default 256 MiB. */
  readonly maxBytes?: number;
}

const DEFAULT_MAX_BYTES = 256 * 2 ** 20;
const CHUNK_BYTES = 256 * 1024;

/** The text of a file or pipe, without a byte order mark and with LF line endings. Invalid bytes are refused with their line. */
export function readTextFile(path: string, options: TextFileOptions = {}): string {
  return decodeText(readFileBytes(path, options), path, options);
}

/** The bytes of a file or pipe. */
export function readFileBytes(path: string, options: TextFileOptions = {}): Buffer {
  const { code = 'INVALID_CONFIG', maxBytes = DEFAULT_MAX_BYTES } = options;
  const chunks: Buffer[] = [];
  let total = 0;
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    // Read in chunks, because a pipe or device has no size to check beforehand.
    for (const chunk = Buffer.allocUnsafe(CHUNK_BYTES); total <= maxBytes; ) {
      const length = readSync(file, chunk);
      if (length === 0) break;
      chunks.push(Buffer.from(chunk.subarray(0, length)));
      total += length;
    }
  } catch (cause) {
    throw cannotRead(path, cause, code);
  } finally {
    if (file !== undefined) closeSync(file);
  }
  if (total > maxBytes) throw new VarveError(code, `${path} is larger than the limit of ${maxBytes} bytes`);
  return Buffer.concat(chunks);
}

/** Like `readTextFile`, for bytes that were read already. @param name the file's name, for error messages */
export function decodeText(bytes: Buffer, name: string, options: TextOptions = {}): string {
  const { code = 'INVALID_CONFIG', allowInvalid = false } = options;
  try {
    return decode(bytes, allowInvalid).replaceAll(/\r\n?/g, '\n');
  } catch (cause) {
    if (!(cause instanceof LineError)) throw cause;
    throw new VarveError(code, `${name}:${cause.line}: ${cause.message}`, { cause });
  }
}

function decode(bytes: Buffer, allowInvalid: boolean): string {
  const decoder = new TextDecoder(detectEncoding(bytes).encoding, { fatal: !allowInvalid });
  try {
    return decoder.decode(bytes);
  } catch (error) {
    // The decoder's error gives no position. Decoding line by line throws an error with the line number.
    for (const line of splitLines(bytes)) lineText(line);
    throw error;
  }
}

/** Builds an error such as `cannot read x: no such file or directory`, without the system call and the repeated path of Node's message. */
export function cannotRead(path: string, cause: unknown, code: ErrorCode = 'INVALID_CONFIG'): VarveError {
  const { errno = 0, message } = cause as NodeJS.ErrnoException;
  return new VarveError(code, `cannot read ${path}: ${getSystemErrorMap().get(errno)?.[1] ?? message}`, { cause });
}
