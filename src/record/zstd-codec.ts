/**
 * Zstandard, on node:zlib from Node.js 22.15 and on a package before that. Either library gets one frame at a time: node:zlib ignores
 * whatever follows the first frame, and the package has no limit on its output.
 */
import { promisify } from 'node:util';
import { invariant, VarveError } from '../errors/errors.js';
import { builtin } from '../system/package-files.js';
import { codecPackage, hasBuiltinZstd } from './codec-packages.js';
import type { Codec } from './codecs.js';
import { undecodable } from './limits.js';
import { decodeInAddon, joinBlocks } from './scratch.js';
import { ZstdOutput, zstdFramesOf } from './zstd-frame.js';

/** Zstandard's default level. At higher levels the time grows much faster than the gain. */
const LEVEL = 3;

/** A decoder may stop at `maxBytes` of output, with the code ERR_BUFFER_TOO_LARGE. */
interface ZstdLibrary extends Pick<Codec, 'compress' | 'compressSync'> {
  decodeFrame(frame: Buffer, maxBytes: number): Promise<Buffer>;
  decodeFrameSync(frame: Buffer, maxBytes: number, isBorrowed: boolean): Buffer;
}

/** The zstd functions that node:zlib has from Node.js 22.15 on. */
interface NodeZstd {
  zstdCompress(plain: Buffer, options: object, done: (error: Error | null, packed: Buffer) => void): void;
  zstdCompressSync(plain: Buffer, options: object): Buffer;
  zstdDecompress(packed: Buffer, options: object, done: (error: Error | null, plain: Buffer) => void): void;
  zstdDecompressSync(packed: Buffer, options: object): Buffer;
  constants: { ZSTD_c_compressionLevel: number };
}

export function zstdCodec(): Codec {
  const library = hasBuiltinZstd() ? nodeLibrary(builtin('zlib') as unknown as NodeZstd) : packageLibrary();
  return {
    compress: library.compress,
    compressSync: library.compressSync,
    decompress: async (packed, limits) => {
      const output = new ZstdOutput(packed, limits);
      try {
        for (const frame of zstdFramesOf(packed))
          output.add(await library.decodeFrame(frame.bytes, output.admit(frame)));
      } catch (cause) {
        throw failureOf(cause, output);
      }
      return joinBlocks(output.parts);
    },
    decompressSync: (packed, limits, isBorrowed = false) => {
      const output = new ZstdOutput(packed, limits);
      const frames = zstdFramesOf(packed);
      // The next frame would overwrite the borrowed output of the one before it.
      const isFrameBorrowed = isBorrowed && frames.length === 1;
      try {
        for (const frame of frames)
          output.add(library.decodeFrameSync(frame.bytes, output.admit(frame), isFrameBorrowed));
      } catch (cause) {
        throw failureOf(cause, output);
      }
      return joinBlocks(output.parts, isBorrowed);
    },
  };
}

function failureOf(cause: unknown, output: ZstdOutput): VarveError {
  if (cause instanceof VarveError) return cause;
  const { code, message } = cause as NodeJS.ErrnoException;
  return code === 'ERR_BUFFER_TOO_LARGE' ? output.tooLarge() : undecodable('zstd', message, cause);
}

function nodeLibrary(zlib: NodeZstd): ZstdLibrary {
  const compress = promisify<Buffer, object, Buffer>(zlib.zstdCompress);
  const decompress = promisify<Buffer, object, Buffer>(zlib.zstdDecompress);
  const compressOptions = (plain: Buffer): object => ({
    params: { [zlib.constants.ZSTD_c_compressionLevel]: LEVEL },
    pledgedSrcSize: plain.length,
  });
  // node:zlib refuses a limit of 0, which is what remains for an empty frame after a full one.
  const decompressOptions = (maxBytes: number): object => ({ maxOutputLength: Math.max(1, maxBytes) });
  return {
    compress: (plain) => compress(plain, compressOptions(plain)).then(withoutEmptyFrames),
    compressSync: (plain) => withoutEmptyFrames(zlib.zstdCompressSync(plain, compressOptions(plain))),
    decodeFrame: (frame, maxBytes) => decompress(frame, decompressOptions(maxBytes)),
    decodeFrameSync: (frame, maxBytes, isBorrowed) =>
      decodeInAddon('decodeZstd', frame, maxBytes, isBorrowed) ??
      zlib.zstdDecompressSync(frame, decompressOptions(maxBytes)),
  };
}

/** Some versions of node:zlib add an empty frame if the first one exactly fills their output chunks. Varve 0.8.0 cannot read that. */
function withoutEmptyFrames(packed: Buffer): Buffer {
  const [first, ...others] = zstdFramesOf(packed);
  invariant(
    others.every(({ mostBytes }) => mostBytes === 0),
    'node:zlib has compressed a batch into several frames',
  );
  return first!.bytes;
}

function packageLibrary(): ZstdLibrary {
  const { Encoder, Decoder } = codecPackage('zstd');
  const encoder = new Encoder(LEVEL);
  const decoder = new Decoder();
  return {
    compress: (plain) => encoder.encode(plain),
    compressSync: (plain) => encoder.encodeSync(plain),
    decodeFrame: (frame) => decoder.decode(frame),
    decodeFrameSync: (frame) => decoder.decodeSync(frame),
  };
}
