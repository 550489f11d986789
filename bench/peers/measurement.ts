/** One measurement of any system: its rate and latency, and what its servers and its client used. */
import { setTimeout as delay } from 'node:timers/promises';
import { cpuMeter, idleMeter, mainThreadCpuMs, memoryBytes } from '../../harness/process-cost.js';
import { VarveError } from '../../src/errors/errors.js';
import {
  loadEvents,
  makeTemplates,
  RecordSource,
  type RecordTemplates,
  runIdentity,
} from '../payload/record-source.js';
import type { Timing } from '../round/rounds.js';
import type { EmptyLog, RunningLoad, Subject } from './peer.js';
import type { Figures, PeersPlan } from './result.js';

/** How long to wait for acknowledged records to be counted as stored. Some systems update their count only periodically. */
const STORED_MS = 20_000;
const STORED_POLL_MS = 20;

/** @returns a factory that gives each load distinct records */
export function recordSources(plan: Pick<PeersPlan, 'payloadFile' | 'seed'>): (recordBytes: number) => RecordSource {
  const events = loadEvents(plan.payloadFile);
  const templates = new Map<number, RecordTemplates>();
  let loads = 0;
  return (recordBytes) => {
    if (!templates.has(recordBytes)) templates.set(recordBytes, makeTemplates(events, recordBytes));
    return new RecordSource(templates.get(recordBytes)!, runIdentity(plan.seed, ++loads));
  };
}

/** Measures the load, and stops it. */
export async function measureLoad(
  { processes, clientPid = process.pid }: Subject,
  load: RunningLoad,
  { warmUpSeconds, seconds }: Timing,
): Promise<{ readonly figures: Figures; readonly acknowledged: number }> {
  await delay(warmUpSeconds * 1000);
  const serverPids = (): number[] => processes().flatMap((pids) => pids.filter((pid) => pid !== clientPid));
  const [serverMeter, clientMeter] = [cpuMeter(serverPids), cpuMeter(() => [clientPid])];
  const machineMeter = idleMeter();
  const mainMs = (): number => serverPids().reduce((sum, pid) => sum + mainThreadCpuMs(pid), 0);
  const mainMsBefore = mainMs();
  const measured = await load.measure(seconds * 1000);
  const mainThreadCpuUs = (1000 * (mainMs() - mainMsBefore)) / measured.records;
  const [clientCores, serverCores, idleShare] = [clientMeter(), serverMeter(), machineMeter()];
  const nodeBytes = Math.max(0, ...serverPids().map((pid) => memoryBytes(pid)));
  const { acknowledged, latency } = await load.stop();
  const recordsPerSecond = measured.records / measured.seconds;
  const figures = {
    recordsPerSecond,
    ...latency,
    ...(serverCores !== undefined && { serverCpuUs: (1e6 * serverCores) / recordsPerSecond }),
    ...(mainThreadCpuUs > 0 && { mainThreadCpuUs }),
    ...(idleShare !== undefined && { idlePercent: 100 * idleShare }),
    ...(nodeBytes > 0 && { nodeBytes }),
    ...(clientCores !== undefined && { clientCpuUs: (1e6 * clientCores) / recordsPerSecond }),
  };
  return { figures, acknowledged };
}

/** Measures writes to a new log, then deletes the log. @throws VarveError in the same cases as `untilStored` */
export async function measureWrites(
  subject: Subject,
  shape: Parameters<EmptyLog['start']>[0],
  source: RecordSource,
  timing: Timing,
): Promise<Figures> {
  const log = await subject.open();
  try {
    const { figures, acknowledged } = await measureLoad(subject, await log.start(shape, source), timing);
    await untilStored(subject, log, acknowledged);
    return figures;
  } finally {
    await log.remove();
  }
}

/** A measurement is valid only if its acknowledged records become readable. @throws VarveError LOG_TRUNCATED */
export async function untilStored({ name }: Subject, log: EmptyLog, acknowledged: number): Promise<void> {
  const deadline = performance.now() + STORED_MS;
  for (let stored = await log.stored(); stored !== undefined && stored < acknowledged; stored = await log.stored()) {
    if (performance.now() > deadline) {
      throw new VarveError('LOG_TRUNCATED', `${name} acknowledged ${acknowledged} records and holds ${stored}`);
    }
    await delay(STORED_POLL_MS);
  }
}
