/**
 * The compression codecs of record batches, by name. What each writes is what Kafka writes: gzip (RFC 1952), snappy in
 * xerial framing, LZ4 frames with independent blocks, one Zstandard frame.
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
import { checkCodecPackage } from './codec-packages.js';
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
import { zstdCodec } from './zstd-codec.js';

export interface Codec {
  compress(plain: Buffer): Promise<Buffer>;
  decompress(packed: Buffer, limits: DecompressionLimits): Promise<Buffer>;
  compressSync(plain: Buffer): Buffer;
  /** @param isBorrowed the result need only be valid until the next synchronous decompression */
  decompressSync(packed: Buffer, limits: DecompressionLimits, isBorrowed?: boolean): Buffer;
}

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
    gunzipAsync(packed, gunzipOptions(packed, limits)).catch((cause) => gunzipFailed(packed, limits, cause)),
  decompressSync: (packed, limits, isBorrowed) => {
    try {
      return (
        decodeInAddon('decodeGzip', packed, outputBoundBytes(limits, packed.length), isBorrowed) ??
        builtin('zlib').gunzipSync(packed, gunzipOptions(packed, limits))
      );
    } catch (cause) {
      return gunzipFailed(packed, limits, cause);
    }
  },
};

function gunzipOptions(packed: Buffer, limits: DecompressionLimits): ZlibOptions {
  return { maxOutputLength: outputBoundBytes(limits, packed.length), chunkSize: GUNZIP_CHUNK_BYTES };
}

function gunzipFailed(packed: Buffer, limits: DecompressionLimits, cause: unknown): never {
  if ((cause as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') {
    throw outputTooLarge('gzip', packed.length, outputBoundBytes(limits, packed.length));
  }
  throw undecodable('gzip', (cause as Error).message, cause);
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

let zstd: Codec | undefined;

const CODECS: { readonly [name in Compression]: Codec } = Object.freeze({
  none,
  gzip,
  snappy,
  lz4,
  get zstd(): Codec {
    zstd ??= zstdCodec();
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
