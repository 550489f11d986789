/**
 * Injects one fault into a running system, and counts the lost records of each configuration.
 *
 *   a new topic per row ── sync the disks ── load ── fault ── writes resume ── all nodes are back ── read back
 *
 * A killed leader stays down until another node has taken over. If all nodes were killed, they restart at once.
 *
 * Failure detection uses each system's defaults, and a producer reconnects 200 ms after an error. A fault counts as
 * not applied if no load was running, it missed the leader, or it dropped no packet. The read-back is valid only if
 * it reaches a record sent after the recovery.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isolate } from '../../harness/cluster/connection-filter.js';
import type { PoweredDisks } from '../../harness/power/power-supply.js';
import type { PoweredDisk } from '../../harness/power/powered-disk.js';
import { type ServerProcess, untilReady } from '../../harness/server-process.js';
import type { VarveError } from '../../src/errors/errors.js';
import type { RecordSource } from '../payload/record-source.js';
import { type Fault, faultKind } from '../plan/fault.js';
import { type Blow, inject } from '../survival/injector.js';
import type { BrokerSession, DriverLog } from './broker.js';
import { type Audit, judge, type StrikeTimes, type Uncounted, type Verdict } from './strike-result.js';
import type { StrikeRow } from './strike-systems.js';

/** Records per second that are sent to each configuration under test. */
const RATE = 1000;
const LOAD_MS = 2000;
/** Records that must be acknowledged before the load counts as running, and again after the fault. */
const RECORDS_MIN = 200;
const RESUME_MS = 90_000;
const IN_SYNC_MS = 30_000;
/** A file that is written before the load and never synced. If it survives, the simulated power cut did not work. */
const CANARY = 'unsynced';

export interface Target {
  readonly session: BrokerSession;
  /** The disks whose power can be cut; undefined if no power cut is planned. */
  readonly power: PoweredDisks<PoweredDisk> | undefined;
  readonly source: RecordSource;
}

const uncounted = (outcome: Uncounted['outcome'], error: unknown): Uncounted => ({
  outcome,
  why: error instanceof Error ? error.message : `${error}`,
});

/** @returns a verdict per configuration. Use `leavesServersWhole` to check whether the servers can be reused. */
export async function strike(target: Target, rows: readonly StrikeRow[], fault: Fault): Promise<Verdict[]> {
  const { session, source } = target;
  const { servers } = session.deployment;
  const logs: DriverLog[] = [];
  let blow: AppliedFault;
  try {
    for (const row of rows) logs.push(await session.open(row));
    for (const log of logs) await log.track(RATE, source);
    for (const log of logs) await untilReady('the load to start', servers, () => checkProgress(log, 0), RESUME_MS);
    blow = await apply(target, logs, fault);
  } catch (error) {
    return rows.map(() => uncounted('not applied', error));
  }

  const verdicts = new Map<number, Verdict>();
  const resume = async (isDue: (row: StrikeRow) => boolean, running: readonly ServerProcess[]): Promise<void> => {
    const deadline = performance.now() + RESUME_MS;
    for (const [i, log] of logs.entries()) {
      if (!isDue(rows[i]!)) continue;
      try {
        const check = (): Promise<void> => checkProgress(log, blow.deadAt);
        await untilReady('writes to resume', running, check, deadline - performance.now());
      } catch (error) {
        if ((error as VarveError).code !== 'TIMEOUT') throw error;
        verdicts.set(i, uncounted('did not resume', error));
      }
    }
  };
  const { survivors } = blow;
  const failsOver = (row: StrikeRow): boolean => survivors.length > 0 && !row.isUnreplicated;
  let running = survivors;
  try {
    await resume(failsOver, survivors);
    blow.restart();
    running = [...servers];
    await resume((row) => !failsOver(row), servers);
    if (verdicts.size < rows.length) await session.connect();
  } catch (error) {
    const isServers = running.some(({ failure }) => failure !== undefined) || (error as VarveError).code === 'TIMEOUT';
    const outcome = running === survivors ? 'did not resume' : 'did not restart';
    return rows.map(() => uncounted(isServers ? outcome : 'not read back', error));
  }

  for (const log of logs) await log.request('halt').catch(() => {});
  for (const [i, log] of logs.entries()) {
    if (blow.spared.includes(i)) verdicts.set(i, uncounted('not applied', 'another node led its topic'));
    if (verdicts.has(i)) continue;
    try {
      verdicts.set(i, judge(await audit(log), blow));
      await log.remove();
    } catch (error) {
      if (!verdicts.has(i)) verdicts.set(i, uncounted('not read back', error));
    }
  }
  return rows.map((_, i) => verdicts.get(i)!);
}

interface AppliedFault extends Blow, StrikeTimes {
  /** The configurations whose leader the fault did not hit. */
  readonly spared: readonly number[];
}

/** @throws Error if the fault was not applied as it is described */
async function apply({ session, power }: Target, logs: readonly DriverLog[], fault: Fault): Promise<AppliedFault> {
  const { servers, leader } = session.deployment;
  const disks = power?.disks ?? [];
  const findLeaders = async (): Promise<number[]> => {
    const found: number[] = [];
    for (const log of logs) {
      found.push(
        servers.length === 1 ? 0 : await (leader?.() ?? log.request('leader').then(({ node }) => Number(node))),
      );
    }
    return found;
  };
  await untilReady('all replicas to be in sync', servers, findLeaders, IN_SYNC_MS);
  // Sync first, so that the new topic's files and settings are on disk, as they would be in production.
  await Promise.all(disks.map((disk) => disk.sync()));
  const loadedFrom = Date.now();
  const canaries = disks.map((disk) => join(disk.path, `${CANARY}-${loadedFrom}`));
  for (const canary of canaries) writeFileSync(canary, CANARY);

  let leaders: number[] = [];
  let struckAt = 0;
  const blow = await inject({ servers, power, isolate: (i) => isolate(servers[i]!, servers) }, fault, {
    loaded: delay(LOAD_MS),
    async leader() {
      leaders = await findLeaders();
      return leaders.at(-1)!;
    },
    onStrike() {
      struckAt = Date.now();
    },
  });
  for (const canary of faultKind(fault).power ? canaries.filter((_, i) => blow.struck.includes(servers[i]!)) : []) {
    if (existsSync(canary) && readFileSync(canary, 'utf8') === CANARY)
      throw new Error('an unsynced file survived the power cut: something synced the disk during the load');
  }
  const spared = [...leaders.keys()].filter((row) => leaders[row] !== leaders.at(-1));
  return { ...blow, spared, loadedFrom, struckAt, deadAt: Math.max(...blow.struck.map(({ killedAt }) => killedAt)) };
}

async function checkProgress(log: DriverLog, since: number): Promise<void> {
  const { acknowledged, error } = await log.request('progress', { since });
  if (Number(acknowledged) >= RECORDS_MIN) return;
  throw new Error(`${acknowledged} records were acknowledged${error ? `; the last error was ${error}` : ''}`);
}

async function audit(log: DriverLog): Promise<Audit> {
  const { times, found } = await log.request('audit');
  const list = (text = ''): string[] => (text === '' ? [] : text.split(','));
  return {
    times: list(times).map((pair) => pair.split('-').map(Number) as [number, number]),
    found: list(found).map(Number),
  };
}
