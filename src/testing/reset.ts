/** Empties a test cluster while it runs, so that its clients keep their connections. */
import { type Admin, type Node, type TopicView, VarveError } from '../main.js';
import { openQueues } from '../queue/main.js';
import { Table } from '../table/main.js';
import { TABLE_MACHINE } from '../conventions/topic-name.js';
import { ask, partitionsOf, withAdmin } from './contents.js';
import { LISTENERS, type LoadedListener } from './listeners.js';
import type { TestCluster } from './test-cluster.js';

const RULES_AT_ONCE = 100;

export async function reset(cluster: TestCluster): Promise<void> {
  await cluster.heal();
  await cluster.whenIdle();
  await ask(cluster, async (node) => {
    await deleteAcls(node);
    if (cluster.hasQueues) await deleteQueues(node);
    await purgeListeners(cluster, node);
    await withAdmin(node, deleteGroups);
    const topics = [...(await topicsOf(node)), ...(await topicsOf(node, TABLE_MACHINE))];
    await Promise.all(topics.map(({ name }) => node.cluster.deleteTopic(name).catch(unless('UNKNOWN_TOPIC'))));
  });
  await cluster.declare();
}

export async function purge(cluster: TestCluster): Promise<void> {
  await cluster.whenIdle();
  await ask(cluster, async (node) => {
    if (cluster.hasQueues) await purgeQueues(node);
    await purgeListeners(cluster, node);
    const partitions = await Promise.all((await topicsOf(node)).map(({ name }) => partitionsOf(node, name)));
    await Promise.all(partitions.flat().map(async (each) => each.deleteBefore((await each.offsetFor('end')).offset)));
    for (const { name } of await topicsOf(node, TABLE_MACHINE)) {
      const table = new Table({ node, name });
      await table.clear().finally(() => table.close());
    }
  });
}

async function deleteAcls({ access }: Node): Promise<void> {
  const { rules, isEnforced } = await access.describe();
  const stored = rules.flatMap(({ source, ...rule }) =>
    source === 'cluster' ? [{ type: 'remove-rule', rule } as const] : [],
  );
  while (stored.length > 0) await access.change(stored.splice(0, RULES_AT_ONCE));
  if (isEnforced) await access.change([{ type: 'stop-enforcing' }]);
}

async function purgeListeners({ options }: TestCluster, node: Node): Promise<void> {
  for (const name of options.listeners.keys()) await ((await LISTENERS[name]()) as LoadedListener).purge?.(node);
}

async function topicsOf(node: Node, machine?: string): Promise<TopicView[]> {
  await node.cluster.sync();
  return node.cluster.view.topics.filter(({ isInternal, settings }) => !isInternal && settings.machine === machine);
}

async function purgeQueues(node: Node): Promise<void> {
  const engine = await openQueues(node);
  await engine.topology.whenCurrent();
  await Promise.all([...engine.topology.queues()].map((queue) => engine.purge(queue).catch(unless('UNKNOWN_QUEUE'))));
}

/** Deletes all queues and routes, except exclusive queues and their direct routes, which belong to open connections. */
async function deleteQueues(node: Node): Promise<void> {
  const engine = await openQueues(node);
  const { topology } = engine;
  await purgeQueues(node);
  const shared = [...topology.queues()].filter(({ owner }) => owner === undefined);
  await Promise.all(shared.map((queue) => engine.delete(queue).catch(unless('UNKNOWN_QUEUE'))));
  const entries = [...topology.entries()].filter(({ queue }) => queue === undefined);
  await Promise.all(entries.map(({ key }) => topology.remove(key)));
}

/** Deletes all groups without members. The offsets of the other groups are deleted with their topics. */
async function deleteGroups(admin: Admin): Promise<void> {
  for (const { name, protocol } of await admin.describeGroups())
    await admin.deleteGroup(name, { protocol }).catch(unless('GROUP_IN_USE', 'UNKNOWN_GROUP'));
}

function unless(...codes: readonly VarveError['code'][]): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof VarveError && codes.includes(error.code))) throw error;
  };
}
