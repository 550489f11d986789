// The release begins a migration, and the build in dist/ finishes it. Opt-in, as rolling-upgrade.test.ts.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { promisify } from 'node:util';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import { Admin, Producer } from '../../src/main.js';
import { useKafka } from '../brokers/kafka/support/cluster.js';
import { batch, commit, inTransaction, marker, partitionOf } from '../migration/clusters.js';
import { SMALL_STORE } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { buildRelease, loadPackage, ROOT } from './release.mjs';
import { onRequest } from '../requirements.js';

const IDS = [1, 2, 3];
/** Each is named after the state in which the release leaves it. */
const TOPICS = ['copying', 'switching', 'switched'];
const eventually = (check) => vi.waitFor(check, { timeout: 60_000, interval: 100 });

/** Three nodes with Kafka listeners, each of which can be restarted from another checkout. */
async function startTarget(firstRoot: string) {
  const folder = temporaryDirectory();
  const host = '127.0.0.1';
  const peers = (await freePorts(3)).map((port, i) => ({ id: i + 1, host, port }));
  const running = new Map();
  const problems = [];
  const stop = async (nodeId: number) => {
    await running.get(nodeId)?.listener.close();
    await running.get(nodeId)?.node.close();
  };
  const restart = async (nodeId: number, root: string) => {
    await stop(nodeId);
    const { kafkaMachines, listenKafka } = loadPackage(root, 'varve/kafka');
    const node = await loadPackage(root).Node.start({
      clusterId: 'upgrade',
      nodeId,
      peers,
      listen: { host, port: peers[nodeId - 1].port },
      dataDirectory: join(folder, `${nodeId}`),
      formatIfMissing: true,
      machines: kafkaMachines,
      store: SMALL_STORE,
      onEvent: ({ level, event }) => level === 'error' && problems.push(event),
    });
    running.set(nodeId, { node, listener: await listenKafka(node) });
  };
  onTestFinished(() => Promise.all(IDS.map(stop)));
  await Promise.all(IDS.map((id) => restart(id, firstRoot)));
  return {
    brokers: peers.map(({ port }) => `${host}:${port}`),
    restart,
    problems,
    node: (id = 1) => running.get(id).node,
  };
}

async function committedRecords(node, topic: string): Promise<string[]> {
  const found = [];
  for await (const { offset, value } of node.records(topic, 0, { to: 'end', isolation: 'read_committed' }))
    found.push(`${offset} ${value}`);
  return found;
}

describe('a migration that the release has begun', onRequest('UPGRADE'), () => {
  const source = useKafka();

  test('continues during a rolling upgrade, and is finished after it', { timeout: 600_000 }, async () => {
    const release = buildRelease();
    const { brokers, restart, problems, node } = await startTarget(release);
    const admin = new Admin({ brokers });
    const producer = new Producer({ brokers });
    onTestFinished(() => Promise.all([admin.close(), producer.close()]));
    /** Rejects unless the command exits with 0. */
    const migrate = (root: string, ...words: string[]) => {
      const clusters = ['--from', source.bootstrap.join(), '--broker', brokers.join()];
      const args = [join(root, 'dist/src/cli/main.js'), 'migrate', ...words, ...clusters];
      const command = promisify(execFile)(process.execPath, args);
      onTestFinished(() => void command.child.kill('SIGKILL'));
      return command;
    };
    const append = async (topic: string, value: string, transaction?) =>
      (await partitionOf(source, topic)).append(batch(`key=${value}`, transaction, Date.now()));
    const level = async () => (await admin.describeCluster()).featureLevel;

    for (const name of TOPICS) {
      await source.createTopic({ name });
      await append(name, 'first');
      await commit(source, `${name}-readers`, name, 1);
    }
    await append('copying', 'committed', inTransaction(1));
    await append('copying', 'aborted', inTransaction(2));
    await eventually(async () => expect(await level()).toBeGreaterThanOrEqual(8));
    await migrate(release, 'copy', '--once');
    await migrate(release, 'switch', 'switched', '--quiet-period', '0');
    const interrupted = migrate(release, 'switch', 'switching', '--quiet-period', '0');
    const stateOn = (id: number) => node(id).cluster.view.topic('switching').properties['varve.migration'];
    // After it has taken the copy over, the command needs many more answers from this process, and each takes a turn.
    while (interrupted.child.exitCode === null && !IDS.some((id) => /^switch/.test(stateOn(id)))) await nextTurn();
    interrupted.child.kill('SIGKILL');
    await expect(interrupted).rejects.toMatchObject({ signal: 'SIGKILL' });
    await eventually(() => expect(stateOn(1)).toMatch(/^switch/));
    await append('switching', 'late');

    // Each build's command copies to a leader of the other build.
    await restart(1, ROOT);
    for (const [root, leader] of [
      [release, 1],
      [ROOT, 2],
    ]) {
      await eventually(async () => expect(await admin.transferLeadership('copying', 0, leader)).toBe(leader));
      await append('copying', `through-${leader}`);
      await migrate(root, 'copy', '--once', 'copying');
    }
    for (const id of [2, 3]) await restart(id, ROOT);
    await eventually(async () => expect(await level()).toBe(FEATURE_LEVEL));
    await expect(producer.send({ topic: 'copying', value: 'too early' })).rejects.toThrow(/migrat/);

    // The transactions have been open since the release's first copy.
    const original = await partitionOf(source, 'copying');
    await original.endTransaction(marker(1, 'commit'));
    await original.endTransaction(marker(2, 'abort'));
    await commit(source, 'copying-readers', 'copying', 4);
    await migrate(ROOT, 'copy', '--once', 'copying');
    await migrate(ROOT, 'verify', 'copying');
    await migrate(ROOT, 'switch', ...TOPICS, '--quiet-period', '0');

    for (const topic of TOPICS) await producer.send({ topic, value: 'new' });
    expect(await Promise.all(TOPICS.map((topic) => committedRecords(node(), topic)))).toEqual([
      ['0 first', '1 committed', '3 through-1', '4 through-2', '7 new'],
      ['0 first', '1 late', '2 new'],
      ['0 first', '1 new'],
    ]);
    const groups = await admin.describeGroups();
    expect(Object.fromEntries(groups.map(({ name, partitions }) => [name, partitions[0].offset]))).toEqual({
      'copying-readers': 4,
      'switching-readers': 1,
      'switched-readers': 1,
    });
    expect(problems).toEqual([]);
  });
});
