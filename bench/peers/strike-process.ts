/**
 * Measures one system and injects faults into it. strike-run.ts starts this program in its own namespaces, so that it has a private
 * firewall, and its servers and mounts end with it. It sends its results to its parent after every step.
 */
import { join } from 'node:path';
import { loopDevices } from '../../harness/power/power-supply.js';
import { count } from '../../harness/report/format.js';
import { median } from '../../harness/statistics.js';
import { inWorkspace, type Workspace } from '../machine/workspace.js';
import { type Fault, faultKind } from '../plan/fault.js';
import { progressOf, runRounds, type Timing } from '../round/rounds.js';
import { startSessions } from './broker.js';
import { measureLoad, recordSources } from './measurement.js';
import type { Figures } from './result.js';
import { strike, type Target } from './strike.js';
import { breaksPromise, leavesServersWhole, type RowResult } from './strike-result.js';
import { STRIKE_SYSTEMS, type StrikeRow } from './strike-systems.js';
import { unsettledWarnings, warmUp } from './warm-up.js';

export interface StrikeJob {
  /** The system to test, as an index into STRIKE_SYSTEMS. */
  readonly system: number;
  readonly folder: string;
  readonly keep: boolean;
  /** The faults, in the order of their injection. */
  readonly faults: readonly Fault[];
  /** Duration of the speed measurement; 0: none. */
  readonly seconds: number;
  readonly warmUpSeconds: number;
}

export type StrikeMessage = { readonly rows: RowResult[] } | { readonly failure: string };

const RECORD_BYTES = 1024;
const ROUNDS = 3;
/** Multiplies `--warmup`. With the flag's default, the warm-up is four seconds times the system's `warmUpFactor`. */
const WARM_UP_SCALE = 8;
const SETTLE_SECONDS = 0.3;

const job = JSON.parse(process.argv[2] as string) as StrikeJob;
const { title, broker, nodes, rows, load } = STRIKE_SYSTEMS[job.system]!;
const source = recordSources({ seed: 1 })(RECORD_BYTES);
const results: RowResult[] = rows.map(({ settings, promise }) => ({
  ...{ peer: broker.name, title, isVarve: broker.role === 'listener', nodes, settings, promise },
  strikes: [],
}));

const say = (line: string): void => void process.stderr.write(`${title}: ${line}\n`);
const send = (message: StrikeMessage): Promise<unknown> => new Promise((resolve) => process.send?.(message, resolve));

/** Runs `work` on fresh servers and removes them afterwards. A failure is reported but does not stop the run. */
function withServers(
  step: string,
  hasDisks: boolean,
  work: (target: Target, workspace: Workspace) => Promise<void>,
): Promise<unknown> {
  say(`starting ${nodes === 1 ? 'a node' : `${nodes} nodes`} for ${step}…`);
  return inWorkspace({ dir: job.folder, keep: job.keep }, async ({ folder, cleanup }) => {
    const power = hasDisks ? await loopDevices(folder, nodes, cleanup) : undefined;
    const context = { folder: join(folder, broker.name), cleanup, say, disks: power?.disks };
    const session = (await startSessions(broker, context))[0]!;
    const info = await session.connect();
    for (const result of results) result.version = session.deployment.version ?? info['version'];
    await work({ session, power, source }, { folder, cleanup });
  }).catch((error: Error) => send({ failure: `${step} failed: ${error.message}` }));
}

/** Measures each configuration on its own, in a closed loop on a new topic. */
async function measureSpeed({ session }: Target, workspace: Workspace): Promise<void> {
  const { options, ...shape } = load ?? { producers: 1, window: 1000, options: {} };
  const measure = async (row: StrikeRow, timing: Timing): Promise<Figures> => {
    const subject = session.subject({ name: row.settings, options: { ...row.options, ...options } });
    // Stored records are not checked, since some configurations guarantee nothing.
    const log = await subject.open();
    const { figures } = await measureLoad(subject, await log.start(shape, source), timing);
    await log.remove();
    return figures;
  };
  const warmed = await warmUp(job.warmUpSeconds * WARM_UP_SCALE * broker.warmUpFactor, rows, measure);
  for (const warning of unsettledWarnings('the system', warmed)) say(warning);
  for (const result of results) result.warmUp = warmed;
  const plan = { rounds: ROUNDS, warmUpSeconds: SETTLE_SECONDS, seconds: job.seconds };
  const rates = rows.map((): number[] => []);
  const steps = rows.map((row, i) => ({
    name: `${title}, ${row.settings}`,
    async measure() {
      rates[i]!.push((await measure(row, plan)).recordsPerSecond);
      return `${count(rates[i]!.at(-1)!)} records/s`;
    },
  }));
  await runRounds(workspace, { steps, rounds: ROUNDS, progress: progressOf(steps.length, plan) });
  for (const [i, result] of results.entries()) result.recordsPerSecond = median(rates[i]!);
  await send({ rows: results });
}

/**
 * Injects the faults in `due` while the servers stay healthy. Repeats a fault once if it violated a guarantee or failed
 * to take effect.
 */
async function strikeAll(target: Target, due: Fault[], repeated: Set<Fault>): Promise<void> {
  for (let fault = due.shift(); fault !== undefined; fault = due.shift()) {
    const verdicts = await strike(target, rows, fault);
    for (const [row, verdict] of verdicts.entries()) results[row]!.strikes.push({ fault, ...verdict });
    const texts = verdicts.map((one) => (one.outcome === 'counted' ? `${one.lost} lost` : one.outcome));
    say(`${faultKind(fault).about}: ${texts.join(', ')}`);
    await send({ rows: results });
    const isInDoubt = verdicts.some(
      (verdict, row) => verdict.outcome === 'not applied' || breaksPromise(rows[row]!.promise, fault, verdict),
    );
    if (isInDoubt && !repeated.has(fault)) {
      repeated.add(fault);
      due.unshift(fault);
    }
    if (!leavesServersWhole(verdicts)) return;
  }
}

await send({ rows: results });
if (job.seconds > 0) await withServers('the speed measurement', false, measureSpeed);
// JVMs restart sooner without their optimizing compiler, which the light load of a fault test does not need.
process.env['JAVA_TOOL_OPTIONS'] = `${process.env['JAVA_TOOL_OPTIONS'] ?? ''} -XX:TieredStopAtLevel=1`;
const due = [...job.faults];
const repeated = new Set<Fault>();
for (let hasStarted = true; hasStarted && due.length > 0; ) {
  hasStarted = false;
  const hasDisks = due.some((fault) => faultKind(fault).power);
  await withServers('the faults', hasDisks, (target) => {
    hasStarted = true;
    return strikeAll(target, due, repeated);
  });
}
process.exit();
