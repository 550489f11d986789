/**
 * A message as it was read from a shard's log. Its pieces are views of the log and take no memory, but joining them does, and so do
 * decoded properties. A large message is therefore decoded when it is used, and is not kept: a consumer may hold thousands.
 * While anything uses its joined bytes, all its deliveries share them.
 *
 * That holds for a reader with `zeroCopy`. Any other gets a copy, which it may change, and which is therefore kept once it is made.
 */
import { LRUCache } from 'lru-cache';
import { decodeMessage } from '../contract/message-format.js';
import type { Message } from '../contract/types.js';

/** A message counts as small if its head (everything but the body) is within this size. */
const SMALL_HEAD_BYTES = 1024;
/** A longer message is copied on first use, so that deliveries which wait for their consumer take no memory. */
const EAGER_COPY_BYTES = 4096;
const FINGERPRINT_BYTES = 64;
const MAX_FINGERPRINTS = 1024;

export type StoredMessage = Buffer | Buffer[];

const joinedByPieces = new WeakMap<Buffer[], WeakRef<ArrayBufferLike>>();
/**
 * Reassembled messages by content fingerprint. Each shard has its own copy of a message, so only the
 * content shows that two are the same.
 */
const joinedByFingerprint = new LRUCache<string, WeakRef<ArrayBufferLike>>({ max: MAX_FINGERPRINTS });

/** Like `Buffer.concat`, but equal messages get the same memory. */
export function joinPieces(pieces: Buffer[]): Buffer {
  const memory = joinedByPieces.get(pieces)?.deref() ?? findOrJoin(pieces);
  joinedByPieces.set(pieces, new WeakRef(memory));
  return Buffer.from(memory);
}

function findOrJoin(pieces: Buffer[]): ArrayBufferLike {
  const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
  const samples = [pieces[0]!, pieces.at(-1)!].map((piece) => piece.toString('latin1', 0, FINGERPRINT_BYTES));
  const fingerprint = [length, ...samples].join();
  const known = joinedByFingerprint.get(fingerprint)?.deref();
  if (known !== undefined && consistsOf(Buffer.from(known), pieces)) return known;
  const joined = Buffer.allocUnsafeSlow(length);
  pieces.reduce((at, piece) => at + piece.copy(joined, at), 0);
  joinedByFingerprint.set(fingerprint, new WeakRef(joined.buffer));
  return joined.buffer;
}

function consistsOf(bytes: Buffer, pieces: readonly Buffer[]): boolean {
  let at = 0;
  for (const piece of pieces) {
    if (piece.compare(bytes, at, at + piece.length) !== 0) return false;
    at += piece.length;
  }
  return true;
}

export function decodeStored(stored: StoredMessage, zeroCopy: boolean): Message {
  if (!zeroCopy) return decodeMessage(Array.isArray(stored) ? Buffer.concat(stored) : Buffer.from(stored));
  return decodeMessage(Array.isArray(stored) ? joinPieces(stored) : stored);
}

/** Adds a `message` property to the object. A large message is decoded on demand. */
export function withMessage<T extends object>(
  holder: T,
  stored: StoredMessage,
  zeroCopy: boolean,
): T & { message: Message } {
  const result = holder as T & { message: Message };
  const isSmall =
    !Array.isArray(stored) &&
    stored.readUInt32BE(1) <= SMALL_HEAD_BYTES &&
    (zeroCopy || stored.length <= EAGER_COPY_BYTES);
  if (isSmall) {
    result.message = decodeStored(stored, zeroCopy);
    return result;
  }
  return Object.defineProperty(result, 'message', {
    get: zeroCopy ? viewGetter(stored) : copyGetter(stored),
    enumerable: true,
  });
}

function viewGetter(stored: StoredMessage): () => Message {
  let last: WeakRef<Message> | undefined;
  return () => {
    const message = last?.deref() ?? decodeStored(stored, true);
    last = new WeakRef(message);
    return message;
  };
}

/** The views are dropped once they are copied, since they keep their segments on disk. */
function copyGetter(stored: StoredMessage): () => Message {
  let views: StoredMessage | undefined = stored;
  let message: Message;
  return () => {
    if (views !== undefined) message = decodeStored(views, false);
    views = undefined;
    return message;
  };
}
