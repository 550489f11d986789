/** Where a table is, and how it is created. */
import type { AbstractDatabaseOptions } from 'abstract-level';
import type { ClientOptions } from '../client/options.js';
import type { StoreOptions } from '../log/options.js';

/** Settings of a `Table`. Give `directory`, or `name` with either `node` or `brokers`. */
export interface TableOptions<Key = string, Value = string> extends AbstractDatabaseOptions<Key, Value>, ClientOptions {
  /** The name of the table's topic in a cluster. */
  readonly name?: string;
  /** A local folder that holds this table alone, for one handle at a time. */
  readonly directory?: string;
  /** The replication factor of a new table. Default: three, or as many as the cluster has nodes. */
  readonly replicas?: number;
  /**
   * The segment size of a new or local table. Space is freed in segments, and watches reach twice this size back. Default 32 MiB, with
   * smaller segments while the table is small.
   */
  readonly segmentBytes?: number;
  /** With `directory`: the memory that keys may take. Default: as for a node. */
  readonly memoryLimitBytes?: number;
  /** With `directory`: the settings of its store, as for `openStore`. */
  readonly store?: Partial<StoreOptions>;
}
