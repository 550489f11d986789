/**
 * The process that runs one function of a store's module. It reads its `StoreTask` from standard input. Each promise goes to
 * descriptor 3 as a line of JSON, and a check that finds the wrong data says so on descriptor 4. The key-value check notes its
 * steps on descriptor 5 in advance, since a store that aborts or hangs leaves no time for it.
 */
import { readFileSync, writeSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { framesOf, markCalls } from './call-marks.js';
import { type HostNote, NOTE_PREFIX } from './host-notes.js';
import { checkKeys, type KeyValuePromise, WrongContent } from './key-value-check.js';
import { type KeyValueLoad, WritesFailed, writeKeys } from './key-value.js';
import { openPiped, ProgramFailed } from './piped-store.js';
import type {
  KeyValueCommandTarget,
  KeyValueStore,
  KeyValueTarget,
  StoreContext,
  WorkloadTarget,
} from './store-target.js';

const MESSAGE_LINES_MAX = 10;

export type StoreRole = 'prepare' | 'workload' | 'check';

export interface StoreTask extends StoreContext {
  readonly file: string;
  readonly role: StoreRole;
  readonly seed: number;
  /** How long the process lives on after the workload, for a store that flushes in the background. */
  readonly idleMs: number;
  readonly load: KeyValueLoad;
  /** Absent in the input of a script that release 0.7.0 or earlier has saved. */
  readonly loadVersion?: number;
  readonly isTraced: boolean;
  /** All promises so far, and those of them that had taken effect at the crash. */
  readonly made: readonly unknown[];
  readonly owed: readonly unknown[];
}

type StoreModule = Partial<WorkloadTarget & (KeyValueTarget | KeyValueCommandTarget)>;

// A host that is started in advance gets its module as an argument, and loads that while it has no task yet.
if (process.argv[2] !== undefined) await import(process.argv.pop()!);

const {
  file,
  role,
  data,
  setting,
  seed,
  idleMs,
  load,
  loadVersion: version = 1,
  isTraced,
  made,
  owed,
}: StoreTask = JSON.parse(readFileSync(0, 'utf8'));
const target: StoreModule = (await import(pathToFileURL(file).href)).default;
const promise = (value: unknown): void => void writeSync(3, `${JSON.stringify(value) ?? null}\n`);
const note = (what: HostNote): void => void writeSync(5, `${NOTE_PREFIX}${what}\n`);
if (isTraced) markCalls();

async function open(): Promise<KeyValueStore> {
  const store = await openAny();
  for (const method of ['del', 'batch', 'close'] as const) if (store[method]) note(method);
  return store;
}

async function openAny(): Promise<KeyValueStore> {
  if (typeof target.open !== 'function') return openPiped([...target.open!, data, setting], isTraced);
  const store = await target.open({ data, setting });
  if (typeof store?.get === 'function' && typeof store.put === 'function') return store;
  throw new TypeError('open() must return an object with the functions get and put');
}

async function run(): Promise<void> {
  const own = target[role];
  if (typeof own === 'function') {
    const result = await own({ data, setting, promise: role === 'workload' ? promise : () => {}, promised: owed });
    if (role === 'check' && result === false) throw new Error('check() returned false');
    await delay(idleMs);
  } else if (role === 'workload') {
    process.once('beforeExit', () => note('stuck'));
    await writeKeys(open, { ...load, seed, version }, promise, () => delay(idleMs));
  } else {
    const isOrdered = target.settings?.[setting]?.ordered ?? true;
    await checkKeys(
      open,
      {
        made: made as KeyValuePromise[],
        owed: owed as KeyValuePromise[],
        isOrdered,
        version,
        largeBytes: load.largeBytes,
      },
      promise,
      (step) => writeSync(5, `${step}\n`),
    );
  }
}

try {
  await run();
  note('finished');
  process.exit(0);
} catch (thrown) {
  const errors: unknown[] = thrown instanceof WritesFailed ? thrown.errors : [];
  const failure = errors.find((one) => one instanceof ProgramFailed);
  if (errors.length > 0 && failure === undefined) note('refused');
  const error = errors.length > 0 ? (failure ?? errors[0]) : thrown;
  const { stack, cause }: Partial<Error> = error instanceof Error ? error : {};
  const message = `${error}${cause ? `: ${cause}` : ''}`.trim().split('\n').slice(0, MESSAGE_LINES_MAX).join('\n');
  const text = [message, ...framesOf(stack)].join('\n    at ');
  if (error instanceof WrongContent) writeSync(4, error.message);
  else if (role === 'check' && target.check) writeSync(4, `the check fails: ${text}`);
  else writeSync(2, `${text}\n`);
  process.exit(1);
}
