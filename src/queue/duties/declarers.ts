/**
 * Tracks the clients on whose behalf a queue dead-letters (its *declarers*). A client chooses the target when it
 * declares the queue, so dead letters go there only while it, or a later declarer, still has the required rights. The
 * first declarer is stored in the queue's metadata, and later ones, such as a reviser, in topology entries. A queue without a declarer,
 * such as an administrator's, has the cluster's rights. A target that a policy has chosen needs no right, but must not be denied.
 */
import { isRevisable } from '../contract/revisions.js';
import { type ClientAccess, type Node, VarveError } from '../../main.js';
import { deniedTargetsOf, hasRight, type Requester, type Right, requireRights } from '../contract/rights.js';
import type { Queue, QueueSettings, Topology } from '../contract/types.js';

/** How many clients that redeclare a queue are remembered: enough for credentials that overlap during a rotation. */
const LATER_DECLARERS = 8;
/** Stored in place of an administrator's principal. */
const ADMINISTRATOR = '';

type Client = Requester['access'];

/** The principal to store with a queue that this client declares. An administrator's is stored only if a rule denies it a target. */
export function declarerFor(client: Client): string | undefined {
  const isUnbound = client.allows('admin') && deniedTargetsOf(client) === undefined;
  return isUnbound ? undefined : client.principal;
}

export function firstDeclarerOf({ settings }: Queue): string | undefined {
  return (settings.metadata as { varveDeclarer?: string } | null | undefined)?.varveDeclarer;
}

export function withDeclarer<Settings extends Pick<QueueSettings, 'metadata'>>(
  settings: Settings,
  declarer: string | undefined,
): Settings {
  return declarer === undefined
    ? settings
    : { ...settings, metadata: { ...(settings.metadata as object), varveDeclarer: declarer } };
}

/** The rights needed to dead-letter directly to another queue. */
export function rightsToForward(from: string, to: string): Right[] {
  return [
    ['consume', { type: 'queue', name: from }],
    ['produce', { type: 'queue', name: to }],
  ];
}

/** Stores a client that redeclares a queue. It takes a free entry, or replaces a client that no longer has the required rights. */
export async function addDeclarer(
  node: Node,
  topology: Topology,
  queue: Queue,
  client: Client,
  rights: readonly Right[],
): Promise<void> {
  const known = declarersOf(topology, queue);
  if (known.length === 0 || known.includes(client.principal) || !hasAll(client, rights)) return;
  // Compare user names: a principal includes the client's address, and one user's many hosts must not fill all entries.
  const accessOf = (principal: string): ClientAccess => node.security.accessOfPrincipal(principal);
  const name = client.principal === ADMINISTRATOR ? ADMINISTRATOR : accessOf(client.principal).names[0];
  if (known.map(accessOf).some((other) => other.names[0] === name && hasAll(other, rights))) return;
  const value = declarerFor(client) ?? ADMINISTRATOR;
  for (const key of keysOf(queue)) {
    const holder = topology.entry(key)?.value as string | undefined;
    if (holder === ADMINISTRATOR) return;
    if (holder !== undefined && hasAll(accessOf(holder), rights)) continue;
    if (holder !== undefined) await topology.remove(key);
    const stored = await topology.add({ key, value, queue: queue.id });
    if (stored === undefined || stored.value === value) return;
  }
}

/**
 * Stores a client that has chosen a target by a revision, in place of the later declarers, who have not chosen that one. They go last,
 * since a queue without a declarer would have the cluster's rights.
 */
export async function replaceDeclarers(topology: Topology, queue: Queue, client: Client): Promise<void> {
  const keys = keysOf(queue);
  const former = keys.filter((key) => topology.entry(key) !== undefined);
  if (former.length === keys.length) await topology.remove(former.pop()!);
  const value = declarerFor(client) ?? ADMINISTRATOR;
  if (value !== ADMINISTRATOR || firstDeclarerOf(queue) !== undefined)
    await topology.add({ key: keys.find((key) => !former.includes(key))!, value, queue: queue.id });
  for (const key of former) await topology.remove(key);
}

/** The principals that have declared a queue; empty if the queue has the cluster's rights. */
export function declarersOf(topology: Topology, queue: Queue): string[] {
  const first = firstDeclarerOf(queue);
  if (first === undefined && !isRevisable(queue.settings)) return [];
  const later = keysOf(queue).flatMap((key) => (topology.entry(key)?.value as string | undefined) ?? []);
  return later.includes(ADMINISTRATOR) ? [] : [...(first === undefined ? [] : [first]), ...later];
}

/**
 * Routes a deferred message on behalf of the first principal that has the rights now, and that `route` does not refuse. Without
 * principals, `route` gets no sender.
 * @throws VarveError NOT_AUTHORIZED, on which the engine moves the message to `<queue>/refused`
 */
export async function onBehalfOf<Route>(
  node: Node,
  principals: readonly string[],
  rights: readonly Right[],
  route: (sender: Requester | undefined) => Route | Promise<Route>,
): Promise<Route> {
  if (principals.length === 0) return route(undefined);
  await node.access.whenCurrent();
  const senders = principals.map((principal) => absentSender(node.security.accessOfPrincipal(principal)));
  const entitled = senders.filter(({ access }) => hasAll(access, rights));
  if (entitled.length === 0) requireRights(senders[0]!, rights);
  let refusal: unknown;
  for (const sender of entitled) {
    try {
      return await route(sender);
    } catch (error) {
      if (!(error instanceof VarveError && error.code === 'NOT_AUTHORIZED')) throw error;
      refusal ??= error;
    }
  }
  throw refusal;
}

function absentSender(access: ClientAccess): Requester {
  const who = access.names[0] ?? 'an anonymous client';
  return {
    access,
    refusal: (operation, { type, name }) =>
      new VarveError(
        'NOT_AUTHORIZED',
        `they are sent on behalf of ${who}, who no longer has ${operation} on ${type} ${JSON.stringify(name)}`,
      ),
  };
}

function hasAll(client: Client, rights: readonly Right[]): boolean {
  return rights.every((right) => hasRight(client, right));
}

function keysOf({ id }: Queue): string[] {
  return Array.from({ length: LATER_DECLARERS }, (_, slot) => `varve/declarer/${id}/${slot}`);
}
