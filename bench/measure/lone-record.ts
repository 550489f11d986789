/**
 * `npm run measure -- lone-record [checkout]`: what three nodes spend on a record that travels alone, from Kafka's Java producer
 * through the Kafka listener. It needs Linux, JDK 17 and Maven.
 *
 * The producer sends 200 records of 1 KiB a second to 100 partitions, with acks=all, flush=sync and no linger, so each record is a request
 * of its own. The nodes' CPU per record is divided by that of the baseline servers. A second cluster then counts the promises, addon
 * calls, Raft messages, heap bytes and system calls of each record. Keep --seconds a multiple of 5, the interval of checkpoints.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { threadCpuMs } from '../../harness/process-cost.js';
import { ratioSpread, whole } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import type { ServerProcess } from '../../harness/server-process.js';
import { median, spread, sum } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { parsePath } from '../../src/input/values.js';
import { BenchCluster } from '../cluster/cluster.js';
import { programOf } from '../compare/ab-command.js';
import { startFloor } from '../floor/floor-cluster.js';
import { FloorProducer } from '../floor/floor-producer.js';
import { drained, Load } from '../load/load.js';
import { inWorkspace, say, type Workspace } from '../machine/workspace.js';
import { missingPart, startSessions } from '../peers/broker.js';
import { recordSources } from '../peers/measurement.js';
import type { RunningLoad } from '../peers/peer.js';
import { varveKafka } from '../peers/varve-brokers.js';
import { progressOf, runRounds } from '../round/rounds.js';
import { type Counts, difference } from './lone-record/counts.js';
import { type Meter, type Probe, preloading, probeMeter, systemCallMeter, wakeUpMeter } from './lone-record/meters.js';
import { countCells, type Rates } from './lone-record/report.js';

interface Flags {
  readonly rounds: number;
  readonly seconds: number;
}

/** Three servers, and the way to load them. */
interface System {
  readonly servers: readonly ServerProcess[];
  start(perSecond: number): Promise<Pick<RunningLoad, 'measure'> & { stop(): Promise<unknown> }>;
}

interface Varve extends System {
  /** Makes the first server the leader of every partition. */
  gatherLeaders(): Promise<void>;
  stop(): Promise<unknown>;
}

const RECORD_BYTES = 1024;
const PARTITIONS = 100;
const PER_SECOND = 200;
const WINDOW = 1000;
/** The light load is too slow to get the servers' code optimized, so the warm-up has a higher rate. */
const WARM_UP_PER_SECOND = 2000;
/** How long a load runs before it is measured. */
const LEAD_IN_MS = 1000;
/** How long nodes need after a load to become idle. It exceeds the checkpoint interval. */
const SETTLE_MS = 7000;
const TOPIC_OPTIONS = {
  ...{ partitions: PARTITIONS, replicas: 3, 'min.insync.replicas': 2 },
  ...{ 'batch.size': 16_384, 'linger.ms': 0, 'max.in.flight.requests.per.connection': 5 },
};

const sources = recordSources({ seed: 1 });

async function startVarve({ folder, cleanup }: Workspace, probe: Probe, program?: string): Promise<Varve> {
  const place = { folder: join(folder, probe), cleanup };
  const machines = [[preloading(probe)], [preloading(probe)], [preloading(probe)]];
  const cluster = await BenchCluster.start({ ...place, program, machines, listener: 'kafka' });
  const [session] = await startSessions(varveKafka, { ...place, say, address: cluster.listeners.join() });
  await session!.connect();
  const log = await session!.open({ options: TOPIC_OPTIONS });
  return {
    servers: cluster.nodes,
    start: (rate) => log.start({ producers: 1, window: WINDOW, rate }, sources(RECORD_BYTES)),
    async gatherLeaders() {
      await Promise.all(Array.from({ length: PARTITIONS }, (_, i) => cluster.leadOnFirstNode(log.topic, i)));
    },
    stop: () => cluster.stop(),
  };
}

async function startBaseline({ folder, cleanup }: Workspace): Promise<System> {
  const { port, servers } = await startFloor('disk', join(folder, 'baseline'), cleanup);
  return {
    servers,
    async start(perSecond) {
      const producer = await FloorProducer.connect(port, 64 * 2 ** 20);
      const load = new Load([producer], sources(RECORD_BYTES), WINDOW, { perSecond });
      return {
        measure: (ms) => load.measure(ms),
        async stop() {
          await drained(load);
          await load.close();
          if (load.firstError !== undefined) throw load.firstError;
        },
      };
    },
  };
}

/** Runs a load. @returns the servers' CPU time per record, in microseconds */
async function cpuUs({ servers, start }: System, perSecond: number, seconds: number): Promise<number> {
  const cpuMs = (): number => sum(servers.map(({ pid }) => threadCpuMs(pid!)));
  const load = await start(perSecond);
  await delay(LEAD_IN_MS);
  const before = cpuMs();
  const { records } = await load.measure(1000 * seconds);
  const usedMs = cpuMs() - before;
  await load.stop();
  return (1000 * usedMs) / records;
}

async function compareCpu(workspace: Workspace, varve: System, { rounds, seconds }: Flags): Promise<string> {
  const baseline = await startBaseline(workspace);
  say('warming up…');
  await cpuUs(baseline, WARM_UP_PER_SECOND, seconds);
  await cpuUs(varve, WARM_UP_PER_SECOND, 3 * seconds);
  const [own, base]: [number[], number[]] = [[], []];
  const step = (name: string, system: System, found: number[]) => ({
    name,
    async measure() {
      found.push(await cpuUs(system, PER_SECOND, seconds));
      return `${whole(found.at(-1)!)} µs a record`;
    },
  });
  const steps = [step('Varve', varve, own), step('baseline', baseline, base)];
  const progress = progressOf(steps.length, { rounds, seconds, warmUpSeconds: LEAD_IN_MS / 1000 });
  await runRounds(workspace, { steps, rounds, progress });
  await Promise.all(baseline.servers.map((server) => server.kill()));
  const ratio = ratioSpread(spread(own.map((us, round) => us / base[round]!))!);
  return `server CPU per record: ${whole(median(own))} µs, baseline ${whole(median(base))} µs; Varve ÷ baseline ${ratio}`;
}

/** Each server's counts a second while `wait` runs. */
async function metered(meter: Meter, { servers }: System, wait: () => Promise<unknown>): Promise<Counts[]> {
  const stops = await Promise.all(servers.map(meter));
  const startedAt = performance.now();
  await wait();
  const seconds = (performance.now() - startedAt) / 1000;
  return Promise.all(stops.map(async (stop) => difference(await stop(), {}, seconds)));
}

/** Applies one meter at a time, so that none counts another's work: first under the load, and then to the idle nodes. */
async function countWork(varve: Varve, meters: readonly Meter[], seconds: number): Promise<Rates[]> {
  await varve.gatherLeaders();
  const load = await varve.start(PER_SECOND);
  await delay(LEAD_IN_MS);
  const underLoad: Omit<Rates, 'idle'>[] = [];
  for (const meter of meters) {
    let recordsPerSecond = 0;
    const loaded = await metered(meter, varve, async () => {
      const measured = await load.measure(1000 * seconds);
      recordsPerSecond = measured.records / measured.seconds;
    });
    underLoad.push({ loaded, recordsPerSecond });
  }
  await load.stop();
  await delay(SETTLE_MS);
  const found: Rates[] = [];
  for (const [i, meter] of meters.entries()) {
    found.push({ ...underLoad[i]!, idle: await metered(meter, varve, () => delay(500 * seconds)) });
  }
  await varve.stop();
  return found;
}

async function measure(workspace: Workspace, program: string | undefined, flags: Flags): Promise<void> {
  const missing = missingPart(varveKafka, true);
  if (missing !== undefined) throw new VarveError('INVALID_CONFIG', `${missing.reason}: ${missing.install}`);
  const varve = await startVarve(workspace, 'heap-probe', program);
  const cpu = await compareCpu(workspace, varve, flags);
  say('counting wake-ups, allocations and system calls…');
  const costs = await countWork(varve, [wakeUpMeter, probeMeter, systemCallMeter(workspace.cleanup)], flags.seconds);
  say('counting promises, addon calls and messages…');
  const calls = await countWork(await startVarve(workspace, 'call-probe', program), [probeMeter], flags.seconds);
  console.log(`\n${PER_SECOND} records of 1 KiB a second to ${PARTITIONS} partitions, acks=all, flush=sync\n${cpu}\n`);
  console.log(plainTable(countCells([...calls, ...costs]), 1));
  console.log("\nfollower: the mean of both. idle: the three nodes' work without a load, which is deducted.");
  if (costs.at(-1)!.loaded.some((counts) => Object.keys(counts).length === 0))
    console.log('System calls are not counted: strace is missing, or may not attach to the nodes.');
}

await script('measure lone-record', 'what three nodes spend on a record that travels alone; needs JDK 17 and Maven')
  .argument(
    '[checkout]',
    'folder of another build, whose nodes are measured instead',
    argument((text) => programOf(parsePath(text))),
  )
  .option('--rounds <n>', 'alternating rounds of the CPU comparison', integerArgument(1, 100), 3)
  .option('--seconds <n>', 'length of a measurement; the warm-up scales with it', integerArgument(1, 60), 10)
  .action((program: string | undefined, flags: Flags) =>
    inWorkspace({}, (workspace) => measure(workspace, program, flags)),
  )
  .parseAsync();
