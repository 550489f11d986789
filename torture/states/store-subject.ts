/** A store under test: its workload runs under strace, and its check on an image. The ledger has an entry for each promise. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type HostNote, NOTE_PREFIX } from '../../harness/target/host-notes.js';
import { type KeyValueLoad, SHORTEST_LOAD } from '../../harness/target/key-value.js';
import type { Cleanup } from '../../harness/cleanup.js';
import { compiled } from '../../harness/package-root.js';
import { signalProcess } from '../../harness/process-family.js';
import { findProgram } from '../../harness/programs.js';
import type { StoreRole, StoreTask } from '../../harness/target/store-host.js';
import { VarveError } from '../../src/errors/errors.js';
import { shellWord } from '../../src/input/terminal-text.js';
import { quoted, RunError } from '../outcome/outcome.js';
import { digestOf, type Image, readImage, whyNoImage, writeImage } from '../trace/data-directory.js';
import { rebootCommand } from '../trace/reboot.js';
import { addMarkedStacks, addNativeStacks, addPythonStacks } from '../trace/native-stacks.js';
import { pythonVariables } from '../trace/python-stacks.js';
import { sizeSignalOption } from '../trace/size-limit.js';
import { SYNC_CALLS, stacksCommand } from '../trace/strace.js';
import { parseCalls, pathOf, type SystemCall, TICK_MS } from '../trace/system-calls.js';
import type { Operation } from '../trace/traced-disk.js';
import { Tracer } from '../trace/tracer.js';
import { unreached, writingFunctionsOf } from '../trace/writing-functions.js';
import { type Launch, type Launched, Launcher, POLL_MS } from './launcher.js';
import { type Debt, graceOf, Ledger, lineOf, NO_DEBT } from './ledger.js';
import { PromisePipe } from './promise-pipe.js';
import { shapeOf } from './sites.js';
import { REFUSAL_MS, type Recording, type Scene, type Script, type Subject, type SubjectPlan } from './subject.js';
import type { Symptom } from './verdict.js';

/** A workload is killed after this many promises. */
export const PROMISES_MAX = 1000;
/** The promise of a command that prints nothing, and has exited with 0. */
export const CLEAN_EXIT = 'exit 0';
/** Slows a workload down, so that a kill comes soon after the chosen promise. */
const PROMISE_HOLD_MS = 10;

interface Job extends Pick<Script, 'idleMs' | 'killAfter'> {
  readonly scene?: Scene;
  readonly tracer?: Tracer;
  /** The words before the command line. Default: the tracer's. */
  readonly wrapper?: readonly string[];
  readonly hasErrors?: boolean;
  /** Is added to NODE_OPTIONS. */
  readonly nodeOption?: string | undefined;
}

/** Where a user's own command runs, which gets no arguments, and whose output means nothing. */
export interface PlainPlace {
  /** The data directory, and the path at which the command sees it. */
  readonly root: string;
  readonly seenAs: string;
  readonly cwd: string;
  /** The words before each command line. */
  readonly prefix: readonly string[];
}

export class StoreSubject implements Subject {
  readonly plan: SubjectPlan;
  readonly folder: string;
  readonly ports = [[0, 0, 0, 0]];
  /** The data directory that each workload begins with. */
  prepared: Image = new Map();
  /** The writes of the next key-value workload. */
  load: KeyValueLoad = SHORTEST_LOAD;
  /** The optional methods that a key-value store has turned out to have. */
  readonly methods = { del: false, batch: false, close: false };
  readonly seed: number;
  /** Whether the workload is a command whose only promise is its clean exit. Undefined until the first recording. */
  isSilent: boolean | undefined;
  readonly #plain: PlainPlace | undefined;
  /** Whether the latest recording has failed, and was denied io_uring or Linux AIO. */
  #hasFailedDenied = false;
  /** The launcher of the latest process, and that of the spare. */
  #launcher: Launcher;
  #spareLauncher: Launcher;
  /** The host of the next check. Starting Node.js and loading the module take half of a check's time, so it does that in advance. */
  #spare: (Launched & Pick<Launch, 'hasRebooted'>) | undefined;
  readonly #root: string;
  readonly #cwd: string;
  readonly #said: PromisePipe;
  /** The digests of the scenes on which the check has passed. */
  readonly #passed = new Set<string>();

  constructor(plan: SubjectPlan, folder: string, cleanup: Cleanup, seed: number, plain?: PlainPlace) {
    this.plan = plan;
    this.folder = realpathSync(folder);
    this.seed = seed;
    this.#plain = plain;
    if (plain) this.isSilent = true;
    this.#root = plain?.root ?? join(this.folder, 'data');
    this.#cwd = plain?.cwd ?? realpathSync(dirname(resolve(plan.file)));
    this.#said = new PromisePipe(join(this.folder, 'said'));
    cleanup.atEnd(() => this.#said.close());
    if (!plain) mkdirSync(this.#root, 0o700);
    this.#launcher = new Launcher(join(this.folder, 'process-1'), this.#cwd, this.#said.path, cleanup);
    this.#spareLauncher = new Launcher(join(this.folder, 'process-2'), this.#cwd, this.#said.path, cleanup);
  }

  /** @throws VarveError INVALID_CONFIG */
  async prepare(): Promise<this> {
    if (this.plan.store!.prepare === undefined) return this;
    const problem = (await this.#run('prepare', {}))?.message ?? whyNoImage(this.#root);
    if (problem !== undefined) throw this.mistake(problem);
    this.prepared = readImage(this.#root);
    return this;
  }

  /** Traces the workload, or on a given scene the check, which is the store's recovery. */
  async record(
    script: Script,
    nodeOption = script.injection?.limit && sizeSignalOption(this.folder),
  ): Promise<Recording> {
    const load = { ...this.load, writes: Math.min(this.load.writes, script.writesMax ?? Infinity) };
    const { scene = { images: [this.prepared], debt: NO_DEBT, load }, killAfter } = script;
    const slowed = { calls: ['write', 'writev'], holdMs: PROMISE_HOLD_MS, paths: [this.#said.path] };
    const injection = killAfter === undefined ? script.injection : slowed;
    const place = { node: 1, file: join(this.folder, 'trace'), root: this.#root, seenAs: this.#seenAs, cwd: this.#cwd };
    const paths = injection?.paths?.map((path) => resolve(this.#seenAs, path));
    const tracer = new Tracer(
      place,
      injection && { ...injection, paths, hasOneThread: script.injection?.when !== undefined },
    );
    const [role, idleMs] = script.scene ? (['check', 0] as const) : (['workload', script.idleMs ?? 0] as const);
    const beganMs = Date.now();
    const hasErrors = injection !== undefined && injection.holdMs === undefined;
    const symptom = await this.#run(role, { ...script, scene, tracer, idleMs, hasErrors, nodeOption });
    const exitMs = Date.now() + 1;
    for (const method of ['del', 'batch', 'close'] as const) this.methods[method] ||= this.#hasNoted(method);
    const disk = await tracer.finish(script.disks?.[0] ?? scene.images[0]!);
    const ledger = new Ledger(graceOf(this.plan), scene.debt);
    this.#enter(ledger, disk.calls, beganMs, exitMs);
    this.#hasFailedDenied = symptom !== undefined && disk.wasDenied;
    // The last reading of the mapped files comes after the exit.
    const readMs = Date.now() + 1;
    if (role === 'workload') {
      this.isSilent ??= Array.isArray(this.plan.store!.workload) && ledger.entries.size === 0;
      if (this.isSilent && symptom === undefined && ledger.entries.size === 0)
        ledger.add(`0 ${CLEAN_EXIT}`, beganMs).acknowledgedMs = readMs + TICK_MS;
    }
    // Without `prepare`, the workload creates the store before its first promise. The key-value workload's first line is only its seed.
    const first = ledger.acknowledged[this.plan.store!.workload === undefined ? 1 : 0];
    const isPrepared = this.plan.store!.prepare !== undefined || this.#plain !== undefined;
    const createdMs = isPrepared ? undefined : first?.[1].acknowledgedMs;
    // Nothing syncs after a clean exit, so there is no need to wait until the last promise takes effect.
    const isClean = symptom === undefined && ledger.entries.size < (killAfter ?? PROMISES_MAX);
    return {
      script,
      disks: [disk],
      ledger,
      readyMs: role === 'check' ? exitMs : (createdMs ?? beganMs),
      endMs: isClean ? readMs + 1 + idleMs : this.isSilent ? readMs + 1 : exitMs,
      error: symptom && new RunError(symptom.kind, symptom.message),
      isRefused: this.#hasNoted('refused'),
      load: scene.load ?? this.load,
      whyIncomplete: disk.whyIncomplete,
      hits: tracer.hits,
      limitedMs: tracer.limitedMs,
      isStore: true,
      isPrepared,
    };
  }

  /**
   * Many states leave the same image, such as a cut before a write and the loss of that write. Starting the check takes most of a
   * run's time, so an image that has passed is checked again only against other promises.
   */
  async check(scene: Scene): Promise<Symptom | undefined> {
    const [image] = scene.images;
    if (image === undefined) return this.#run('check', { scene });
    const { input } = this.#commandOf('check', { scene });
    const digest = createHash('sha256')
      .update([digestOf(image), scene.hasRebooted, input].join())
      .digest('base64');
    if (this.#passed.has(digest)) return undefined;
    const symptom = await this.#run('check', { scene });
    if (symptom === undefined) this.#passed.add(digest);
    return symptom;
  }

  /** Tries the check where its answer is known, right after the first recording. @throws VarveError INVALID_CONFIG */
  async whyBlind({ ledger, error, endMs, whyIncomplete, disks }: Recording): Promise<string | undefined> {
    if (error) throw this.mistake(`without any fault, ${error.message}`);
    const debt = ledger.debtAt(endMs, 'kill');
    const occasions = ['without any crash', 'when it runs a second time, as it will after a crash during recovery'];
    // A failure of the key-value check is the store's, and faultless-load.ts has looked for one.
    for (const when of this.plan.store!.workload === undefined ? [] : occasions) {
      const symptom = await this.check({ images: [], debt });
      if (symptom) throw this.mistake(`${when}, ${symptom.message}`);
    }
    if (whyIncomplete !== undefined) return undefined;
    const times = ledger.acknowledged.map(([, { acknowledgedMs }]) => acknowledgedMs);
    if (times.length === 0) return 'the workload promised nothing';
    if (times.length > 1 && new Set(times).size === 1)
      return 'the workload printed all promises at once: flush each line';
    // The check of a workload that has changed its files may accept the old state (lenient-check.ts).
    if (this.plan.store!.workload !== undefined && disks[0]!.changes.length > 0) return undefined;
    if (await this.check({ images: [this.prepared], debt: ledger.debtAt(Number.MAX_VALUE, 'kill') })) return undefined;
    return 'the check passes even without anything that the workload wrote: it must compare the data directory with the promises';
  }

  /** Whether the latest recording has failed only because it was denied io_uring or Linux AIO. */
  async needsDeniedCalls(): Promise<boolean> {
    if (!this.#hasFailedDenied) return false;
    const wrapper = ['strace', '-f', '-qq', '-o', '/dev/null', '-e', 'trace=none', '--'];
    return (await this.#run('workload', { scene: { images: [this.prepared], debt: NO_DEBT }, wrapper })) === undefined;
  }

  get #seenAs(): string {
    return this.#plain?.seenAs ?? this.#root;
  }

  /**
   * Puts an image in the data directory, unless the program has made its path lead elsewhere, where the reset would delete other files.
   * @returns whether it did
   */
  reset(image: Image): boolean {
    const isSamePlace = existsSync(this.#root) && realpathSync(this.#root) === this.#root;
    if (isSamePlace) writeImage(this.#root, image);
    return isSamePlace;
  }

  /** The data directory as it is now; none if it is too large for an image. */
  get imagesLeft(): Image[] {
    return whyNoImage(this.#root) === undefined ? [readImage(this.#root)] : [];
  }

  async addStacks({ script, disks }: Recording, operations: readonly Operation[]): Promise<void> {
    const calls = operations.flatMap(({ call }) => (call?.stack.length === 0 ? call : []));
    if (calls.length === 0) return;
    const { operations: all, temporaries, calls: first } = disks[0]!;
    const lasting = new Set(
      all.filter(({ path }) => !temporaries.has(path)).map(({ path }) => shapeOf(basename(path))),
    );
    // The temporary files of the second run have new names.
    const isTemporary = (path: string): boolean =>
      temporaries.size > 0 &&
      (!isAbsolute(path) || path.startsWith(`${this.#seenAs}/`)) &&
      !lasting.has(shapeOf(basename(path)));
    const nameOf = (path: string): string => (isTemporary(path) ? 'tmp' : shapeOf(path));
    if (this.#plain) {
      // The command may be a Node.js program. It gets the marks only now, so that no verdict rests on a changed program.
      const preload = `--import=${pathToFileURL(compiled('harness/target/marks-preload.js'))}`;
      const marked = await this.record({ records: 0 }, preload);
      addMarkedStacks(calls, first, marked.disks[0]!.calls, nameOf);
      if (calls.some(({ stack }) => stack.length > 0)) return;
    }
    const names = calls.map(({ name }) => name);
    // Python leaves thousands of marks while it loads its modules. Their native stacks would take minutes, so they get a run without.
    const marks = await this.#traceStacks(
      script.scene,
      [...names, 'access', 'faccessat'],
      pythonVariables(this.folder),
    );
    const native = addPythonStacks(calls, first, marks.calls, nameOf);
    if (native.length > 0) addNativeStacks(native, first, (await this.#traceStacks(script.scene, names)).calls, nameOf);
  }

  async unreachedFunctions(killed: Scene): Promise<{ names: string[]; symptom?: Symptom }> {
    const { open, workload = open } = this.plan.store!;
    const [program] = Array.isArray(workload) ? workload : [];
    const path = program?.includes('/') ? resolve(this.#cwd, program) : program && findProgram(program);
    if (!path || !existsSync(path)) return { names: [] };
    const binary = realpathSync(path);
    const functions = await writingFunctionsOf(binary);
    if (functions.length === 0) return { names: [] };
    const names = [...SYNC_CALLS, 'write', 'writev', 'pwrite64', 'pwritev', 'pwritev2'];
    const runs = [await this.#traceStacks(undefined, names), await this.#traceStacks(killed, names)];
    // A strace that was built without -k starts no program, and records no call.
    if (runs.some(({ calls }) => calls.length === 0)) return { names: [] };
    const symptom = runs.find((one) => one.symptom)?.symptom;
    if (symptom) return { names: [], symptom };
    const calls = runs.flatMap((one) => one.calls);
    return { names: await unreached(binary, functions, calls) };
  }

  /** Runs the workload, or on a given scene the check, and records these calls with their stacks. */
  async #traceStacks(
    scene: Scene | undefined,
    names: readonly string[],
    variables?: readonly string[],
  ): Promise<{ calls: SystemCall[]; symptom: Symptom | undefined }> {
    const file = join(this.folder, 'stacks');
    // It stays empty if strace was built without -k.
    writeFileSync(file, '');
    const symptom = await this.#run(scene ? 'check' : 'workload', {
      scene: scene ?? { images: [this.prepared], debt: NO_DEBT },
      wrapper: stacksCommand(file, names, variables),
    });
    return { calls: await parseCalls(readFileSync(file)), symptom };
  }

  keepCheck(path: string, scene: Scene): string {
    const { words, input } = this.#commandOf('check', { scene });
    const reboot = scene.hasRebooted ? rebootCommand(resolve(path)) : [];
    const quote = (some: readonly string[]): string => some.map(shellWord).join(' ');
    writeFileSync(join(path, 'input'), input);
    writeFileSync(
      join(path, 'check.sh'),
      `# Runs the check on a copy of this image. Any arguments go before its command, such as: gdbserver localhost:1234
set -e
image=$(cd "$(dirname "$0")" && pwd)
folder=${shellWord(this.folder)}
mkdir -m 700 "$folder"
trap 'rm -rf "$folder"' EXIT
trap 'exit 130' INT TERM
cp -a "$image/node-1" ${shellWord(this.#root)}
cd ${shellWord(this.#cwd)}
${`${quote(reboot)} "$@"`.trim()} ${quote(words)} <"$image/input" 3>/dev/null 4>&2 5>/dev/null
`,
    );
    return `sh ${shellWord(join(path, 'check.sh'))}`;
  }

  /** Dates each promise by the call that wrote the end of its line. */
  #enter(ledger: Ledger, calls: readonly SystemCall[], beganMs: number, exitMs: number): void {
    const writes = calls.filter(
      ({ name, args, result }) => /^write/.test(name) && result > 0 && pathOf(args[0]) === this.#said.path,
    );
    let [unwritten, atMs] = [0, beganMs];
    for (const line of this.#said.lines) {
      const entry = ledger.add(`${ledger.entries.size} ${line}`, atMs);
      for (unwritten += Buffer.byteLength(line) + 1; unwritten > 0; ) {
        const { result = Infinity, beginMs = exitMs } = writes.shift() ?? {};
        [unwritten, atMs] = [unwritten - result, Math.max(atMs, beginMs)];
      }
      entry.acknowledgedMs = atMs;
    }
  }

  /** Runs a role to its end. @returns what went wrong, if anything */
  async #run(role: StoreRole, job: Job): Promise<Symptom | undefined> {
    const { scene, tracer, hasErrors, idleMs = 0, killAfter = PROMISES_MAX } = job;
    if (scene?.images[0] && !this.reset(scene.images[0]))
      throw this.mistake(
        `it has removed ${this.#seenAs}, or put a link in its path, but may only change what is inside`,
      );
    const { child, exit } = await this.#start(role, job);
    tracer?.follow(() => child.pid);
    let sinceMs = performance.now();
    let end: 'enough' | 'hangs' | undefined;
    const timer = setInterval(() => {
      if (this.#said.read()) {
        sinceMs = performance.now();
        if (role === 'workload' && this.#said.lines.length >= killAfter) end ??= 'enough';
      }
      // A silent command shows no progress until it exits.
      const mayRefuse = hasErrors && tracer!.hits > 0 && !this.isSilent;
      const limitMs = idleMs + (mayRefuse ? REFUSAL_MS : this.plan.patienceMs);
      if (performance.now() - sinceMs > limitMs || tracer?.isTooLarge) end ??= 'hangs';
      if (end) signalProcess(-child.pid!, 'SIGKILL');
    }, POLL_MS);
    const [code, signal] = await exit.finally(() => {
      clearInterval(timer);
      tracer?.stop();
    });
    await this.#launcher.endFamily();
    while (this.#said.read());
    // A function of the module may end its own process. A key-value store that does so has cut the workload or the check short.
    const hasFinished = code === 0 && (this.plan.store![role] !== undefined || this.#hasNoted('finished'));
    // strace exits with an error of its own if a process ends while one of its calls is held.
    const isTracersExit = tracer !== undefined && code === 1 && this.#hasNoted('finished');
    if (hasFinished || isTracersExit || end === 'enough') return undefined;
    if (this.#hasNoted('stuck'))
      return {
        kind: 'liveness',
        message: 'a call of the store never finishes, and its process has nothing left to do',
      };
    return this.#symptomOf(role, end === 'hangs' ? undefined : (signal ?? `code ${code}`));
  }

  #hasNoted(note: HostNote): boolean {
    return this.#launcher.linesOf('steps').includes(NOTE_PREFIX + note);
  }

  /** @param exit how the process ended; undefined if it hung */
  #symptomOf(role: StoreRole, exit: string | undefined): Symptom {
    const log = this.#launcher.logTail;
    const told = (headline: string): string => [headline, ...(log === '' ? [] : quoted(log))].join('\n');
    const name = role === 'prepare' ? role : `the ${this.#plain && role === 'workload' ? 'command' : role}`;
    const step = this.#launcher.linesOf('steps').findLast((line) => !line.startsWith(NOTE_PREFIX));
    if (exit === undefined) {
      return {
        kind: 'liveness',
        message: told(
          `${step ? `the store ${step}: it` : name} made no progress for ${this.plan.patienceMs / 1000} s (--patience)`,
        ),
      };
    }
    if (role !== 'check') return { kind: 'crash', message: told(`${name} fails (${exit})`) };
    const [headline, ...more] = this.#launcher.linesOf('complaint');
    if (headline) return { kind: 'correctness', message: [headline, ...more.flatMap(quoted)].join('\n'), isLoss: true };
    if (Array.isArray(this.plan.store!.check))
      return { kind: 'correctness', message: told(`the check fails (${exit})`), isLoss: true };
    return { kind: 'crash', message: told(`the store ${step || 'does not work after its restart'} (${exit})`) };
  }

  /** The command line of a role, and its standard input. */
  #commandOf(role: StoreRole, { scene, tracer, idleMs = 0 }: Job): { words: string[]; input: string } {
    const { file, setting, store } = this.plan;
    const debt: Debt = scene?.debt ?? NO_DEBT;
    const owed = debt.owed.map(({ identity }) => lineOf(identity));
    const own = store![role];
    const added = this.#plain ? [] : [this.#root, setting];
    if (Array.isArray(own)) return { words: [...own, ...added], input: [...owed, ''].join('\n') };
    // A workload that is a command promises text, and one that is a function promises JSON.
    const valueIn = (line: string): unknown => (Array.isArray(store!.workload) ? line : JSON.parse(line));
    const task: StoreTask = {
      file: resolve(file),
      role,
      data: this.#root,
      setting,
      seed: this.seed,
      idleMs,
      load: scene?.load ?? this.load,
      loadVersion: this.plan.loadVersion,
      isTraced: tracer !== undefined,
      made: debt.sent.map(lineOf).map(valueIn),
      owed: owed.map(valueIn),
    };
    return { words: [process.execPath, compiled('harness/target/store-host.js')], input: JSON.stringify(task) };
  }

  async #start(role: StoreRole, job: Job): Promise<Launched> {
    const { scene, tracer, wrapper = tracer?.command ?? [], nodeOption } = job;
    const { words, input } = this.#commandOf(role, job);
    const isHost = !Array.isArray(this.plan.store![role]);
    const launch: Launch = {
      prefix: [
        // Python's caches of bytecode are not the command's data.
        this.#plain ? 'PYTHONDONTWRITEBYTECODE=1' : 'PYTHONUNBUFFERED=1',
        ...(nodeOption ? [`NODE_OPTIONS=${process.env['NODE_OPTIONS'] ?? ''} ${nodeOption}`] : []),
        ...(this.#plain?.prefix ?? []),
      ],
      words: [...wrapper, ...words],
      hasRebooted: scene?.hasRebooted === true,
      input,
      promises: isHost ? 'host' : role === 'workload' && !this.#plain ? 'stdout' : 'none',
    };
    this.#said.clear();
    const isOrdinaryCheck = role === 'check' && isHost && wrapper.length === 0 && !nodeOption;
    return isOrdinaryCheck ? this.#startCheck(launch) : this.#launcher.start(launch);
  }

  /** Gives the check to the spare if that fits, and starts the next spare. */
  async #startCheck(launch: Launch): Promise<Launched> {
    const { hasRebooted, words } = launch;
    const spare = this.#spare;
    const fits = spare?.hasRebooted === hasRebooted;
    if (fits) {
      [this.#launcher, this.#spareLauncher] = [this.#spareLauncher, this.#launcher];
      spare.child.stdin!.end(launch.input);
    } else if (spare) {
      signalProcess(-spare.child.pid!, 'SIGKILL');
      await spare.exit;
      await this.#spareLauncher.endFamily();
    }
    const started = fits ? spare : this.#launcher.start(launch);
    const inAdvance = { ...launch, words: [...words, pathToFileURL(this.plan.file).href], input: undefined };
    this.#spare = { ...this.#spareLauncher.start(inAdvance), hasRebooted };
    return started;
  }

  mistake(message: string): VarveError {
    return new VarveError('INVALID_CONFIG', `target ${this.plan.file}: ${message}`);
  }
}
