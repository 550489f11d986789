/** `Node.addGroupStore`: how a broker that keeps its own consumer groups shows them to `varve group` and to the lag metric. */
import type { Origin } from '../concurrency/change-origin.js';
import { checkCallback } from '../errors/arguments.js';
import { NATIVE_PROTOCOL } from '../controller/position-state.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';

/** A committed offset. */
export interface GroupOffset {
  /** The name of a topic that exists. */
  readonly topic: string;
  /** The partition's index. */
  readonly partition: number;
  /** The next offset to consume; not negative. */
  readonly offset: number;
  /** The text that a Kafka consumer has committed with the offset, unless it is empty. @internal */
  readonly metadata?: string;
  /** A migration has committed the offset, so it is no consumer's progress on this cluster. @internal */
  readonly isCopied?: boolean;
}

export function offsetRowOf({
  topic,
  partition,
  offset,
  metadata,
  isCopied,
}: GroupOffset): readonly [string, number, number, string?, boolean?] {
  if (isCopied) return [topic, partition, offset, metadata ?? '', isCopied];
  return metadata ? [topic, partition, offset, metadata] : [topic, partition, offset];
}

/**
 * The consumer groups of one protocol. Every method but `led` covers the whole cluster, from any node. The caller is
 * already authorized, may repeat a call, and receives any `VarveError` that a method throws.
 */
export interface GroupStore {
  /** The protocol name shown with each group, such as 'kafka': lowercase letters, digits and "-". */
  readonly protocol: string;
  /** The names of all groups, in any order. */
  names(): Promise<readonly string[]>;
  /** A group's committed offsets; empty if it does not exist. */
  offsets(group: string): Promise<readonly GroupOffset[]>;
  /** Commits offsets, creating the group if necessary. @throws VarveError GROUP_IN_USE while it has members */
  commit(group: string, offsets: readonly GroupOffset[]): Promise<void>;
  /** Like `commit` above, but dropped if the client `origin` has given up: see concurrency/change-origin.ts. @internal */
  commit(group: string, offsets: readonly GroupOffset[], origin: Origin): Promise<void>;
  /** Deletes a group, if it exists. @throws VarveError GROUP_IN_USE while it has members */
  delete(group: string): Promise<void>;
  /** Like `delete` above, but dropped if the client `origin` has given up: see concurrency/change-origin.ts. @internal */
  delete(group: string, origin: Origin): Promise<void>;
  /** The groups whose lag this node reports. Each group should be reported by one node. */
  led(): Iterable<readonly [group: string, offsets: readonly GroupOffset[]]>;
}

export type LedGroup = readonly [protocol: string, group: string, offsets: readonly GroupOffset[]];

/** @returns a function that removes the store */
export function addGroupStore(stores: Map<string, GroupStore>, store: GroupStore): () => void {
  const { protocol } = store;
  if (!/^[a-z0-9-]+$/.test(protocol) || protocol === NATIVE_PROTOCOL || stores.has(protocol)) {
    const expected = 'expected an unused name of lowercase letters, digits and "-"';
    throw new VarveError('INVALID_ARGUMENT', `invalid group protocol ${shown(protocol)}: ${expected}`);
  }
  // Check `names` and `led` now: they are called on every store, so a missing one would break all listings or metrics.
  for (const name of ['names', 'led'] as const) checkCallback(`group store's ${name}`, store[name]);
  stores.set(protocol, store);
  return () => {
    if (stores.get(protocol) === store) stores.delete(protocol);
  };
}
