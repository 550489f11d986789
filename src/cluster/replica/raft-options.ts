/** Builds the Raft core's options from a replica's log and node. */
import { VarveError } from '../../errors/errors.js';
import type { Log, Configuration as StoredConfiguration } from '../../log/log.js';
import type {
  Configuration,
  EpochEnd,
  LoggedConfiguration,
  LogProgress,
  LogSpan,
  LogView,
  Member,
  RaftOptions,
} from '../../raft/types.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { DATA_FRAME_BYTES } from '../../rpc/protocol.js';
import { decodeConfiguration, encodeConfiguration } from '../wire/control-batches.js';
import type { ReadAhead } from './read-ahead.js';
import type { ReplicaHost } from './replica-host.js';
import { EPOCH_GAP } from './takeover.js';
import type { GroupBudget } from './replication-budget.js';

/** @param founding the initial configuration; empty while unknown */
export function raftOptions(
  log: Log,
  readAhead: ReadAhead,
  budget: GroupBudget,
  host: ReplicaHost,
  founding: Configuration,
  name: string,
  progress: LogProgress,
  speaksFor: (follower: Member) => boolean,
  allowsUnclean: () => boolean,
  provisionalTerm: number | undefined,
): RaftOptions {
  return {
    self: host.self,
    configurations: configurationsInEffect(log, founding, name),
    hardState: log.hardState,
    highWatermark: log.highWatermark,
    progress,
    log: new RaftLogView(log, readAhead),
    countBy: log.options.flush === 'sync' ? 'durable' : 'written',
    heartbeatTicks: host.heartbeatTicks,
    electionTicks: host.electionTicks,
    maxInflightMessages: host.maxInflightMessages,
    maxInflightBytes: host.maxInflightBytes,
    budgetOf: ({ id }) => budget.shareOf(id),
    speaksFor,
    maxAppendBytes: DATA_FRAME_BYTES,
    uncleanRecovery: host.uncleanRecovery,
    allowsUnclean,
    // Only a survivor can be given up while it is the only voter, and no message would tell it so.
    mayLeadAlone: () => log.lastEpoch < EPOCH_GAP || isInternalTopic(log.topic) || host.isUnfenced(log),
    provisionalTerm,
    random: host.random,
  };
}

/** Encodes a configuration for the log. Undefined for the initial one, which has no offset. */
export function storedConfiguration({ offset, configuration }: LoggedConfiguration): StoredConfiguration | undefined {
  return offset < 0 ? undefined : { offset, value: encodeConfiguration(configuration) };
}

/** The log's configuration history. The initial configuration comes first, since it applies again if the logged ones are truncated. */
export function configurationsOf(log: Log, founding: Configuration, name: string): LoggedConfiguration[] {
  const logged = log.configurations.map(({ offset, value }) => ({
    offset,
    configuration: decodeConfiguration(value, `${name}, offset ${offset}`),
  }));
  return [{ offset: -1, configuration: founding }, ...logged];
}

/** Like `configurationsOf`, but a discarded log starts from its last known configuration instead of the initial one. */
function configurationsInEffect(log: Log, founding: Configuration, name: string): LoggedConfiguration[] {
  const [first, ...logged] = configurationsOf(log, founding, name);
  return logged.length > 0 && logged[0]!.offset <= log.physicalStart ? logged : [first!, ...logged];
}

/** The log as Raft sees it. It starts at the first retained batch, since a conflict search must reach below the visible log start. */
class RaftLogView implements LogView {
  readonly #log: Log;
  readonly #readAhead: ReadAhead;

  constructor(log: Log, readAhead: ReadAhead) {
    this.#log = log;
    this.#readAhead = readAhead;
  }

  get start(): number {
    return this.#log.physicalStart;
  }

  get logStart(): number {
    return this.#log.start;
  }

  get end(): number {
    return this.#log.end;
  }

  get lastEpoch(): number {
    return this.#log.lastEpoch;
  }

  epochAt(offset: number): number {
    return this.#log.epochAt(offset);
  }

  endForEpoch(epoch: number): EpochEnd {
    const found = this.#log.endForEpoch(epoch);
    return found.epoch < 0 ? { epoch: found.epoch, end: this.#log.physicalStart } : found;
  }

  hiddenBelow(offset: number): number {
    return this.#log.hidden.below(offset);
  }

  baseOf(offset: number): number | undefined {
    return unlessDamaged(this.#log, () => this.#log.baseOf(offset));
  }

  span(start: number, maxBytes: number): LogSpan | undefined {
    return unlessDamaged(this.#log, () => this.#readAhead.span(start, maxBytes));
  }
}

/**
 * Returns undefined if the read hits known corruption. A corrupted leader (the only voter, or elected by unclean
 * recovery) then sends nothing for that range. It must not step down, since it would be re-elected.
 */
function unlessDamaged<T>(log: Log, read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG' || log.health === 'sound') throw error;
    return undefined;
  }
}
