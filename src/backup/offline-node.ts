/**
 * Rewrites a stopped node's data directory into a single-node cluster, for a restore or for recovery from one surviving node.
 * These steps bypass Raft, so no other node may know these logs afterwards. A node refuses to start on a directory whose
 * rewrite has begun and not finished.
 *
 * Each log gets a configuration with this node as its only voter, in a leader epoch 100,000 above its last, so that consumers
 * can tell lost records from new ones. The controller's history is replaced by a snapshot; the segments before it are deleted,
 * or a new node would replay them. A survivor also skips a billion producer ids, since it may have missed allocations.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { staticTopicId } from '../cluster/control/topic-id.js';
import type { ResolvedTopic } from '../cluster/node-options.js';
import { EPOCH_GAP } from '../cluster/replica/takeover.js';
import { encodeConfiguration, encodeLogStart } from '../cluster/wire/control-batches.js';
import { encodeFounding, FOUNDING_FILE, UNFINISHED_FILE } from '../cluster/wire/founding.js';
import type { TopicSettings } from '../controller/records.js';
import { VarveError } from '../errors/errors.js';
import { ControlKind, type Log } from '../log/log.js';
import { visitStep } from '../machine/committed-records.js';
import { runMachine } from '../machine/embedded-machine.js';
import type { CommittedLog } from '../machine/machine-log.js';
import { MachineState } from '../machine/machine-state.js';
import { SnapshotSearch } from '../machine/snapshot-search.js';
import type { AnyStateMachine, StateMachine } from '../machine/state-machine.js';
import { systemEnvironment } from '../system/environment.js';
import type { Member } from '../raft/types.js';
import { type LogName, openStore, type Store } from '../store/store.js';
import { onFiles, syncDirectory } from './files.js';

/** The first version of the controller's log whose snapshots have target replication factors and retired data directories. */
const REWRITTEN_STATE_VERSION = 4;

/** The store settings of a tool. The directory's owner applies its own at the next opening. */
export const OFFLINE_SIZES = { journalFileBytes: 8 * 2 ** 20, journalMaxBytes: 128 * 2 ** 20, reserveBytes: 0 };

/** Opens a store offline. It needs little space, whatever the node's own settings are, and fails on a full disk instead of waiting. */
export async function openOffline(directory: string, format?: { clusterId: string; nodeId: number }): Promise<Store> {
  const store = await openStore(directory, {
    ...OFFLINE_SIZES,
    maxMappedSegments: 4,
    ...format,
    create: format !== undefined,
  });
  store.stopWaiting();
  return store;
}

export class OfflineNode {
  readonly self: Member;
  readonly #store: Store;
  readonly #directory: string;

  constructor(store: Store, directory: string) {
    this.self = { id: store.nodeId, directory: store.directoryId };
    this.#store = store;
    this.#directory = directory;
  }

  /** Marks the directory as unfinished, so that no node starts on it before `finish`. */
  async begin(): Promise<void> {
    await this.#store.sideFiles.replace(UNFINISHED_FILE, Buffer.from('{}\n'));
  }

  /** Makes this node the only initial voter, closes the store, and removes the mark that `begin` wrote. */
  async finish(): Promise<void> {
    await this.#store.sideFiles.replace(
      FOUNDING_FILE,
      encodeFounding({ members: [this.self], foundedAt: systemEnvironment.now() }),
    );
    await this.#store.close();
    await onFiles(this.#directory, () => rm(join(this.#directory, UNFINISHED_FILE)));
    await syncDirectory(this.#directory);
  }

  nameOf({ name }: ResolvedTopic): LogName {
    return { topic: name, topicId: staticTopicId(this.#store.clusterId, name), partition: 0 };
  }

  /** Opens a log, or creates it, without retention or compaction. */
  async withLog<T>(name: LogName, settings: TopicSettings, work: (log: Log) => Promise<T>): Promise<T> {
    const layout = Object.entries(settings).filter(([key]) => key === 'segmentBytes' || key === 'indexIntervalBytes');
    const options = { ...Object.fromEntries(layout), topicId: name.topicId, replicated: true };
    const log = await this.#store.openOwnLog(name.topic, name.partition, options);
    const result = await work(log);
    await log.close();
    return result;
  }

  /** Makes this node the only voter of a log, and commits everything in it. @param isAfterLoss see record/loss-gap.ts */
  async claim(log: Log, settings: TopicSettings, isAfterLoss = false): Promise<void> {
    const term = Math.max(log.hardState.term, log.lastEpoch) + EPOCH_GAP;
    log.saveHardState({ term, vote: this.self.id }, () => {});
    const isHidden = settings['offsets'] === 'dense';
    const configuration = encodeConfiguration({ voters: [this.self], outgoing: [], learners: [] });
    log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), term, isHidden, undefined, isAfterLoss);
    log.appendControl(ControlKind.Configuration, configuration, term, isHidden);
    await log.flush();
    log.advanceHighWatermark(log.end);
  }

  /** Replaces the history of an internal log, after `claim`, with a snapshot of its changed state. */
  async rewrite<Machine extends StateMachine>(
    internal: ResolvedTopic,
    machine: Machine,
    change: (machine: Machine) => void,
  ): Promise<void> {
    // Raft replicates whole segments, and a new replica that got the old history would apply it and skip the snapshot. This
    // batch begins a segment, so that all before it can be deleted.
    await this.withLog(this.nameOf(internal), internal.log, async (log) => {
      log.appendControl(ControlKind.LogStart, encodeLogStart(log.end), log.lastEpoch, false);
      await log.flush();
      log.advanceHighWatermark(log.end);
    });
    const { topic, topicId } = this.nameOf(internal);
    const log = await this.#store.openLog(topic, 0, { ...internal.log, topicId });
    const running = runMachine(log, machine);
    await running.whenLeading();
    // Later levels begin when the node runs, so that an operator can still hold them back.
    await running.upgrade(Math.max(running.version, Math.min(machine.version ?? 1, REWRITTEN_STATE_VERSION)));
    change(machine);
    const start = running.next;
    await running.snapshot();
    running.close();
    await log.deleteBefore(start);
    await log.close();
  }
}

/** Applies a whole log, committed or not, without writing to it. @throws VarveError CORRUPT_LOG, UNSUPPORTED_VERSION */
export async function replay<Machine extends AnyStateMachine>(log: Log, machine: Machine): Promise<Machine> {
  const name = `${log.topic}-${log.partition}`;
  const whole: CommittedLog = {
    start: log.start,
    highWatermark: log.end,
    warm: () => undefined,
    verifiesFrom: () => false,
    suspect: () => {},
    fileOf: (offset) => log.fileOf(offset),
    viewsFrom: (offset, maxBytes) => log.viewsFrom(offset, maxBytes, 'end'),
  };
  const ignore = (): void => {};
  const state = new MachineState(name, machine, ignore, ignore);
  const search = new SnapshotSearch(whole, systemEnvironment);
  const snapshot = await search.newest();
  if (snapshot !== undefined) await state.restore(snapshot.asOf, search.read(snapshot));
  if (state.next < log.start) {
    throw new VarveError('CORRUPT_LOG', `${name} starts at offset ${log.start}, but has no complete snapshot`);
  }
  while (state.next < log.end) state.next = visitStep(whole, state.next, (...record) => void state.apply(...record));
  return machine;
}
