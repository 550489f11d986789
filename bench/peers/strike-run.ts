/** `varve bench peers --faults`: checks what this machine supports, and runs strike-process.ts for each system. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import type { Cleanup } from '../../harness/cleanup.js';
import { compiled } from '../../harness/package-root.js';
import { whyNoPowerCut } from '../../harness/power/powered-disk.js';
import { duration } from '../../harness/report/format.js';
import { VarveError } from '../../src/errors/errors.js';
import { captureEnvironment } from '../machine/environment.js';
import { say } from '../machine/workspace.js';
import { type Fault, faultKind } from '../plan/fault.js';
import { missingPart } from './broker.js';
import { install } from './install.js';
import { findProgram } from '../../harness/programs.js';
import type { StrikeJob, StrikeMessage } from './strike-process.js';
import { type RowResult, STRIKES_SCHEMA, type StrikesResult } from './strike-result.js';
import { STRIKE_SYSTEMS } from './strike-systems.js';
import { named } from '../../src/input/values.js';
import { readJson } from '../result/read-result.js';

export const STRIKE_PEERS: readonly string[] = [...new Set(STRIKE_SYSTEMS.map(({ broker }) => broker.name))];

export interface StrikesOptions extends Pick<StrikeJob, 'folder' | 'faults' | 'seconds' | 'warmUpSeconds'> {
  readonly peers: readonly string[];
  readonly strikes: number;
  /** An earlier result, whose rows are kept for systems that do not run now. */
  readonly earlier: StrikesResult | undefined;
  readonly cleanup: Cleanup;
  /** Called after every measurement and every injected fault. */
  readonly save: (result: StrikesResult) => void;
}

/** `unshare` arguments that run a command in new namespaces. The shell stays as PID 1 to adopt orphans. */
function namespaces(): string[] {
  return [
    ...(process.getuid?.() === 0 ? [] : ['--user', '--map-root-user']),
    ...['--net', '--pid', '--kill-child', '--mount-proc'],
    ...['sh', '-c', '"$0" link set lo up && "$@"; exit', findProgram('ip') ?? 'ip'],
  ];
}

function whyNotInNamespaces(command: readonly string[]): string | undefined {
  const { status, stderr, error } = spawnSync('unshare', [...namespaces(), ...command], { encoding: 'utf8' });
  return status === 0 ? undefined : (error?.message ?? stderr.trim());
}

/** The faults that can be applied here. Adds the others to `skipped`. */
async function possibleFaults({ faults, folder, cleanup }: StrikesOptions, skipped: string[]): Promise<Fault[]> {
  const without = (all: readonly Fault[], some: readonly Fault[], why: string | undefined): Fault[] => {
    if (why === undefined || some.length === 0) return [...all];
    skipped.push(`${some.join(' and ')}: ${why}.`);
    return all.filter((fault) => !some.includes(fault));
  };
  const powerCuts = faults.filter((fault) => faultKind(fault).power);
  const noPower = powerCuts.length > 0 ? await whyNoPowerCut('ext4', folder, (undo) => cleanup.atEnd(undo)) : undefined;
  const noFirewall = whyNotInNamespaces([findProgram('nft') ?? 'nft', 'list', 'ruleset']);
  return without(
    without(faults, powerCuts, noPower && `${noPower}, and another system's power cut cannot be simulated`),
    faults.filter((fault) => faultKind(fault).cutOffMs !== undefined),
    noFirewall && `it needs nft, of the package nftables (${noFirewall})`,
  );
}

/** @throws VarveError INVALID_CONFIG if this machine has no namespaces */
export async function runStrikes(options: StrikesOptions): Promise<StrikesResult> {
  const { peers, earlier, folder, cleanup, save, seconds, warmUpSeconds } = options;
  const noNamespaces = whyNotInNamespaces(['true']);
  if (noNamespaces !== undefined) {
    const needs = 'util-linux, iproute2, and root or unprivileged user namespaces';
    throw new VarveError('INVALID_CONFIG', `--faults needs ${needs}: ${noNamespaces}`);
  }
  const result: StrikesResult = {
    schema: STRIKES_SCHEMA,
    environment: earlier?.environment ?? captureEnvironment(folder),
    rows: earlier?.rows.filter(({ peer }) => !peers.includes(peer)) ?? [],
    finished: earlier?.finished.filter((peer) => !peers.includes(peer)) ?? [],
    skipped: [],
    failures: earlier?.failures.filter(({ peer }) => !peers.includes(peer)) ?? [],
  };
  const possible = await possibleFaults(options, result.skipped);
  for (const line of result.skipped) say(`skipping ${line}`);
  for (const [system, { title, broker, nodes }] of STRIKE_SYSTEMS.entries()) {
    const peer = broker.name;
    if (!peers.includes(peer)) continue;
    const missing = missingPart(broker, false);
    if (missing !== undefined) {
      const line = `${peer}: ${missing.reason}. To test it, ${missing.install}.`;
      if (!result.skipped.includes(line)) result.skipped.push(line);
      continue;
    }
    const applicable = possible.filter((fault) => nodes > 1 || faultKind(fault).nodes === 'all');
    const faults = Array.from({ length: options.strikes }, () => applicable).flat();
    const [others, startedAt] = [result.rows, performance.now()];
    const order = (row: RowResult): number => STRIKE_PEERS.indexOf(row.peer);
    try {
      // Install first: the namespace has no network access.
      install(broker.driver(), say);
      await runJob(
        { system, folder, keep: cleanup.keepFolders, faults, seconds, warmUpSeconds },
        cleanup,
        (message) => {
          if ('failure' in message) result.failures.push({ peer, why: message.failure });
          else result.rows = [...others, ...message.rows].sort((a, b) => order(a) - order(b));
          save(result);
        },
      );
    } catch (error) {
      result.failures.push({ peer, why: (error as Error).message });
    }
    if (STRIKE_SYSTEMS[system + 1]?.broker.name !== peer) result.finished.push(peer);
    save(result);
    say(`${title}: done in ${duration((performance.now() - startedAt) / 1000)}`);
  }
  save(result);
  return result;
}

async function runJob(job: StrikeJob, cleanup: Cleanup, hear: (message: StrikeMessage) => void): Promise<void> {
  const program = [process.execPath, compiled('bench/peers/strike-process.js'), JSON.stringify(job)];
  const child = cleanup.spawn('unshare', [...namespaces(), ...program], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    detached: true,
  });
  child.on('message', hear);
  const [code, signal] = await once(child, 'close');
  if (code !== 0) throw new Error(`the process that injects its faults ended with ${signal ?? `code ${code}`}`);
}

/** @throws VarveError INVALID_CONFIG */
export function readStrikes(file: string): StrikesResult {
  const result = named('--resume', () => readJson<StrikesResult>(file));
  if (result?.schema === STRIKES_SCHEMA && [result.rows, result.finished, result.failures].every(Array.isArray))
    return result as StrikesResult;
  throw new VarveError('INVALID_CONFIG', `--resume: ${file} is not a result of "varve bench peers --faults"`);
}
