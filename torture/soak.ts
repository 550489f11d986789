/**
 * `npm run soak`: one seed after the other on every level that works here, in pieces of bounded time.
 *
 * What was done lies in out/soak/record.json; of a run that failed, everything lies beside it. With --docs it is also written into
 * docs/soak.json and, for people, into docs/TESTING.md: committed, these let any other clone go on from there.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { availableParallelism, constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Option } from 'commander';
import { compiled, packageRoot } from '../bench/package-root.js';
import { script } from '../bench/script.js';
import type { VarveError } from '../src/errors.js';
import { cutsByPackets, examine, possibleOf, whyNoDisks } from './doctor.js';
import { about, EXIT_CODES, versionLine } from './exit.js';
import { seedOf, someOf, timeOf } from './flags.js';
import type { ImagesResult } from './images-command.js';
import { memoryFlags } from './memory-flags.js';
import { Players } from './players.js';
import { FILE_SYSTEMS, type FileSystem } from './power/powered-disk.js';
import type { Level } from './processes/arena.js';
import { playCampaign } from './processes/campaign.js';
import { type NemesisName, nemesesOf } from './processes/nemeses.js';
import { ATTACK_DEFAULTS, type PlanOptions } from './processes/plan.js';
import { attackFailureText } from './processes/report.js';
import { failureText } from './report.js';
import { playSeeds } from './seeds.js';
import type { FailureKind } from './sim/outcome.js';
import { resolveSimulation } from './simulate.js';
import {
  laterOf,
  nextLevel,
  nextSeed,
  SOAK_LEVELS,
  type SoakEntry,
  type SoakLevel,
  type SoakRecord,
  soakSummary,
  withEntry,
  withSummary,
} from './soak-record.js';

/** Of one piece: enough for the cores to be busy until its end. */
const SIM_SEEDS = 100;
const MESSAGE_MAX = 300;
/** Of one seed. Much of its time is spent on the start of a cluster and on its end, whatever happens between them. */
const STRIKES = 30;
/** A store alone is soon back. */
const STORE_STRIKES = 50;
/** It may run beside everything else, and behind it. */
const PATIENCE_MS = 15 * 60_000;
/** Played at the same time. Real clusters wait for most of theirs: what only computes takes what of the cores is left. */
const LANES: readonly (readonly SoakLevel[])[] = [['kill', 'net', 'power', 'store', 'disk'], ['sim'], ['images']];
const BEHIND = constants.priority.PRIORITY_LOW;
const NOTHING: SoakRecord = { version: 1, entries: [] };

const root = packageRoot();
const folder = join(root, 'out', 'soak');
const file = join(folder, 'record.json');
const committed = join(root, 'docs', 'soak.json');
const page = join(root, 'docs', 'TESTING.md');

type AttackedLevel = Exclude<SoakLevel, 'sim' | 'images'>;

interface Flags {
  readonly budget: number;
  readonly resume: boolean;
  readonly docs: boolean;
  readonly levels: readonly SoakLevel[];
  readonly first: number;
}

const command = script('soak', 'attack real and simulated clusters for a long time, one seed after the other')
  .addOption(
    new Option('--budget <time>', 'how long: 90s, 10m, 8h; the seed under way comes to its end')
      .argParser(timeOf)
      .default(timeOf('1h'), '1h'),
  )
  .option('--resume', 'go on where the last piece stopped, here or in docs/soak.json', false)
  .option('--docs', 'write what was done into docs/soak.json and docs/TESTING.md', false)
  .option('--levels <list>', `some of ${SOAK_LEVELS.join()}`, someOf(SOAK_LEVELS), [...SOAK_LEVELS])
  .option('--first <seed>', 'none before this one', seedOf, 1)
  .addHelpText(
    'after',
    `
  $ npm run soak -- --budget 1h                    begins anew
  $ npm run soak -- --budget 1h --resume --docs    goes on, and writes down what was done
  $ npm run soak -- --budget 0s --resume --docs    plays nothing, and writes it down

Exit code: 0 every promise was kept; 2 a flag is wrong; 10, 11, 12 as of varve torture.`,
  )
  .action(main);

async function main(flags: Flags): Promise<void> {
  if (!flags.resume && recordIn(file).entries.length > 0)
    command.error(`a soak was begun here: go on with --resume, or remove ${file} to begin anew`);
  mkdirSync(folder, { recursive: true });
  save(file, flags.resume ? laterOf(recordIn(committed), recordIn(file)) : NOTHING);
  const soak = new Soak(flags);
  const levels = await levelsHere(flags.levels);
  const lanes = LANES.map((lane) => lane.filter((level) => levels.includes(level))).filter(({ length }) => length > 0);
  await Promise.all(lanes.map((lane) => soak.play(lane)));
  const record = recordIn(file);
  const summary = soakSummary(record);
  console.log(summary);
  if (!flags.docs) return;
  save(committed, record);
  writeFileSync(page, withSummary(readFileSync(page, 'utf8'), summary));
}

class Soak {
  readonly #first: number;
  readonly #endMs: number;
  #isFailed = false;

  constructor({ first, budget }: Flags) {
    this.#first = first;
    this.#endMs = performance.now() + budget;
  }

  /** Piece after piece, until the time is up or anything has failed. */
  async play(levels: readonly SoakLevel[]): Promise<void> {
    while (performance.now() < this.#endMs && !this.#isFailed) {
      const record = recordIn(file);
      const level = nextLevel(record, levels);
      const { failure, ...entry } = await play(level, Math.max(this.#first, nextSeed(record, level)));
      const failed = failure && { failure: shortened(failure.message), failedSeed: failure.seed };
      // Read anew: a soak of other levels may run beside this one. Should two save at one moment, a piece is played again.
      save(file, withEntry(recordIn(file), { ...entry, ...failed }));
      console.log(
        `${entry.ended}  ${level} ${entry.first}..${entry.last}: ${failure === undefined ? 'every promise was kept' : 'FAILED'}`,
      );
      if (failure === undefined) continue;
      console.log(`\n${failure.text}\n`);
      process.exitCode = EXIT_CODES[failure.kind];
      this.#isFailed = true;
    }
  }
}

function recordIn(path: string): SoakRecord {
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : NOTHING;
}

/** It may be stopped at any moment: what is there is whole. */
function save(path: string, record: SoakRecord): void {
  const written = `${path}.${process.pid}`;
  writeFileSync(written, `${JSON.stringify(record, undefined, 2)}\n`);
  renameSync(written, path);
}

interface Failure {
  readonly seed: number;
  readonly kind: FailureKind;
  readonly message: string;
  readonly text: string;
}

async function play(
  level: SoakLevel,
  first: number,
): Promise<Omit<SoakEntry, 'failure'> & { readonly failure?: Failure }> {
  const began = new Date();
  const played = await PLAYS[level](first).catch((error: Error) =>
    brokenOff(first, `${level}, seed ${first}: ${error.stack}`),
  );
  const ended = new Date();
  const times = { began: began.toISOString(), ended: ended.toISOString(), spentMs: ended.getTime() - began.getTime() };
  return { level, first, commit: shortCommit(), ...times, ...played };
}

type Played = Pick<SoakEntry, 'last' | 'acknowledged' | 'happened'> & { readonly failure?: Failure };

/** By an error of the tool itself, perhaps: that is written down, too, and the other levels come to the end of their seeds. */
function brokenOff(seed: number, message: string): Played {
  return { last: seed, acknowledged: 0, happened: {}, failure: { seed, kind: 'crash', message, text: message } };
}

/** Kept from piece to piece: one that has played for a while needs half the time for a seed. */
const players = new Players(availableParallelism(), BEHIND);

async function simulate(first: number): Promise<Played> {
  const { seeds, faults, acknowledged, failures } = await playSeeds(players, {
    ...{ first, last: first + SIM_SEEDS - 1, options: resolveSimulation(first, {}) },
    ...{ budgetMs: Number.POSITIVE_INFINITY, jobs: availableParallelism(), failures: 1 },
    signal: new AbortController().signal,
    onPlayed: () => {},
  });
  const [failed] = failures;
  const failure = failed && { ...failed, text: failureText(await players.recorded(failed, folder), versionLine()) };
  return { last: first + seeds - 1, acknowledged, happened: { faults }, ...(failure && { failure }) };
}

/** In a process of its own: here are the clients of the real clusters. */
async function cutStore(seed: number): Promise<Played> {
  const program = [process.execPath, ...memoryFlags(), compiled('src/cli/main.js')];
  const args = ['torture', 'images', '--seed', `${seed}`, '--json'];
  const child = spawn('nice', ['-n', `${BEHIND}`, ...program, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(child, 'close') as Promise<[code: number | null, signal: string | null]>;
  const said = await text(child.stdout);
  const [code, signal] = await ended;
  if (code !== 0 && code !== EXIT_CODES.correctness) {
    const message = `varve torture images --seed ${seed} has ended (${signal ?? `exit code ${code}`})`;
    return brokenOff(seed, message);
  }
  const result = JSON.parse(said) as ImagesResult;
  const [failed] = result.failures;
  const failure =
    failed === undefined ? undefined : { seed, kind: 'correctness' as const, message: failed, text: failed };
  return { last: seed, acknowledged: 0, happened: { 'crash images': result.images }, ...(failure && { failure }) };
}

/** What this machine has, beside what every level needs. */
const here: { fileSystems: readonly FileSystem[]; packetFaults: readonly NemesisName[] } = {
  fileSystems: [],
  packetFaults: [],
};

/** What a level is named for, and nothing else. */
const HARDEST: Readonly<Record<'kill' | 'power' | 'store', Partial<PlanOptions>>> = {
  // Half of them meet all nodes: only then is nobody left to give back what an acknowledgement came too early for.
  kill: { nemeses: ['kill', 'kill-all', 'kill-all', 'kill-all', 'kill-leader', 'kill-opening'] },
  power: { nodes: 3, nemeses: ['power-all', 'power-after-kill', 'power-opening'] },
  store: { nemeses: ['power-all', 'power-opening'] },
};
/** One of so many seeds brings every kind of fault; the others the hardest, to few logs, which are soon open again. */
const ALL_KINDS_EVERY = 4;

/** Seeds take turns: each file system, each way to cut a link, all kinds of faults or the hardest. */
function shapeOf(level: AttackedLevel, seed: number): Partial<PlanOptions> & { readonly level: Level } {
  if (level === 'disk') return { level };
  if (level === 'net') {
    const byPackets = here.packetFaults.length > 0 && seed % 2 === 0;
    return { level, ...(byPackets && { dropsPackets: true, nemeses: here.packetFaults }) };
  }
  const faults = seed % ALL_KINDS_EVERY === 0 ? {} : { ...HARDEST[level], partitions: 1 };
  if (level === 'kill') return { level, ...faults };
  const alone = level === 'store' && { nodes: 1, strikes: STORE_STRIKES };
  return { level: 'power', fileSystem: here.fileSystems[seed % here.fileSystems.length]!, ...alone, ...faults };
}

async function attack(level: AttackedLevel, seed: number): Promise<Played> {
  const { acknowledged, happened, failed } = await playCampaign({
    ...{ first: seed, last: seed, repeat: 1, budgetMs: Number.POSITIVE_INFINITY, out: folder, keep: false },
    options: { ...ATTACK_DEFAULTS, strikes: STRIKES, ...shapeOf(level, seed), patienceMs: PATIENCE_MS },
    onProgress: () => {},
  });
  const text = failed && attackFailureText(failed, versionLine());
  const failure = failed && { seed, ...failed.failure, text: text! };
  return { last: seed, acknowledged, happened, ...(failure && { failure }) };
}

const PLAYS: Readonly<Record<SoakLevel, (first: number) => Promise<Played>>> = {
  kill: (seed) => attack('kill', seed),
  net: (seed) => attack('net', seed),
  power: (seed) => attack('power', seed),
  store: (seed) => attack('store', seed),
  disk: (seed) => attack('disk', seed),
  sim: simulate,
  images: cutStore,
};

/** Those whose faults can all be made: a seed must mean the same on every machine. */
async function levelsHere(levels: readonly SoakLevel[]): Promise<SoakLevel[]> {
  const findings = await examine();
  if (findings.packets === undefined) here.packetFaults = cutsByPackets(findings);
  const reasons = await Promise.all(FILE_SYSTEMS.map((fileSystem) => whyNoDisks(fileSystem)));
  here.fileSystems = FILE_SYSTEMS.filter((_, i) => reasons[i] === undefined);
  return levels.filter((level) => {
    if (level === 'sim' || level === 'images') return true;
    try {
      const attacked = level === 'store' ? 'power' : level;
      possibleOf(attacked, findings, nemesesOf(attacked));
      return true;
    } catch (error) {
      console.log(`${level} is left out: ${(error as VarveError).message}`);
      return false;
    }
  });
}

/** Seven digits, and a + when files differ from it. */
function shortCommit(): string {
  const { gitCommit, version } = about();
  return gitCommit === undefined ? version : gitCommit.slice(0, 7) + (gitCommit.endsWith('+') ? '+' : '');
}

/** Without what names places on this machine: the lines of a stack, and the folder of the run. */
function shortened(text: string): string {
  const lines = text.split('\n').filter((line) => !/^\s+at /.test(line));
  return lines.join(' ').replaceAll(`${tmpdir()}/`, '').replaceAll(/\s+/g, ' ').slice(0, MESSAGE_MAX);
}

await command.parseAsync();
players.close();
process.exit();
