/** The three-node fixtures. `varve` is the release when they are written, and the current code when they are tested. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  CODECS,
  comparable,
  Ledger,
  LOG_OPTIONS,
  largeRecord,
  readLedger,
  STORE_OPTIONS,
  variedRecords,
  writeLedger,
} from './workload.mjs';

export async function startCluster(varve, directory, ports, formatIfMissing = false) {
  const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const errors = [];
  const nodes = await Promise.all(
    peers.map(({ id, host, port }) =>
      varve.Node.start({
        nodeId: id,
        clusterId: 'compatibility',
        dataDirectory: join(directory, `node-${id}`),
        listen: { host, port },
        peers,
        rack: `rack-${id}`,
        topics: ['configured', 'ledger'].map((name) => ({ name, ...LOG_OPTIONS })),
        formatIfMissing,
        heartbeatMs: 150,
        electionMs: 1000,
        balanceAfterMs: 0,
        store: STORE_OPTIONS,
        onEvent: (event) => event.level === 'error' && errors.push(event),
      }),
    ),
  );
  const ledgers = nodes.map((node) => node.runMachine('ledger', 0, new Ledger()));
  const brokers = ports.map((port) => `127.0.0.1:${port}`);
  const admin = new varve.Admin({ brokers });
  const close = async () => {
    await admin.close();
    await Promise.all(nodes.map((node) => node.close()));
  };
  return { varve, nodes, ledgers, brokers, admin, errors, close };
}

export async function onLeadingLedger({ ledgers }, action) {
  await Promise.race(ledgers.map((ledger) => ledger.whenLeading()));
  return action(ledgers.find((ledger) => ledger.isLeading));
}

/** Resolves when every replica of the partition has the whole log. */
export async function inSync(admin, topic, partition) {
  const deadline = Date.now() + 30_000;
  for (;;) {
    const description = await admin.describePartition(topic, partition);
    const { leader, logEnd, highWatermark, replicas } = description;
    const isWhole = (replica) => replica.logEnd === logEnd && ['leading', 'following'].includes(replica.state);
    if (leader !== 0 && highWatermark === logEnd && replicas.every(isWhole)) return description;
    if (Date.now() > deadline) throw new Error(`replicas did not catch up: ${JSON.stringify(description)}`);
    await sleep(20);
  }
}

/** Makes `node` the leader. */
export async function lead(admin, topic, partition, node) {
  while ((await inSync(admin, topic, partition)).leader !== node)
    await admin.transferLeadership(topic, partition, node);
}

export async function produce({ varve, brokers }, topic, records, options) {
  const producer = new varve.Producer({ brokers, ...options });
  const results = await Promise.all(records.map((record) => producer.send({ topic, partition: 0, ...record })));
  await producer.close();
  return results.map(({ offset }) => offset);
}

/**
 * The controller and the committed offsets take a snapshot only after 16 MiB of commands, and the release has no call that asks
 * for one. Their machines are found by watching `submitChange`.
 */
function watchInternalMachines({ ledgers }) {
  const machines = new Set();
  const prototype = Object.getPrototypeOf(ledgers[0]);
  const { submitChange } = prototype;
  prototype.submitChange = function (command, ...rest) {
    if (!ledgers.includes(this)) machines.add(this);
    return submitChange.call(this, command, ...rest);
  };
  return async () => {
    const leaders = [...machines].filter((machine) => machine.isLeading);
    assert.equal(leaders.length, 2);
    for (const machine of leaders) await machine.snapshot();
  };
}

/** Runs on the release only, so it may use the release's internals. */
export async function writeCluster(cluster) {
  const { varve, admin, brokers, nodes } = cluster;
  const snapshotInternalLogs = watchInternalMachines(cluster);
  await admin.createTopic('codecs', LOG_OPTIONS);
  await admin.addPartitions('codecs', 2);
  await admin.createTopic('async', { ...LOG_OPTIONS, flush: 'async' });
  await admin.createTopic('compacted', { ...LOG_OPTIONS, cleanup: 'compact' });
  await admin.createTopic('moved', { ...LOG_OPTIONS, partitions: 2, replicas: 2 });
  await admin.createTopic('segments', LOG_OPTIONS);
  await admin.alterTopic('segments', { maxBatchBytes: 500_000 });
  await admin.createTopic('deleted', LOG_OPTIONS);
  await produce(cluster, 'deleted', [{ value: 'gone' }]);
  await admin.deleteTopic('deleted');

  for (const round of [0, 1]) {
    for (const [i, compression] of CODECS.entries()) {
      const records = variedRecords(compression, round).map((record) => ({ ...record, partition: i % 2 }));
      await produce(cluster, 'codecs', records, { compression });
    }
    for (const topic of ['configured', 'async', 'moved']) await produce(cluster, topic, variedRecords(topic, round));
    const offsets = await produce(cluster, 'segments', [...'abcd'].map(largeRecord));
    await admin.deleteRecords('segments', 0, offsets[round]);
    await onLeadingLedger(cluster, (ledger) => writeLedger(ledger, round));

    const consumer = new varve.Consumer({ brokers, topic: 'codecs', name: `group-${round}` });
    let count = 0;
    for await (const _ of consumer) if (++count === 15 * (round + 1)) break;
    await consumer.commit();
    await consumer.close();

    // Give the partition a new leader epoch and a new membership.
    await lead(admin, 'codecs', 0, round + 1);
    const [leaving] = (await admin.describePartition('moved', round)).replicas;
    await admin.moveReplicas(
      'moved',
      round,
      [1, 2, 3].filter((id) => id !== leaving.node),
    );
    // The controller learns of the move a moment later.
    await sleep(2000);
    // The second round's changes to the controller's state and the committed offsets come after their snapshots.
    if (round === 0) await snapshotInternalLogs();
  }

  const updates = [...'abacb'].map((key, i) => ({ key, value: i === 4 ? null : `value ${i}` }));
  await produce(cluster, 'compacted', updates, { batchRecords: 2 });
  await inSync(admin, 'compacted', 0);
  for (const node of nodes) {
    const { log } = node.replica('compacted', 0);
    while (log.highWatermark < log.end) await sleep(20);
    await log.compact();
  }
  await produce(cluster, 'compacted', [{ key: 'tail', value: 'not compacted yet' }]);
  // Wait until the async log is idle. Until then, its proof of completeness is in unarchived shared memory.
  while (nodes.some((node) => node.replica('async', 0).log.state().relaxed)) await sleep(100);
}

/** Reads a partition from its current leader. */
export async function readPartition({ varve, brokers, admin }, topic, partition) {
  const { offset: start } = await admin.listOffsets(topic, partition, 'earliest');
  const { offset: end } = await admin.listOffsets(topic, partition, 'latest');
  const consumer = new varve.Consumer({ brokers, topic, partition, from: start, maxWaitMs: 10 });
  const records = [];
  while ((consumer.position ?? start) < end) records.push(...(await consumer.poll()).map(comparable));
  await consumer.close();
  return { start, records };
}

export async function readCluster(cluster) {
  const { admin } = cluster;
  const contents = { topics: {}, groups: {}, ledger: await onLeadingLedger(cluster, readLedger) };
  for (const { name, topicId, settings, partitions: count } of await admin.listTopics()) {
    const partitions = [];
    for (let i = 0; i < count; i++) {
      const { replicas } = await inSync(admin, name, i);
      const members = replicas.map(({ node, directory, role }) => ({ node, directory, role }));
      partitions.push({ members, ...(await readPartition(cluster, name, i)) });
    }
    contents.topics[name] = { topicId, settings, partitions };
  }
  for (const name of await admin.consumerNames()) {
    const committed = await admin.committedPositions(name);
    contents.groups[name] = committed.map(({ topic, partition, offset, epoch }) => ({
      topic,
      partition,
      offset,
      epoch,
    }));
  }
  return contents;
}
