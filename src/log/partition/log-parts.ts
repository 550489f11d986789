/**
 * The parts of one open log that its operations share: appending, deletion, compaction, checkpoint rows.
 */
import type { LogCursors } from './log-cursors.js';
import type { LogGate, LogHost } from './log-host.js';
import type { LogJournal } from './log-journal.js';
import type { LogSegments } from '../segments/log-segments.js';
import type { LogOptions } from '../options.js';
import type { PartitionProducers } from '../producers/partition-producers.js';

export interface LogParts {
  readonly name: string;
  /** The log's options, which `Log.reconfigure` replaces. */
  options: LogOptions;
  /** If true, replication moves the high watermark and the log start, instead of the log itself. */
  readonly replicated: boolean;
  readonly host: LogHost;
  readonly gate: LogGate;
  readonly cursors: LogCursors;
  readonly journal: LogJournal;
  readonly segments: LogSegments;
  readonly producers: PartitionProducers;
}
