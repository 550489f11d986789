/**
 * The compression codecs of record batches, by name. What each writes is what Kafka writes: gzip (RFC 1952), snappy in
 * xerial framing, LZ4 frames with independent blocks, Zstandard frames.
 *
 * Compressed bytes are untrusted. Decompression refuses an output over the limits: before allocating if the format declares the size
 * (snappy, lz4, zstd), and otherwise while streaming (gzip).
 *
 * Errors of decompression: UNSUPPORTED_CODEC (the bytes do not decompress), BATCH_TOO_LARGE (over the limits).
 */
import { promisify } from 'node:util';
import type { ZlibOptions } from 'node:zlib';
import { VarveError } from '../errors/errors.js';
import { builtin } from '../system/package-files.js';
import { checkCodecPackage, codecPackage, hasBuiltinZstd } from './codec-packages.js';
import { compressLz4Frame, compressLz4FrameSync, decompressLz4Frame, decompressLz4FrameSync } from './lz4-frame.js';
import { type DecompressionLimits, outputBoundBytes, outputTooLarge, undecodable } from './limits.js';
import { decodeInAddon } from './scratch.js';
import {
  compressSnappyStream,
  compressSnappyStreamSync,
  decompressSnappyStream,
  decompressSnappyStreamSync,
} from './snappy-stream.js';
import type { Compression } from './types.js';
import { checkZstdFrame } from './zstd-frame.js';

export interface Codec {
  compress(plain: Buffer): Promise<Buffer>;
  decompress(packed: Buffer, limits: DecompressionLimits): Promise<Buffer>;
  compressSync(plain: Buffer): Buffer;
  /** @param isBorrowed the result need only be valid until the next synchronous decompression */
  decompressSync(packed: Buffer, limits: DecompressionLimits, isBorrowed?: boolean): Buffer;
}

/** Zstandard's default level. At higher levels the time grows much faster than the gain. */
const ZSTD_LEVEL = 3;
const GUNZIP_CHUNK_BYTES = 64 * 1024;

const none: Codec = {
  compress: async (plain) => plain,
  decompress: async (packed) => packed,
  compressSync: (plain) => plain,
  decompressSync: (packed) => packed,
};

const gzipAsync = (plain: Buffer): Promise<Buffer> => promisify(builtin('zlib').gzip)(plain);
const gunzipAsync = (packed: Buffer, options: ZlibOptions): Promise<Buffer> =>
  promisify(builtin('zlib').gunzip)(packed, options);

const gzip: Codec = {
  compress: (plain) => gzipAsync(plain),
  compressSync: (plain) => builtin('zlib').gzipSync(plain),
  decompress: (packed, limits) =>
    gunzipAsync(packed, gunzipOptions(packed, limits)).catch((cause) => zlibFailed('gzip', packed, limits, cause)),
  decompressSync: (packed, limits, isBorrowed) => {
    try {
      return (
        decodeInAddon('decodeGzip', packed, limits, isBorrowed) ??
        builtin('zlib').gunzipSync(packed, gunzipOptions(packed, limits))
      );
    } catch (cause) {
      return zlibFailed('gzip', packed, limits, cause);
    }
  },
};

function gunzipOptions(packed: Buffer, limits: DecompressionLimits): ZlibOptions {
  return { maxOutputLength: outputBoundBytes(limits, packed.length), chunkSize: GUNZIP_CHUNK_BYTES };
}

function zlibFailed(compression: Compression, packed: Buffer, limits: DecompressionLimits, cause: unknown): never {
  if ((cause as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') {
    throw outputTooLarge(compression, packed.length, outputBoundBytes(limits, packed.length));
  }
  throw undecodable(compression, (cause as Error).message, cause);
}

const snappy: Codec = {
  compress: compressSnappyStream,
  decompress: decompressSnappyStream,
  compressSync: compressSnappyStreamSync,
  decompressSync: decompressSnappyStreamSync,
};

const lz4: Codec = {
  compress: compressLz4Frame,
  decompress: decompressLz4Frame,
  compressSync: compressLz4FrameSync,
  decompressSync: decompressLz4FrameSync,
};

/** The zstd functions that node:zlib has from Node.js 22.15 on. */
interface NodeZstd {
  zstdCompress(plain: Buffer, options: object, done: (error: Error | null, packed: Buffer) => void): void;
  zstdCompressSync(plain: Buffer, options: object): Buffer;
  zstdDecompress(packed: Buffer, options: object, done: (error: Error | null, plain: Buffer) => void): void;
  zstdDecompressSync(packed: Buffer, options: object): Buffer;
  constants: { ZSTD_c_compressionLevel: number };
}

function nodeZstd(library: NodeZstd): Codec {
  const compress = promisify<Buffer, object, Buffer>(library.zstdCompress);
  const decompress = promisify<Buffer, object, Buffer>(library.zstdDecompress);
  const compressOptions = (plain: Buffer) => ({
    params: { [library.constants.ZSTD_c_compressionLevel]: ZSTD_LEVEL },
    pledgedSrcSize: plain.length,
  });
  const decompressOptions = (packed: Buffer, limits: DecompressionLimits) => {
    checkZstdFrame(packed, limits);
    return { maxOutputLength: outputBoundBytes(limits, packed.length) };
  };
  return {
    compress: (plain) => compress(plain, compressOptions(plain)),
    compressSync: (plain) => library.zstdCompressSync(plain, compressOptions(plain)),
    decompress: async (packed, limits) => {
      const options = decompressOptions(packed, limits);
      return await decompress(packed, options).catch((cause) => zlibFailed('zstd', packed, limits, cause));
    },
    decompressSync: (packed, limits, isBorrowed) => {
      const options = decompressOptions(packed, limits);
      try {
        return decodeInAddon('decodeZstd', packed, limits, isBorrowed) ?? library.zstdDecompressSync(packed, options);
      } catch (cause) {
        return zlibFailed('zstd', packed, limits, cause);
      }
    },
  };
}

function addonZstd(): Codec {
  const library = codecPackage('zstd');
  const encoder = new library.Encoder(ZSTD_LEVEL);
  const decoder = new library.Decoder();
  // Check the output size after decompression: the library has no limit, and `checkZstdFrame` allows one block more than our limit.
  const bounded = (plain: Buffer, packed: Buffer, limits: DecompressionLimits): Buffer => {
    const boundBytes = outputBoundBytes(limits, packed.length);
    if (plain.length > boundBytes) throw outputTooLarge('zstd', packed.length, boundBytes);
    return plain;
  };
  return {
    compress: (plain) => encoder.encode(plain),
    compressSync: (plain) => encoder.encodeSync(plain),
    decompress: async (packed, limits) => {
      checkZstdFrame(packed, limits);
      const plain = await decoder.decode(packed).catch((cause) => zlibFailed('zstd', packed, limits, cause));
      return bounded(plain, packed, limits);
    },
    decompressSync: (packed, limits) => {
      checkZstdFrame(packed, limits);
      let plain: Buffer;
      try {
        plain = decoder.decodeSync(packed);
      } catch (cause) {
        return zlibFailed('zstd', packed, limits, cause);
      }
      return bounded(plain, packed, limits);
    },
  };
}

let zstd: Codec | undefined;

const CODECS: { readonly [name in Compression]: Codec } = Object.freeze({
  none,
  gzip,
  snappy,
  lz4,
  get zstd(): Codec {
    zstd ??= hasBuiltinZstd() ? nodeZstd(builtin('zlib') as unknown as NodeZstd) : addonZstd();
    return zstd;
  },
});

/**
 * @throws VarveError INVALID_ARGUMENT for an unknown name, which untyped callers can pass; UNSUPPORTED_PLATFORM if the
 *   codec's package does not load
 */
export function codecFor(compression: Compression): Codec {
  if (!Object.hasOwn(CODECS, compression)) {
    const names = Object.keys(CODECS).join(', ');
    throw new VarveError('INVALID_ARGUMENT', `compression ${JSON.stringify(compression)}: give one of ${names}`);
  }
  checkCodecPackage(compression);
  return CODECS[compression];
}

/** Up to this size, compressing inline (10 to 40 µs with lz4) is faster than waking a thread (60 µs). */
const COMPRESSED_HERE_BYTES = 4096;

/** Compresses small inputs inline, and others on the thread pool. */
export async function compress(codec: Codec, plain: Buffer): Promise<Buffer> {
  if (plain.length <= COMPRESSED_HERE_BYTES) return codec.compressSync(plain);
  return codec.compress(plain);
}
