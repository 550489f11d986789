// No offset or revision is used twice after a takeover that loses records. test/cli/recover-readers.test.ts has the other recoveries.
import { expect, test } from 'vitest';
import { offsetOfLast } from '../../../src/client/admin/last-records.js';
import { RESTORING } from '../../../src/cluster/partition-settings.js';
import { recordCountOf } from '../../../src/cluster/replica/record-count.js';
import { Consumer } from '../../../src/main.js';
import { LOSS_GAP } from '../../../src/record/loss-gap.js';
import { Table } from '../../../src/table/main.js';
import { read, write } from '../accidents.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const RECOVERY = { topic: 't', without: [4, 5], allow: 'longest-log' };
const simulate = (scenario, options = {}) =>
  SimulatedCluster.run(1, scenario, { ...NO_QUEUES, ...options }, { size: 5 });
const survivorOf = (cluster) => cluster.sim(3).node.replica('t', 0);

/** Leaves node 3 as the only replica of "t", without what `writeLost` has written. */
async function loseMajority(cluster, writeLost) {
  await cluster.sleep(3000);
  cluster.sim(3).kill();
  await writeLost();
  await Promise.all([4, 5].map((id) => cluster.sim(id).stop()));
  cluster.sim(3).start();
  await cluster.sleep(6000);
}

async function loseSecondRecord(cluster) {
  await cluster.admin().createTopic('t', { assignments: [[4, 5, 3]], offsets: 'dense' });
  await write(cluster, 't', 'kept');
  await loseMajority(cluster, () => write(cluster, 't', 'lost'));
}

test('a reader that keeps only its offset gets every new record', () =>
  simulate(async (cluster) => {
    await loseSecondRecord(cluster);
    const admin = cluster.admin();
    expect(await admin.recoverPartitions({ topic: 't', without: [4, 5] })).toMatchObject([{ lostFrom: 1 }]);
    expect(await admin.recoverPartitions(RECOVERY)).toMatchObject([{ outcome: 'recovered', lostFrom: 1 }]);
    expect(await write(cluster, 't', 'new')).toBe(1 + LOSS_GAP);
    const consumer = new Consumer(...cluster.client({ topic: 't', partition: 0, from: 2 }));
    expect((await consumer.poll()).map(({ value }) => `${value}`)).toEqual(['new']);
    await consumer.close();
    await cluster.sleep(3000);
    expect(recordCountOf(survivorOf(cluster).log)).toBe(2);
    expect(await offsetOfLast(cluster.clusterClient(), { topic: 't', partition: 0 }, 2)).toBe(0);
  }));

test('a recovery that is interrupted after its gap leaves no second one', () =>
  simulate(async (cluster) => {
    await loseSecondRecord(cluster);
    const recovering = cluster.admin().recoverPartitions(RECOVERY);
    while (survivorOf(cluster).log.durable < LOSS_GAP) await cluster.sleep(1);
    expect(survivorOf(cluster).status().keptEnd).toBe(1);
    cluster.sim(3).kill();
    cluster.sim(3).start();
    await recovering;
    expect(await write(cluster, 't', 'new')).toBe(1 + LOSS_GAP);
    expect(await read(cluster, 't')).toEqual(['kept', 'new']);
  }));

test('a recovery without a loss leaves no gap', () =>
  simulate(async (cluster) => {
    await cluster.admin().createTopic('t', { assignments: [[4, 3]], offsets: 'dense' });
    await write(cluster, 't', 'kept');
    await loseMajority(cluster, () => {});
    await cluster.admin().recoverPartitions(RECOVERY);
    expect(await write(cluster, 't', 'new')).toBe(1);
  }));

test('a topic that is being copied gets no gap, since the copy resumes at its end', () =>
  simulate(async (cluster) => {
    await loseSecondRecord(cluster);
    await cluster.sim(3).node.cluster.alterTopic('t', { properties: { [RESTORING]: 'origin' } });
    await cluster.admin().recoverPartitions(RECOVERY);
    expect(await cluster.admin().listOffsets('t', 0, 'latest')).toMatchObject({ offset: 1 });
  }));

test("a table's running watch fails, and a lost lock's revision does not unlock the next holder's", () =>
  simulate(async (cluster) => {
    const table = new Table(...cluster.client({ name: 't' }));
    await table.put('kept', 'x');
    await cluster.admin().moveReplicas('t', 0, [4, 5, 3]);
    const lock = (owner, revision) =>
      table.batchIf([{ key: 'lock', revision }], [{ type: 'put', key: 'lock', value: owner }]);
    const watch = table.watch();
    await loseMajority(cluster, async () => {
      expect(await lock('ada', 0)).toBe(2);
      await watch.next();
    });
    const next = watch.next().catch(({ code }) => code);
    await cluster.admin().recoverPartitions(RECOVERY);
    expect(await lock('bob', 0)).toBe(2 + LOSS_GAP);
    expect(await lock('ada', 2)).toBe(false);
    expect(await next).toBe('OFFSET_OUT_OF_RANGE');
    for (const id of [1, 2, 3]) {
      await cluster.admin().transferLeadership('t', 0, id);
      expect(await table.getEntry('lock')).toMatchObject({ value: 'bob', revision: 2 + LOSS_GAP });
    }
    await table.close();
  }));
