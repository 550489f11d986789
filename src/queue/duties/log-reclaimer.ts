/**
 * Copies old messages forward on the leader, so that a shard's log can be trimmed (shard/log-space.ts). Normally it
 * copies only when that frees enough space. On low disks it copies whatever frees even part of a segment, since
 * publishers are waiting.
 */
import { corruptedAtLogStart } from '../contract/corrupted-messages.js';
import { type Node, type RunningMachine, VarveError } from '../../main.js';
import type { Lifetime } from '../contract/waiting.js';
import type { DiskAlarm } from '../sessions/disk-alarm.js';
import { type CopyRound, distinctBytes, liveBytes, oldestPieces, queueNameAt } from '../shard/log-space.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import { SHARD_TOPIC } from '../sessions/shard-reader.js';
import type { Shard } from '../sessions/shards.js';

/** The relative error of the live-byte estimates is below this fraction. */
const NOISE = 1 / 256;
/** Logs roll early on a low disk, so a shard that has lost most of its messages frees space with much less than a segment. */
const EMPTIED_BYTES = 2 * 1024 * 1024;
/** While a corrupted message pins the log: how often to check whether it is gone, and how often to report it. */
const PINNED_MS = { check: 1000, report: 600_000 };

export interface ReclaimerOptions {
  readonly node: Node;
  readonly alarm: DiskAlarm;
  readonly lifetime: Lifetime;
}

type Running = RunningMachine<ShardMachine>;
type Step = (running: Running) => Promise<void>;

export class LogReclaimer {
  readonly #shard: Shard;
  readonly #options: ReclaimerOptions;
  /** The live bytes at the last count: `live` counts a shared message for each of its queues, and `distinct` counts it once. */
  #counted = { live: -Infinity, distinct: 0 };
  /** The total bytes written to the log at the reclaimer's last snapshot. */
  #snapshotAt = 0;
  /** The piece that was last found corrupted beyond repair, and when that was reported. */
  #corrupted: { readonly offset: number; readonly reportedAt: number } | undefined;

  constructor(shard: Shard, options: ReclaimerOptions) {
    this.#shard = shard;
    this.#options = options;
  }

  /** The next reclaiming step, if there is one. */
  next({ space, state }: ShardMachine): Step[] {
    const { node, alarm } = this.#options;
    if (!alarm.reaches('low', state.index)) return this.#copying(space.toCopy(state));
    const { segmentBytes } = node.cluster.view.topic(SHARD_TOPIC)!.settings;
    const live = liveBytes(state);
    const span = space.spanOf(state);
    const least = Math.max(segmentBytes / 2, span * NOISE);
    // Take a snapshot if that would free enough, since the log is never trimmed beyond its last snapshot.
    const freed = space.written - span - this.#snapshotAt;
    if (freed > Math.min(least, Math.max(EMPTIED_BYTES, span))) return [(running) => this.#snapshot(running)];
    if (alarm.reaches('full', state.index)) return [];
    if (span - live <= least) {
      if (Math.abs(live - this.#counted.live) > least) return [(running) => this.#count(running)];
      if (span - this.#counted.distinct <= 2 * least) return [];
    }
    // Copy in small rounds: the space is freed only later, and a round that does not fit frees nothing.
    return this.#copying(oldestPieces(state, segmentBytes / (alarm.reaches('tight', state.index) ? 64 : 4)));
  }

  #copying(round: CopyRound): Step[] {
    return round.offsets.length === 0 ? [] : [(running) => this.#copy(round, running)];
  }

  async #snapshot(running: Running): Promise<void> {
    const { written } = running.machine.space;
    await running.snapshot();
    this.#snapshotAt = written;
  }

  async #count({ machine: { state } }: Running): Promise<void> {
    const live = liveBytes(state);
    let distinct = 0;
    for (const bytes of distinctBytes(state)) {
      distinct += bytes;
      await this.#options.lifetime.wait(1);
      this.#options.lifetime.check();
    }
    this.#counted = { live, distinct };
  }

  async #copy({ offsets, upTo }: CopyRound, running: Running): Promise<void> {
    const { alarm, lifetime } = this.#options;
    const now = lifetime.environment.monotonic();
    const known = this.#corrupted;
    if (known !== undefined && offsets.includes(known.offset) && now - known.reportedAt < PINNED_MS.report)
      return lifetime.wait(PINNED_MS.check);
    const read = await this.#shard.reader.readApart(
      running,
      offsets.map((offset) => [offset]),
    );
    const pieces = read.map((each, i) => {
      if (!(each instanceof VarveError)) return each[0]!;
      // The log cannot be trimmed beyond this piece, so copying the others would only make it grow.
      this.#corrupted = { offset: offsets[i]!, reportedAt: now };
      const queue = queueNameAt(running.machine.state, offsets[i]!);
      throw queue === undefined ? each : corruptedAtLogStart(queue, each);
    });
    const { session, index } = this.#shard;
    const copies = offsets.map((offset, i) => session.submit<'copy'>(['copy', offset], pieces[i]));
    await Promise.all([...copies, session.submit<'relocate'>(upTo === undefined ? ['relocate'] : ['relocate', upTo])]);
    if (alarm.reaches('low', index)) await alarm.whenMeasured();
  }
}
