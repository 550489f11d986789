/** The fixed cost of a node: three hosts with TLS, self-healing and a Kafka listener, and one topic that nobody uses. */
import { setTimeout as delay } from 'node:timers/promises';
import { HOSTS, haveJoined } from '../../../harness/cluster/hosts.js';
import { memoryBytes, procFile, threadCpuMs } from '../../../harness/process-cost.js';
import { type ServerProcess, untilReady } from '../../../harness/server-process.js';
import { mean, sum } from '../../../harness/statistics.js';
import { Admin } from '../../../src/client/admin/admin.js';
import type { ClientOptions } from '../../../src/client/options.js';
import { Producer } from '../../../src/client/producer/producer.js';
import { untilSilent } from '../../cluster/silence.js';
import { inWorkspace, say, type Workspace } from '../../machine/workspace.js';
import { launchWithTls } from '../../peers/varve-brokers.js';
import { type CoresOptions, medianAndRange, ratios, type ScenarioResult, type Target } from './scenario.js';

const TOPIC = 'idle';
/** Leaders are balanced early, so that no transfer is counted as an election. */
const FLAGS = ['--balance-after-ms', '2000'];
/** A cluster that is still electing after this long is measured as it is. */
const SETTLE_MAX_MS = 40_000;

interface IdleCost {
  readonly nodes: number;
  /** Write system calls of all nodes, for each round. */
  readonly writesPerSecond: readonly number[];
  /** One node's mean share of a core, for each round. */
  readonly cpuPercent: readonly number[];
  readonly nodeMiB: number;
  /** How often a replica changed its role or leader during the rounds. */
  readonly leaderChanges: number;
  /** Partitions without a leader afterwards, internal logs included. */
  readonly offline: number;
}

export async function measureIdle(options: CoresOptions): Promise<ScenarioResult> {
  const costs: IdleCost[] = [];
  for (const nodesPerHost of options.nodesPerHost ?? [1, 4, 8]) {
    say(`idle: ${HOSTS * nodesPerHost} nodes…`);
    costs.push(await inWorkspace(options, (workspace) => measureSize(workspace, nodesPerHost, options)));
  }
  const head = ['nodes', 'write calls/s', '% of a core, each', 'MiB, each', 'leader changes', 'offline'];
  const rows = costs.map((cost) => [
    `${cost.nodes}`,
    medianAndRange(cost.writesPerSecond, 0),
    medianAndRange(cost.cpuPercent, 2),
    cost.nodeMiB.toFixed(),
    `${cost.leaderChanges}`,
    `${cost.offline}`,
  ]);
  return { cells: [head, ...rows], targets: targetsOf(costs) };
}

function targetsOf(costs: readonly IdleCost[]): Target[] {
  const [three, twelve, twentyFour] = [3, 12, 24].map((count) => costs.find(({ nodes }) => nodes === count));
  const troubles = sum(costs.map(({ leaderChanges, offline }) => leaderChanges + offline));
  const bound = 'at most';
  const targets: Target[] = [{ name: 'leader changes and offline partitions', values: [troubles], bound, limit: 0 }];
  if (twelve) targets.push({ name: 'write calls/s of 12 nodes', values: twelve.writesPerSecond, bound, limit: 450 });
  if (three && twentyFour) {
    const values = ratios(twentyFour.cpuPercent, three.cpuPercent);
    targets.push({ name: 'CPU of a node among 24 ÷ among 3', values, bound, limit: 1.5 });
  }
  return targets;
}

async function measureSize(workspace: Workspace, nodesPerHost: number, options: CoresOptions): Promise<IdleCost> {
  const { nodes, brokers, files } = await launchWithTls({ ...workspace, nodesPerHost, flags: FLAGS });
  const client = { brokers, tls: { caFile: files.ca, certFile: files.client, keyFile: files.client } };
  await createTopic(client, nodes, options.partitions);
  await untilSilent(nodes, SETTLE_MAX_MS);

  const pids = nodes.map(({ pid }) => pid!);
  const changes = (): number => sum(nodes.map((node) => node.timesLogged('"msg":"leadership"')));
  const changesBefore = changes();
  const writesPerSecond: number[] = [];
  const cpuPercent: number[] = [];
  for (let round = 0; round < options.rounds; round++) {
    const before = countersOf(pids);
    await delay(1000 * options.seconds);
    const after = countersOf(pids);
    const ms = after.atMs - before.atMs;
    writesPerSecond.push((1000 * (after.writes - before.writes)) / ms);
    cpuPercent.push((100 * (after.cpuMs - before.cpuMs)) / ms / pids.length);
  }
  const leaderChanges = changes() - changesBefore;
  const nodeMiB = mean(pids.map((pid) => memoryBytes(pid))) / 2 ** 20;

  const admin = new Admin(client);
  const statuses = await Promise.all(nodes.map((_, i) => admin.status(i + 1))).finally(() => admin.close());
  const offline = Math.max(...statuses.map(({ replication }) => replication.offline));
  return { nodes: nodes.length, writesPerSecond, cpuPercent, nodeMiB, leaderChanges, offline };
}

/** Writes one record to each partition, and leaves no client connected. */
async function createTopic(client: ClientOptions, nodes: readonly ServerProcess[], partitions: number): Promise<void> {
  const admin = new Admin(client);
  const producer = new Producer(client);
  try {
    await untilReady('all nodes to join', nodes, async () => {
      if (!(await haveJoined(admin, nodes.length))) throw new Error('some have not');
    });
    await admin.createTopic(TOPIC, { partitions, replicas: HOSTS });
    await Promise.all(
      Array.from({ length: partitions }, (_, partition) => producer.send({ topic: TOPIC, partition, value: 'x' })),
    );
  } finally {
    await Promise.all([admin.close(), producer.close()]);
  }
}

function countersOf(pids: readonly number[]): { atMs: number; writes: number; cpuMs: number } {
  const writes = pids.map((pid) => Number(/^syscw: (\d+)$/m.exec(procFile(pid, 'io'))?.[1]));
  return { atMs: performance.now(), writes: sum(writes), cpuMs: sum(pids.map(threadCpuMs)) };
}
