/**
 * The state machine that lists all queues and holds the brokers' entries. Shards create and delete queues, and tell it with
 * numbered notices. Its version counts changes, and every node keeps a copy by replaying them (topology-copy.ts).
 */
import { TOPOLOGY_FEATURES } from '../../conventions/machine-features.js';
import { invariant, type PartedStateMachine } from '../../main.js';
import type { Notice } from '../shard/shard-commands.js';
import { heapBytes } from '../contract/heap-bytes.js';
import { ownBuffers } from '../contract/own-buffers.js';
import type { Fence } from '../contract/connections.js';
import type { Queue, TopologyChange, TopologyEntry } from '../contract/types.js';
import { Signal } from '../contract/waiting.js';

/** How many recent changes are kept. A node that is further behind reads the whole topology again. */
const RECENT_CHANGES = 8192;
/** The memory limit for removed queues and entries that the list of recent changes keeps alive. */
const RECENT_REMOVED_BYTES = 4 * 1024 * 1024;
/** The memory that the index maps need for each queue or entry. */
const INDEX_BYTES = 120;
const PART_CHANGES = 256;
/** The key prefix of the entries that hold the number of a queue's latest client connection. Each is deleted with its queue. */
const FENCE_PREFIX = 'queue/fence/';

export type TopologyCommand =
  | readonly ['notices', shard: number, notices: readonly Notice[]]
  | readonly ['add', entry: TopologyEntry]
  /** With `queue`, the entry is removed only if it refers to that queue. */
  | readonly ['remove', key: string, ifUnused: boolean, queue?: number]
  /** For this command and the next, see `Topology.fence` and `RequestGuard`. */
  | readonly ['fence', fence: Fence]
  | readonly ['guarded', command: TopologyCommand, fence: Fence | undefined, ifId: number | undefined];

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
TOPOLOGY_FEATURES satisfies Record<TopologyCommand[0], string>;

export interface TopologyAnswer {
  readonly version: number;
  readonly result: TopologyEntry | undefined | 'removed' | 'missing' | 'in-use' | 'fenced';
}

/** The stored snapshot parts: a header, and then all existing queues and entries. */
type TopologyPart = { readonly version: number; readonly notices: [number, number][] } | TopologyChange[];

/** All queues and entries, in the order in which they were added. */
export class Catalog {
  readonly queues = new Map<number, Queue>();
  readonly queuesByName = new Map<string, Queue>();
  readonly entries = new Map<string, TopologyEntry>();
  memoryBytes = 0;
  exclusiveCount = 0;

  /** The changes that build this catalog from an empty one. */
  get contents(): TopologyChange[] {
    return [
      ...Array.from(this.queues.values(), (queue) => ({ type: 'queue-added', queue }) as const),
      ...Array.from(this.entries.values(), (entry) => ({ type: 'entry-added', entry }) as const),
    ];
  }

  resultIfUnchanged(command: TopologyCommand): TopologyAnswer['result'] {
    if (command[0] === 'add') return this.entries.get(command[1].key);
    if (command[0] === 'fence') return this.#isFenced(command[1]) ? 'fenced' : undefined;
    if (command[0] !== 'guarded')
      return command[0] === 'remove' && !this.entries.has(command[1]) ? 'missing' : undefined;
    const [, change, fence, ifId] = command;
    if (fence !== undefined && this.#isFenced(fence)) return 'fenced';
    const isSuccessor = change[0] === 'remove' && (this.entries.get(change[1])?.since ?? 0) > (ifId ?? Infinity);
    return isSuccessor ? 'missing' : this.resultIfUnchanged(change);
  }

  #isFenced([queue, connection]: Fence): boolean {
    return ((this.entries.get(FENCE_PREFIX + queue)?.value as number | undefined) ?? 0) > connection;
  }

  apply(change: TopologyChange): void {
    const sign = change.type.endsWith('added') ? 1 : -1;
    if (sign > 0) ownBuffers(change);
    this.memoryBytes += sign * bytesOf(change);
    if ('queue' in change && change.queue.owner !== undefined) this.exclusiveCount += sign;
    if (change.type === 'entry-added') {
      this.entries.set(change.entry.key, change.entry);
    } else if (change.type === 'queue-added') {
      this.queues.set(change.queue.id, change.queue);
      this.queuesByName.set(change.queue.name, change.queue);
    } else if ('entry' in change) {
      this.entries.delete(change.entry.key);
    } else {
      this.queues.delete(change.queue.id);
      this.queuesByName.delete(change.queue.name);
    }
  }
}

export class TopologyMachine implements PartedStateMachine<TopologyCommand, TopologyAnswer, TopologyPart> {
  /** The topology's version. It is not called `version`, which names the version of a machine's rules. */
  changeCount = 0;
  catalog = new Catalog();
  /** The number of the last notice applied from each shard. */
  notices = new Map<number, number>();
  /** The most recent changes. They are not replicated, so the list is empty after a restore. */
  recent: TopologyChange[] = [];
  /** How often this replica has become leader. */
  timesLed = 0;
  readonly changed = new Signal();
  /** The entries that refer to each key or queue id. */
  #dependents = new Map<string | number, Set<TopologyEntry>>();
  #removedBytes = 0;

  apply(command: TopologyCommand): TopologyAnswer {
    let result: TopologyAnswer['result'];
    if (command[0] === 'add') {
      const [, entry] = command;
      result = this.#add(entry);
    } else if (command[0] === 'remove') {
      const [, key, ifUnused, queue] = command;
      const isOther = queue !== undefined && this.catalog.entries.get(key)?.queue !== queue;
      result = isOther ? 'missing' : this.#removeIf(key, ifUnused);
    } else if (command[0] === 'guarded') {
      result = this.catalog.resultIfUnchanged(command) ?? this.apply(command[1]).result;
    } else if (command[0] === 'fence') {
      result = this.catalog.resultIfUnchanged(command) ?? this.#fence(command[1]);
    } else {
      const [, shard, notices] = command;
      for (const notice of notices) this.#notice(shard, notice);
    }
    this.changed.fire();
    return { version: this.changeCount, result };
  }

  /** Dry-runs a command. Returns `[answer]` if it would change nothing, and otherwise null. */
  answer(command: TopologyCommand): [TopologyAnswer] | null {
    const result = this.catalog.resultIfUnchanged(command);
    return result === undefined ? null : [{ version: this.changeCount, result }];
  }

  memoryBytes(): number {
    return this.catalog.memoryBytes + this.#dependents.size * 2 * INDEX_BYTES;
  }

  lead(): void {
    this.timesLed++;
  }

  *snapshotParts(): Iterable<TopologyPart> {
    yield { version: this.changeCount, notices: [...this.notices] };
    const { contents } = this.catalog;
    for (let at = 0; at < contents.length; at += PART_CHANGES) yield contents.slice(at, at + PART_CHANGES);
  }

  async restoreParts(parts: AsyncIterable<TopologyPart>): Promise<void> {
    this.catalog = new Catalog();
    this.#dependents = new Map();
    this.recent = [];
    this.#removedBytes = 0;
    for await (const part of parts) {
      if (Array.isArray(part)) {
        for (const change of part) this.#apply(change);
      } else {
        this.changeCount = part.version;
        this.notices = new Map(part.notices);
      }
    }
  }

  #notice(shard: number, [number, queue]: Notice): void {
    if (number <= (this.notices.get(shard) ?? 0)) return;
    this.notices.set(shard, number);
    if (typeof queue !== 'number') {
      this.#change({ type: 'queue-added', queue });
      return;
    }
    const known = this.catalog.queues.get(queue);
    this.#remove([...(this.#dependents.get(queue) ?? [])]);
    if (known !== undefined) this.#change({ type: 'queue-removed', queue: known });
  }

  #add(entry: TopologyEntry): TopologyEntry | undefined {
    const { entries, queues } = this.catalog;
    const known = entries.get(entry.key);
    if (known !== undefined) return known;
    if (!referencesOf(entry).every((to) => (typeof to === 'string' ? entries.has(to) : queues.has(to))))
      return undefined;
    this.#change({ type: 'entry-added', entry });
    return entry;
  }

  #fence([queue, connection]: Fence): TopologyEntry | undefined {
    const key = FENCE_PREFIX + queue;
    this.#removeIf(key, false);
    return this.#add({ key, value: connection, queue });
  }

  #removeIf(key: string, ifUnused: boolean): 'removed' | 'missing' | 'in-use' {
    const entry = this.catalog.entries.get(key);
    if (entry === undefined) return 'missing';
    if (ifUnused && this.#isParent(key)) return 'in-use';
    this.#remove([entry]);
    return 'removed';
  }

  /** Removes entries and their dependents, without recursion: a chain of entries can be as long as clients make it. */
  #remove(stack: TopologyEntry[]): void {
    const { entries } = this.catalog;
    for (let entry = stack.at(-1); entry !== undefined; entry = stack.at(-1)) {
      const dependents = this.#dependents.get(entry.key);
      if (dependents !== undefined) {
        for (const dependent of dependents) stack.push(dependent);
        continue;
      }
      stack.pop();
      if (!entries.has(entry.key)) continue;
      this.#change({ type: 'entry-removed', entry });
      const parent = entry.parent === undefined ? undefined : entries.get(entry.parent);
      if (parent?.autoDelete && !this.#isParent(parent.key)) stack.push(parent);
    }
  }

  #isParent(key: string): boolean {
    for (const { parent } of this.#dependents.get(key) ?? []) if (parent === key) return true;
    return false;
  }

  #change(change: TopologyChange): void {
    const id = 'entry' in change ? change.entry.key : change.queue.id;
    invariant(change.type.endsWith('added') || !this.#dependents.has(id), 'nothing refers to what is removed');
    this.#apply(change);
    this.changeCount++;
    this.#removedBytes += removedBytesOf(change);
    if (this.recent.push(change) < 2 * RECENT_CHANGES && this.#removedBytes < RECENT_REMOVED_BYTES) return;
    for (const old of this.recent.splice(0, this.recent.length >> 1)) this.#removedBytes -= removedBytesOf(old);
  }

  #apply(change: TopologyChange): void {
    this.catalog.apply(change);
    if (!('entry' in change)) return;
    for (const to of referencesOf(change.entry)) {
      const dependents = this.#dependents.get(to) ?? new Set();
      if (change.type === 'entry-added') dependents.add(change.entry);
      else dependents.delete(change.entry);
      if (dependents.size > 0) this.#dependents.set(to, dependents);
      else this.#dependents.delete(to);
    }
  }
}

function bytesOf(change: TopologyChange): number {
  return INDEX_BYTES + heapBytes('entry' in change ? change.entry : change.queue);
}

function removedBytesOf(change: TopologyChange): number {
  return change.type.endsWith('added') ? 0 : bytesOf(change);
}

function referencesOf({ parent, target, queue }: TopologyEntry): (string | number)[] {
  return [parent, target, queue].filter((to) => to !== undefined);
}
