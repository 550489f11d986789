/**
 * Checks MessagePack from the network before msgpackr decodes it. Some of msgpackr's extensions cannot be turned off, and make far
 * more of their bytes than they cost: a string bundle can be decoded once for every six bytes that point to it, an Error captures a
 * stack, and a record definition is compiled into code. Without them, each byte becomes at most one small object.
 */

/** The extensions that Varve writes: undefined, BigInt, typed arrays and Date. */
const EXTENSIONS: ReadonlySet<number | undefined> = new Set([0, 0x42, 0x74, 0xff]);

const FIRST_TYPE = 0xc0;
/** For the types 0xc0 to 0xdf, the bytes after the type byte, without the content of a string, a binary or an extension of any length. */
const HEAD_BYTES = [0, 0, 0, 0, 1, 2, 4, 2, 3, 5, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, 1, 2, 4, 2, 4, 2, 4];
/** For the same types, the size of the content's length field. */
const LENGTH_BYTES = [0, 0, 0, 0, 1, 2, 4, 1, 2, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 4, 0, 0, 0, 0];

/** Whether the bytes have only the extensions that Varve writes. Other faults are left to the decoder. */
export function isPlainMsgpack(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length; ) {
    const type = bytes[at++]!;
    if (type < 0xa0 || type >= 0xe0) continue;
    if (type < FIRST_TYPE) {
      at += type - 0xa0;
      continue;
    }
    const lengthBytes = LENGTH_BYTES[type - FIRST_TYPE]!;
    const isExtension = (type >= 0xc7 && type <= 0xc9) || (type >= 0xd4 && type <= 0xd8);
    if (isExtension && !EXTENSIONS.has(bytes[at + lengthBytes])) return false;
    let length = 0;
    for (let i = 0; i < lengthBytes; i++) length = 256 * length + (bytes[at + i] ?? 0);
    at += HEAD_BYTES[type - FIRST_TYPE]! + length;
  }
  return true;
}
