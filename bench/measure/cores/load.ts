/**
 * The same load on clusters of different sizes, with TLS: Kafka's Java client writes large batches at a fixed rate, and reads them.
 * All clusters run throughout and take turns, so that a change in the machine's speed meets each of them.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { HOSTS } from '../../../harness/cluster/hosts.js';
import { mainThreadCpuMs, threadCpuMs } from '../../../harness/process-cost.js';
import { sum } from '../../../harness/statistics.js';
import { VarveError } from '../../../src/errors/errors.js';
import { inWorkspace, say, type Workspace } from '../../machine/workspace.js';
import { type DriverLog, missingPart, startSessions } from '../../peers/broker.js';
import { measureWrites, recordSources } from '../../peers/measurement.js';
import { varveKafkaWithTls } from '../../peers/varve-brokers.js';
import type { RecordSource } from '../../payload/record-source.js';
import { type CoresOptions, medianAndRange, ratios, type ScenarioResult, type Target } from './scenario.js';

const RECORD_BYTES = 1024;
const SHAPE = { producers: 1, window: 20_000, tail: 1, rate: 10_000 };
const TOPIC = { replicas: HOSTS, 'min.insync.replicas': 2, 'max.in.flight.requests.per.connection': 5 };
const LARGE_BATCHES = { 'batch.size': 262_144, 'linger.ms': 500 };
/** Large batches run a node's code so seldom that V8 would take minutes to optimize it, so the warm-up begins with small ones. */
const SMALL_BATCHES = { 'batch.size': 16_384, 'linger.ms': 5, clients: 4 };
const WARM_UP_RATE = 500;
/** The length of that warm-up, in measurements. */
const WARM_UP_ROUNDS = 5;
/** A new load's TLS handshakes and first batches are not measured. */
const START_MS = 1500;

/** A cluster, and its figures for each round. CPU times are for one record. */
interface LoadedCluster {
  readonly pids: readonly number[];
  readonly log: DriverLog;
  readonly recordsPerSecond: number[];
  readonly cpuUs: number[];
  readonly loopsUs: number[];
  readonly busiestLoopUs: number[];
}

export function measureLoad(options: CoresOptions): Promise<ScenarioResult> {
  const missing = missingPart(varveKafkaWithTls, false);
  if (missing !== undefined) throw new VarveError('INVALID_CONFIG', `load: ${missing.reason}: ${missing.install}`);
  const source = recordSources({ seed: 1 })(RECORD_BYTES);
  return inWorkspace(options, async (workspace) => {
    const clusters: LoadedCluster[] = [];
    for (const nodesPerHost of new Set(options.nodesPerHost ?? [1, 4])) {
      say(`load: warming up ${HOSTS * nodesPerHost} nodes…`);
      clusters.push(await startWarm(workspace, nodesPerHost, source, options));
    }
    for (let round = 0; round < options.rounds; round++) {
      say(`load: round ${round + 1}…`);
      for (const cluster of clusters) await measureRound(cluster, source, options.seconds);
    }
    const head = ['nodes', 'records/s', 'CPU µs a record', 'on event loops', 'on the busiest'];
    const rows = clusters.map(({ pids, recordsPerSecond, cpuUs, loopsUs, busiestLoopUs }) => [
      `${pids.length}`,
      medianAndRange(recordsPerSecond, 0),
      ...[cpuUs, loopsUs, busiestLoopUs].map((values) => medianAndRange(values, 1)),
    ]);
    return { cells: [head, ...rows], targets: targetsOf(clusters) };
  });
}

function targetsOf(clusters: readonly LoadedCluster[]): Target[] {
  const [three, twelve] = [3, 12].map((count) => clusters.find(({ pids }) => pids.length === count));
  if (three === undefined || twelve === undefined) return [];
  const busiest = ratios(twelve.busiestLoopUs, three.busiestLoopUs);
  return [
    { name: 'CPU of 12 nodes ÷ of 3', values: ratios(twelve.cpuUs, three.cpuUs), bound: 'at most', limit: 1.3 },
    { name: 'busiest event loop of 12 ÷ of 3', values: busiest, bound: 'at most', limit: 0.35 },
  ];
}

async function startWarm(
  { folder, cleanup }: Workspace,
  nodesPerHost: number,
  source: RecordSource,
  { partitions, seconds }: CoresOptions,
): Promise<LoadedCluster> {
  const context = { folder: join(folder, `${nodesPerHost}`), cleanup, say, nodesPerHost };
  const session = (await startSessions(varveKafkaWithTls, context))[0]!;
  await session.connect();
  const small = session.subject({ name: 'the warm-up', options: { ...TOPIC, ...SMALL_BATCHES, partitions } });
  const slowly = { ...SHAPE, rate: WARM_UP_RATE };
  await measureWrites(small, slowly, source, { warmUpSeconds: 0, seconds: WARM_UP_ROUNDS * seconds });
  const log = await session.open({ options: { ...TOPIC, ...LARGE_BATCHES, partitions } });
  const large = await log.start(SHAPE, source);
  await delay(1000 * seconds);
  await large.stop();
  const pids = session.deployment.servers.map(({ pid }) => pid!);
  return { pids, log, recordsPerSecond: [], cpuUs: [], loopsUs: [], busiestLoopUs: [] };
}

async function measureRound(cluster: LoadedCluster, source: RecordSource, seconds: number): Promise<void> {
  const { pids, log } = cluster;
  const load = await log.start(SHAPE, source);
  await delay(START_MS);
  const cpuMsBefore = sum(pids.map(threadCpuMs));
  const loopMsBefore = pids.map(mainThreadCpuMs);
  const measured = await load.measure(1000 * seconds);
  const cpuMs = sum(pids.map(threadCpuMs)) - cpuMsBefore;
  const loopMs = pids.map((pid, i) => mainThreadCpuMs(pid) - loopMsBefore[i]!);
  const { unread } = (await load.stop()).latency;
  if (unread !== 0) throw new VarveError('LOG_TRUNCATED', `the consumer missed ${unread} acknowledged records`);

  const perRecordUs = (ms: number): number => (1000 * ms) / measured.records;
  cluster.recordsPerSecond.push(measured.records / measured.seconds);
  cluster.cpuUs.push(perRecordUs(cpuMs));
  cluster.loopsUs.push(perRecordUs(sum(loopMs)));
  cluster.busiestLoopUs.push(perRecordUs(Math.max(...loopMs)));
}
