/** A state machine on three real nodes: leaders stop under load, logs are trimmed, and a replica is reset. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Node } from '../../../src/cluster/node/node.js';
import type { RunningMachine } from '../../../src/machine/running-machine.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { Ledger } from '../../machine/ledger.js';
import { batchOf, simulateCluster, until } from '../harness.js';

const ids = (ledger: Ledger): number[] => ledger.lines.map((line) => Number(line.split(' ')[0]));

test('survives leader changes: every replica applies each acknowledged command once, in the same order', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'ledger' }] });
  const ledgers = new Map<number, RunningMachine<Ledger>>();
  const run = (node: Node): void => {
    const options = { snapshotBytes: 5000 };
    ledgers.set(node.options.nodeId, node.runMachine('ledger', 0, new Ledger(), options));
  };
  for (const node of cluster.nodes) run(node);
  const acknowledged: number[] = [];
  let lastId = 0;
  const work = async (commands: number): Promise<void> => {
    for (let done = 0; done < commands; ) {
      const leader = [...ledgers.values()].find(({ isLeading }) => isLeading);
      if (leader === undefined) {
        await until('a machine leads', () => [...ledgers.values()].some(({ isLeading }) => isLeading));
        continue;
      }
      const id = ++lastId;
      const answer = leader.submit({ id, padding: 'x'.repeat(200) });
      done += await answer.then(
        () => acknowledged.push(id) && 1,
        () => 0,
      );
    }
  };
  for (let round = 0; round < 3; round++) {
    const working = Promise.all(Array.from({ length: 10 }, () => work(15)));
    await until('some of it is done', () => acknowledged.length > round * 150 + 50);
    const leader = await cluster.leader('ledger');
    ledgers.delete(leader);
    await cluster.stopNode(leader);
    await working;
    run(await cluster.startNode(leader));
  }
  await cluster.settled('ledger');
  const replicas = [...ledgers.values()];
  const end = cluster.replicas('ledger')[0]!.highWatermark;
  await until('all is applied', () => replicas.every(({ next }) => next === end));
  const [first, ...others] = replicas.map(({ machine }) => machine.snapshot());
  for (const other of others) expect(other).toEqual(first);
  const applied = ids(replicas[0]!.machine);
  expect(new Set(applied).size).toBe(applied.length);
  expect(acknowledged.filter((id) => !applied.includes(id))).toEqual([]);
  expect(cluster.replicas('ledger')[0]!.log.start).toBeGreaterThan(0);
});

test('a replica that is behind the log start restores the state from the snapshot', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'ledger', segmentBytes: 2 ** 20 }] });
  const leader = await cluster.leader('ledger');
  const away = leader === 3 ? 2 : 3;
  await cluster.stopNode(away);
  const ledger = cluster.node(leader).runMachine('ledger', 0, new Ledger());
  await until('it leads', () => ledger.isLeading);
  const padding = 'x'.repeat(100_000);
  for (let id = 1; id <= 14; id++) await ledger.submit({ id, padding });
  await ledger.snapshot();
  const { log } = cluster.node(leader).replica('ledger', 0);
  await until('the beginning of the log is gone', () => log.physicalStart > 1);
  await ledger.submit({ id: 15 });

  const late = (await cluster.startNode(away)).runMachine('ledger', 0, new Ledger());
  await until('it has everything', () => late.next === log.end);
  expect(cluster.events.some(({ node, event }) => node === away && event === 'reset')).toBe(true);
  expect(late.machine.snapshot()).toEqual(ledger.machine.snapshot());
});

test('corrupted commands are repaired before they are applied', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'ledger' }] });
  const leader = await cluster.leader('ledger');
  const away = leader === 3 ? 2 : 3;
  const ledger = cluster.node(leader).runMachine('ledger', 0, new Ledger());
  await until('it leads', () => ledger.isLeading);
  for (let id = 1; id <= 30; id++) await ledger.submit({ id, padding: `padding-${id}` });
  await cluster.settled('ledger');
  await cluster.stopNode(away);
  const data = cluster.directoryOf(away);
  const file = (readdirSync(data, { recursive: true }) as string[]).find((name) => /^ledger-0.*\.log$/.test(name))!;
  const bytes = readFileSync(join(data, file));
  // The flip leaves a valid but different command.
  bytes[bytes.lastIndexOf('id', bytes.indexOf('padding-17')) + 2]! ^= 0x20;
  writeFileSync(join(data, file), bytes);

  const mended = (await cluster.startNode(away)).runMachine('ledger', 0, new Ledger());
  await until('it has everything', () => mended.next === ledger.next);
  expect(mended.machine.snapshot()).toEqual(ledger.machine.snapshot());
});

test('clients read the log of a state machine, and can neither write to it nor delete from it', async () => {
  const cluster = await simulateCluster(1);
  const ledger = cluster.node(1).runMachine('events', 0, new Ledger());
  expect(() => cluster.node(1).runMachine('events', 0, new Ledger())).toThrow(
    /a state machine is already running on this log/,
  );
  const client = await cluster.client(await cluster.leader());
  await until('it leads', () => ledger.isLeading);
  await ledger.submit({ id: 1 });
  await expect(client.produce(batchOf('x'))).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  const deletion = client.connection.request(FrameType.DeleteRecords, ['events', 0, 1]);
  await expect(deletion).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  expect(await client.readAll()).toHaveLength(1);
});

test('a node whose state machine has stopped leaves leadership to others', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'ledger' }] });
  const machines = new Map(
    cluster.nodes.map((node) => [node.options.nodeId, node.runMachine('ledger', 0, new Ledger())]),
  );
  const leading = (): number | undefined => [...machines].find(([, { isLeading }]) => isLeading)?.[0];
  await until('one leads', () => leading() !== undefined);
  const first = leading()!;
  machines.get(first)!.close();
  await until('another one leads', () => leading() !== undefined && leading() !== first);
  await machines.get(leading()!)!.submit({ id: 1 });
});

test('an invalid option leaves the log usable for another attempt', async () => {
  const cluster = await simulateCluster(1);
  const node = cluster.node(1);
  expect(() => node.runMachine('events', 0, new Ledger(), { snapshotBytes: 0 })).toThrow(/snapshotBytes/);
  const ledger = node.runMachine('events', 0, new Ledger());
  await until('it leads', () => ledger.isLeading);
  await expect(ledger.upgrade(2)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await ledger.submit({ id: 1 });
});
