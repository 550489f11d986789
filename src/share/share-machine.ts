/** The replicated state of the groups of one shard: a `ShareState` for each partition that they consume, and its timers. */
import { SHARE_FEATURES } from '../conventions/machine-features.js';
import type { Entry, PartedStateMachine } from '../main.js';
import {
  type Claim,
  type Delivery,
  type Settlement,
  ShareState,
  type ShareView,
  type StoredShare,
  type Stretch,
} from './share-state.js';

/**
 * Memory estimates and limits. As memory fills, new partitions are refused first, then acquisitions in partitions with many runs (ranges of
 * records in one state), and last settlements that split a run. So consumers that keep up are the last to be affected. `apply` depends on
 * these values: changing one needs a new machine version.
 */
const RUN_BYTES = 160;
const SHARE_BYTES = 512;
const MAX_BYTES = { open: 32 << 20, acquire: 48 << 20, settle: 64 << 20 };
const FEW_RUNS = 4;

export type ShareKey = readonly [group: string, topicId: string, partition: number];

export interface Position {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** The topic's partition count when the group began to consume this partition. */
  readonly partitions: number;
  readonly offset: number;
}

export type ShareCommand =
  /** `open` takes over any state stored under the topic's `formerIds`, since a topic gets a new id when a backup is restored. */
  | { readonly type: 'open'; readonly group: string; readonly at: Position; readonly formerIds: readonly string[] }
  | { readonly type: 'acquire'; readonly key: ShareKey; readonly stretch: Stretch; readonly claim: Claim }
  | {
      readonly type: 'settle';
      readonly key: ShareKey;
      readonly holder: string;
      readonly settlements: readonly Settlement[];
    }
  /** `abandon` is ignored if the leader epoch has changed, since the same holder may have acquired records through the new leader. */
  | {
      readonly type: 'abandon';
      readonly key: ShareKey;
      readonly holder: string;
      readonly epoch: number | null;
      readonly wasDelivered: boolean;
    }
  | { readonly type: 'fence'; readonly key: ShareKey; readonly epoch: number }
  | { readonly type: 'truncate'; readonly key: ShareKey; readonly end: number }
  | { readonly type: 'reset'; readonly group: string; readonly positions: readonly Position[] }
  | { readonly type: 'delete'; readonly group: string; readonly topic: string | null }
  | { readonly type: 'forget'; readonly topicIds: readonly string[] };

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
SHARE_FEATURES satisfies Record<ShareCommand['type'], string>;

/** A group's state in one partition, as of an offset in the state machine's log. */
export interface Sighting {
  readonly asOf: number;
  readonly view: ShareView | undefined;
  /** Whether the group's state in this partition is too large to take new records. */
  readonly isFull: boolean;
}

export interface ShareAnswer {
  readonly outcome: 'done' | 'not-held' | 'full';
  readonly granted?: readonly Delivery[];
  readonly time?: number;
  readonly sighting?: Sighting;
}

export type ShareQuestion =
  | { readonly type: 'sighting'; readonly key: ShareKey }
  | { readonly type: 'is-finished'; readonly key: ShareKey; readonly offset: number }
  | { readonly type: 'groups'; readonly prefix: string }
  | { readonly type: 'describe'; readonly group: string };

export type ShareRow = Omit<Position, 'offset' | 'partitions'> & Pick<ShareView, 'start' | 'end' | 'pending' | 'held'>;

interface Share extends Omit<Position, 'offset'> {
  readonly group: string;
  readonly state: ShareState;
}

type Part =
  | { readonly asOf: number; readonly wakeAt: number | null }
  | (Omit<Share, 'state'> & StoredShare & { readonly expiresAt: number | null });

export class ShareMachine implements PartedStateMachine<ShareCommand, ShareAnswer, Part> {
  /** Each group's delivery state per partition (a share), by group and then by `nameOf`. */
  readonly #groups = new Map<string, Map<string, Share>>();
  /** The shares in which a record's lock may expire. */
  readonly #expiring = new Set<Share>();
  /** No record's lock expires before this time. */
  #wakeAt = Number.POSITIVE_INFINITY;
  #bytes = 0;
  #asOf = -1;
  /** Watchers by group and `nameOf`. They are not replicated. */
  readonly #watchers = new Map<string, Set<() => void>>();

  get bytes(): number {
    return this.#bytes;
  }

  memoryBytes(): number {
    return this.#bytes;
  }

  apply(command: ShareCommand, { offset, time }: Entry): ShareAnswer {
    this.#asOf = offset;
    switch (command.type) {
      case 'open':
        return this.#open(command.group, command.at, command.formerIds);
      case 'reset':
        return this.#reset(command.group, command.positions);
      case 'delete':
        for (const share of this.#groups.get(command.group)?.values() ?? [])
          if (command.topic === null || command.topic === share.topic) this.#remove(share);
        return { outcome: 'done' };
      case 'forget': {
        const topicIds = new Set(command.topicIds);
        for (const share of this.shares()) if (topicIds.has(share.topicId)) this.#remove(share);
        return { outcome: 'done' };
      }
    }
    const share = this.#find(command.key);
    if (command.type === 'settle') {
      const mayGrow = this.#bytes < MAX_BYTES.settle;
      const outcome =
        share && this.#change(share, (state) => state.settle(command.holder, command.settlements, time, mayGrow));
      return { outcome: outcome ?? 'not-held' };
    }
    const granted =
      share &&
      this.#change(share, (state) => {
        if (command.type === 'acquire') return state.acquire(command.stretch, command.claim, time);
        if (command.type === 'fence') state.fence(command.epoch);
        else if (command.type === 'truncate') state.truncate(command.end);
        else if (command.epoch === null || command.epoch === state.view.epoch)
          state.abandon(command.holder, command.wasDelivered);
        return [];
      });
    return { outcome: 'done', granted: granted ?? [], time, sighting: this.sighting(command.key) };
  }

  wakeAt(): number | undefined {
    return Number.isFinite(this.#wakeAt) ? this.#wakeAt : undefined;
  }

  wake({ offset, time }: Entry): void {
    this.#asOf = offset;
    this.#wakeAt = Number.POSITIVE_INFINITY;
    for (const share of this.#expiring) {
      if (share.state.expiresAt <= time) this.#change(share, (state) => state.expire(time));
      this.#wakeAt = Math.min(this.#wakeAt, share.state.expiresAt);
    }
  }

  answer(question: ShareQuestion): Sighting | boolean | string[] | ShareRow[] {
    if (question.type === 'sighting') return this.sighting(question.key);
    if (question.type === 'is-finished') return this.#find(question.key)?.state.isFinished(question.offset) === true;
    return question.type === 'groups' ? this.groups(question.prefix) : this.describe(question.group);
  }

  sighting(key: ShareKey): Sighting {
    const state = this.#find(key)?.state;
    const isFull = this.#bytes >= MAX_BYTES.acquire && (state?.runCount ?? 0) >= FEW_RUNS;
    return { asOf: this.#asOf, view: state?.view, isFull };
  }

  groups(prefix: string): string[] {
    return [...this.#groups.keys()].filter((group) => group.startsWith(prefix));
  }

  describe(group: string): ShareRow[] {
    return Array.from(this.#groups.get(group)?.values() ?? [], ({ topic, topicId, partition, state }) => {
      const { start, end, pending, held } = state.view;
      return { topic, topicId, partition, start, end, pending, held };
    });
  }

  *shares(): Iterable<Share> {
    for (const shares of this.#groups.values()) yield* shares.values();
  }

  /** Calls back from inside `apply` when a share has changed on this replica. @returns a function that ends the watch */
  watch([group, topicId, partition]: ShareKey, onChange: () => void): () => void {
    const name = nameOf(topicId, partition) + group;
    const watchers = this.#watchers.get(name) ?? new Set();
    this.#watchers.set(name, watchers.add(onChange));
    return () => {
      if (watchers.delete(onChange) && watchers.size === 0) this.#watchers.delete(name);
    };
  }

  /** Timers are stored too: they cannot be recomputed, and all replicas must wake at the same entries. */
  *snapshotParts(): Iterable<Part> {
    const finite = (time: number): number | null => (Number.isFinite(time) ? time : null);
    for (const { state, ...share } of this.shares())
      yield { ...share, ...state.stored, expiresAt: finite(state.expiresAt) };
    yield { asOf: this.#asOf, wakeAt: finite(this.#wakeAt) };
  }

  async restoreParts(parts: AsyncIterable<Part>): Promise<void> {
    this.#asOf = -1;
    for (const share of this.shares()) this.#remove(share);
    for await (const part of parts) {
      if ('asOf' in part) {
        this.#asOf = part.asOf;
        this.#wakeAt = part.wakeAt ?? Number.POSITIVE_INFINITY;
        continue;
      }
      const state = new ShareState(part);
      state.expiresAt = part.expiresAt ?? Number.POSITIVE_INFINITY;
      this.#add(part.group, part, state);
    }
  }

  #open(group: string, at: Position, formerIds: readonly string[]): ShareAnswer {
    const key = [group, at.topicId, at.partition] as const;
    if (this.#find(key) === undefined) {
      const former = formerIds
        .map((id) => this.#find([group, id, at.partition]))
        .findLast((share) => share !== undefined);
      if (former !== undefined) this.#remove(former);
      else if (this.#bytes >= MAX_BYTES.open) return { outcome: 'full' };
      this.#add(group, at, former?.state ?? stateAt(this.#wasAdded(group, at, formerIds) ? 0 : at.offset));
    }
    return { outcome: 'done', sighting: this.sighting(key) };
  }

  /** Whether the topic got this partition after the group began. All its records are then new to the group. */
  #wasAdded(group: string, at: Position, formerIds: readonly string[]): boolean {
    for (const { topicId, partitions } of this.#groups.get(group)?.values() ?? [])
      if (topicId === at.topicId || formerIds.includes(topicId)) return partitions <= at.partition;
    return false;
  }

  #reset(group: string, positions: readonly Position[]): ShareAnswer {
    const found = positions.map(({ topicId, partition }) => this.#find([group, topicId, partition]));
    const added = found.filter((share) => share === undefined).length;
    if (added > 0 && this.#bytes + added * bytesOf(group) > MAX_BYTES.open) return { outcome: 'full' };
    for (const at of positions) {
      const before = this.#find([group, at.topicId, at.partition]);
      if (before !== undefined) this.#remove(before);
      this.#add(group, at, stateAt(at.offset));
    }
    return { outcome: 'done' };
  }

  #find([group, topicId, partition]: ShareKey): Share | undefined {
    return this.#groups.get(group)?.get(nameOf(topicId, partition));
  }

  #add(group: string, { topic, topicId, partition, partitions }: Omit<Position, 'offset'>, state: ShareState): void {
    const share = { group, topic, topicId, partition, partitions, state };
    this.#groups.set(group, (this.#groups.get(group) ?? new Map()).set(nameOf(topicId, partition), share));
    this.#bytes += bytesOf(group) + RUN_BYTES * state.runCount;
    this.#changed(share);
  }

  #remove(share: Share): void {
    const shares = this.#groups.get(share.group)!;
    shares.delete(nameOf(share.topicId, share.partition));
    if (shares.size === 0) this.#groups.delete(share.group);
    this.#bytes -= bytesOf(share.group) + RUN_BYTES * share.state.runCount;
    this.#changed(share);
    this.#expiring.delete(share);
  }

  #change<T>(share: Share, change: (state: ShareState) => T): T {
    const before = share.state.runCount;
    const result = change(share.state);
    this.#bytes += RUN_BYTES * (share.state.runCount - before);
    this.#changed(share);
    return result;
  }

  #changed(share: Share): void {
    const { expiresAt } = share.state;
    this.#wakeAt = Math.min(this.#wakeAt, expiresAt);
    if (Number.isFinite(expiresAt)) this.#expiring.add(share);
    else this.#expiring.delete(share);
    if (this.#watchers.size === 0) return;
    for (const onChange of this.#watchers.get(nameOf(share.topicId, share.partition) + share.group) ?? []) onChange();
  }
}

function nameOf(topicId: string, partition: number): string {
  return `${topicId}${partition} `;
}

function bytesOf(group: string): number {
  return SHARE_BYTES + 2 * group.length;
}

function stateAt(end: number): ShareState {
  return new ShareState({ end, epoch: -1, runs: [] });
}
