/** The record types of the public API. record-batch.ts shows their encoding (Kafka's RecordBatch, magic 2). */
export const COMPRESSIONS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;

/** A compression codec. Its position in COMPRESSIONS is its number in the batch attributes. */
export type Compression = (typeof COMPRESSIONS)[number];

/** A header of a record. */
export interface Header {
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** A record to append. Strings are stored as UTF-8, and both null and undefined are stored as null. */
export interface RecordInput {
  /** Records with the same key go to the same partition. Default: none. */
  readonly key?: Uint8Array | string | null;
  readonly value?: Uint8Array | string | null;
  readonly headers?: readonly Header[];
  /** The record's timestamp, in milliseconds since the epoch. Default: now. */
  readonly timestamp?: number;
}

/** A record that was read. */
export interface Record {
  readonly offset: number;
  /** The timestamp that the producer gave, in milliseconds since 1970. */
  readonly timestamp: number;
  /** The record's key; null if it has none. */
  readonly key: Buffer | null;
  /** The record's value; null if it has none, which in a compacted log deletes the key. */
  readonly value: Buffer | null;
  readonly headers: readonly Header[];
}
