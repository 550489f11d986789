/**
 * The retained messages that a persistent session is still owed when its connection ends: those that the client has not acknowledged, and
 * those of new subscriptions that were not sent yet. They do not pass through the session's queue, so a topology entry of that queue names
 * their topics or filters. The next connection is first sent what is retained there by then. The entry is stored.
 */
import type { Queue, Topology } from '../../queue/main.js';

const PREFIX = 'mqtt/owed/';
/** Keeps an entry within its size limit, with filters of 255 bytes. It is more than a connection can have in flight. */
const MAX_FILTERS = 500;

/** Never rejects: if the entry cannot be stored, the node is cut off or out of memory. */
export async function storeOwed(
  topology: Topology,
  { id, owner }: Queue,
  subscriptions: readonly unknown[],
): Promise<void> {
  if (subscriptions.length === 0 || owner !== undefined) return;
  await topology.add({ key: PREFIX + id, value: subscriptions.slice(0, MAX_FILTERS), queue: id }).catch(() => {});
}

/** Returns what `storeOwed` was given, and removes it. */
export async function takeOwed<Subscription>(topology: Topology, { id }: Queue): Promise<Subscription[]> {
  const entry = topology.entry(PREFIX + id);
  if (entry !== undefined) await topology.remove(entry.key);
  return (entry?.value ?? []) as Subscription[];
}
