/**
 * Adds to a store's saved failure what a maintainer needs who has no Varve: the disk that the load began on, the requests, and a script
 * (reproducer-script.ts). The script has several ways to the failure. They are tried here, so that the report names one that fails.
 */
import { once } from 'node:events';
import { mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { Cleanup } from '../../harness/cleanup.js';
import { valueFor } from '../../harness/identified-value.js';
import { type KeyValuePromise, outcomesOf, PROBES } from '../../harness/target/key-value-check.js';
import { KEYS, REOPEN_AFTER, requestOf, roundsOf } from '../../harness/target/key-value.js';
import { shellWord } from '../../src/input/terminal-text.js';
import { quoted } from '../outcome/outcome.js';
import { writeImage } from '../trace/data-directory.js';
import { destinationOf, isBelow, type LimitedWrite, limitFor } from '../trace/size-limit.js';
import { DENIAL, expressionOf } from '../trace/strace.js';
import { crashCallOf } from './crash-call.js';
import { type Evidence, FIRST_CRASH } from './kept-image.js';
import { type Debt, graceOf, lineOf } from './ledger.js';
import { MODULE_SERVER, SCRIPT } from './reproducer-script.js';
import { CLEAN_EXIT, type StoreSubject } from './store-subject.js';
import { hasFailedCall, type Recording } from './subject.js';
import type { Trial } from './trials.js';

/** The script's arguments. */
type Way = readonly [mode: 'writes' | 'recovery' | 'last-disk', flag?: '--power-cut'];

const TESTS: Readonly<Record<Way[0], string>> = {
  writes: 'repeats the writes and the crash, and so tests any fix',
  recovery: 'starts on the disk of the first crash, and so tests only a fix to recovery',
  'last-disk': 'starts on the disk of the last crash, and so tests only a fix to how that disk is read',
};

/** The ways that may show a failure. One that begins earlier comes first, since it tests more kinds of fix. */
function waysTo({ after, isKill, state }: Trial): Way[] {
  if (after) return [['recovery'], ['recovery', '--power-cut'], ['writes', '--power-cut'], ['last-disk']];
  if (isKill || state.losses.length === 0) return [['writes'], ['recovery']];
  return [['writes', '--power-cut'], ['recovery']];
}

const promisesIn = (identities: readonly string[]): KeyValuePromise[] =>
  identities.map((one) => JSON.parse(lineOf(one)));

/** What the store owes on a disk. */
function historyOf({ sent, owed }: Debt, isKeyValue: boolean): object {
  const identities = owed.map(({ identity }) => identity);
  if (!isKeyValue) return { promises: identities.map((identity) => `${lineOf(identity)}\n`) };
  const [outcomes, due] = [outcomesOf(promisesIn(sent)), promisesIn(identities)];
  return {
    lastWrite: outcomes.length + 1,
    failed: outcomes.filter((number) => number < 0).map((number) => -number),
    owed: outcomesOf(due).filter((number) => number > 0),
    owedProbes: due.flatMap((one) => (typeof one === 'object' ? one[0] : [])),
  };
}

/** Whether the load's last write was refused too. On a busy machine, a short load can end before the limit is lifted. */
function hasStayedFull({ disks }: Recording, { call }: LimitedWrite): boolean {
  const { calls, root } = disks[0]!;
  const last = calls.findLast((one) => one.name === call && isBelow(destinationOf(one), root));
  return last !== undefined && /EFBIG/.test(last.resultText);
}

/** How the script repeats the fault of a load: by strace, or by a limit on the size of files. */
function faultOf({ recording, error, isKill }: Trial): object {
  const { injection } = recording.script;
  const hasError = hasFailedCall(recording) || injection?.limit !== undefined;
  if (injection?.limit && error) {
    // The seed is the first promise, so this count is the number of the write that was running.
    const write = error.recording.ledger.acknowledged.filter(([, one]) => one.acknowledgedMs < error.write.atMs).length;
    const { isShort, position = error.write.sizeBefore! } = injection.limit;
    const bytes = isShort ? limitFor(position) : position;
    return { hasError, wrapper: [], sizeLimit: { write, bytes, isLasting: hasStayedFull(recording, injection.limit) } };
  }
  // Holds before a power cut would only give the kernel time to write.
  if (injection === undefined || injection.limit || !(hasError || isKill)) return { hasError, wrapper: [] };
  const wrapper = [
    ...['strace', '-f', '-qq', '-o', '/dev/null', '-e', DENIAL, '-e', expressionOf(injection)],
    ...(injection.when === undefined ? [] : ['-E', 'UV_THREADPOOL_SIZE=1']),
    ...(injection.paths ?? []).flatMap((path) => ['-P', `{data}/${path}`]),
  ];
  return { hasError, wrapper };
}

function scenarioOf(path: string, store: StoreSubject, trial: Trial, { scene, earlier }: Evidence): object {
  const { plan, methods } = store;
  const first = trial.after ?? trial;
  const { ledger, load, disks } = first.recording;
  const isKeyValue = plan.store!.workload === undefined;
  const format = Array.isArray(plan.store!.workload) ? 'text' : 'json';
  const commands = (isKeyValue ? (['open'] as const) : (['workload', 'check'] as const)).map((role) => {
    const own = plan.store![role];
    return [role, Array.isArray(own) ? own : ['node', '{folder}/serve.mjs', basename(plan.file), role, format]];
  });
  const promises = ledger.acknowledged.filter(([, { acknowledgedMs }]) => acknowledgedMs <= first.state.cutMs).length;
  const hasRunOut = promises === ledger.entries.size;
  const diskOf = (folder: string, debt: Debt): object => ({
    path: folder,
    ...historyOf(debt, isKeyValue),
  });
  const graces = Object.entries(graceOf(plan)).map(([crash, ms]) => [crash, ms <= plan.patienceMs ? ms / 1000 : null]);
  return {
    directory: relative(realpathSync(path), realpathSync(dirname(resolve(plan.file)))),
    commands: Object.fromEntries(commands),
    setting: plan.setting,
    patienceSeconds: plan.patienceMs / 1000,
    graceSeconds: Object.fromEntries(graces),
    readsBootId: disks[0]!.readsBootId,
    disks: {
      writes: { path: 'start' },
      recovery: diskOf(trial.after ? join(FIRST_CRASH, 'node-1') : 'node-1', (earlier?.scene ?? scene).debt),
      'last-disk': diskOf('node-1', scene.debt),
    },
    // A key-value store's first promise is the seed. If the load ended early, the write that it ended in is sent too.
    lastWrite: isKeyValue && !(hasRunOut && first.recording.error) ? promises - 1 : promises,
    ...faultOf(first),
    crashCall: crashCallOf(disks[0]!, first.state.cutMs),
    ...(store.isSilent && { exitPromise: `${CLEAN_EXIT}\n` }),
    ...(isKeyValue && {
      keys: KEYS,
      isOrdered: plan.promises.ordered ?? true,
      isConcurrent: load!.isConcurrent,
      canClose: methods.close,
      ...(methods.close && { reopenBefore: REOPEN_AFTER + 1 }),
      probes: Object.fromEntries(PROBES.map(([key, identity]) => [key, `${valueFor(identity, plan.loadVersion)}`])),
    }),
  };
}

/** A line for each round, with the requests that are sent together. */
function requestsOf({ seed, methods, plan }: StoreSubject, { recording }: Trial): string {
  const rounds = roundsOf(seed, methods, recording.load!).map((round) =>
    round.map((write) => ({ id: write.number, ...requestOf(write, plan.loadVersion) })),
  );
  return rounds.map((round) => `${JSON.stringify(round)}\n`).join('');
}

/** @returns what the script says, if the store fails in it */
async function complaintOf(script: string, way: Way): Promise<string | undefined> {
  const cleanup = new Cleanup();
  try {
    const child = cleanup.spawn('python3', [script, ...(way as readonly string[])], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    const output = text(child.stdout!);
    const ended = once(child, 'exit');
    // The script ends its store, which SIGKILL would leave running.
    cleanup.onInterrupt = async () => void (child.kill('SIGTERM') && (await ended));
    return (await ended)[0] === 1 ? (await output).trim().split('\n').at(-1) : undefined;
  } finally {
    await cleanup.finish();
  }
}

/** @param path a folder that `keepImage` has filled @returns the lines of a report. A problem here does not change the verdict */
export async function keepReproducer(path: string, store: StoreSubject, evidence: Evidence): Promise<string[]> {
  const { trial } = evidence;
  if (trial === undefined) return [];
  const script = join(path, 'reproduce.py');
  const command = (way: readonly unknown[]): string => ['python3', shellWord(script), ...way].join(' ');
  try {
    const scenario = scenarioOf(path, store, trial, evidence);
    const saveWith = (way: Way): void =>
      writeFileSync(join(path, 'scenario.json'), `${JSON.stringify({ default: way, ...scenario }, undefined, 2)}\n`);
    mkdirSync(join(path, 'start'), { recursive: true });
    writeImage(join(path, 'start'), store.prepared);
    writeFileSync(script, SCRIPT, { mode: 0o755 });
    const { open, workload, check } = store.plan.store!;
    if (workload === undefined) writeFileSync(join(path, 'requests.jsonl'), requestsOf(store, trial.after ?? trial));
    if (!(workload === undefined ? [open] : [workload, check]).every(Array.isArray))
      writeFileSync(join(path, 'serve.mjs'), MODULE_SERVER);
    const ways = waysTo(trial);
    const isPossible = ([, flag]: Way): boolean => flag === undefined || process.getuid!() === 0;
    for (const [i, way] of ways.entries()) {
      saveWith(way);
      const complaint = isPossible(way) ? await complaintOf(script, way) : undefined;
      if (complaint === undefined) continue;
      const untried = ways.slice(0, i).findLast((one) => !isPossible(one));
      return [
        `script   ${command([])}`,
        `         needs no Varve${way[1] ? ', but root' : ''}. It ${TESTS[way[0]]}`,
        ...quoted(complaint),
        ...(untried ? [`         to test a fix to the write path, try as root: ${command(untried)}`] : []),
      ];
    }
    saveWith(ways[0]!);
    return [`script   ${command([])}`, '         needs no Varve, but did not show this failure when it was tried'];
  } catch (error) {
    return [`script   cannot be saved and tried in ${path}: ${(error as Error).message}`];
  }
}
