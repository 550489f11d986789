/**
 * An ordered key-value table with the `abstract-level` interface: docs/reference/tables.md.
 * @module varve/table
 */
export {
  type Expiring,
  Table,
  type TableCondition,
  type TableEntry,
  type TableOperation,
  type TableUpdate,
  type WatchOptions,
} from './table.js';
export type { TableOptions } from './table-options.js';
export type { PurgeOptions } from './table-purge.js';
export type { PurgeProgress } from '../table-state/table-calls.js';
export {
  type OrderedRecord,
  type OrderFollowOptions,
  type OrderReadOptions,
  type StreamAppend,
  type StreamAppendOptions,
  type StreamEnd,
  type StreamFollowOptions,
  type StreamListOptions,
  type StreamReadOptions,
  type StreamRecord,
  TableStreams,
  type TableStreamsOptions,
} from './table-streams.js';
