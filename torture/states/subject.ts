/** The program under test, a broker or a store, on plain directories. It either runs under strace, or is restarted on an image and checked. */
import type { StoreRoles } from '../../harness/target/checks.js';
import type { TargetPromises } from '../../harness/target/target.js';
import type { Played } from '../failover/player.js';
import type { Round } from '../failover/schedule.js';
import type { Image } from '../trace/data-directory.js';
import { RunError } from '../outcome/outcome.js';
import type { Injection } from '../trace/strace.js';
import type { Operation, TracedDisk } from '../trace/traced-disk.js';
import type { Debt, Ledger } from './ledger.js';
import type { Symptom } from './verdict.js';

/** After an injected error, a program that acknowledges nothing for this long has stopped serving, which it may. */
export const REFUSAL_MS = 5000;
const CLOCK_STEP_MS_MAX = 10;
/** How often a script is traced while the machine's clock keeps being set. */
const TRACES_MAX = 3;

export interface SubjectPlan {
  readonly file: string;
  readonly setting: string;
  readonly nodes: number;
  readonly promises: TargetPromises;
  readonly patienceMs: number;
  readonly outageMs?: number | undefined;
  /** Undefined for a broker. */
  readonly store: StoreRoles | undefined;
  readonly states: number;
  readonly fileSystem: 'ext4' | 'posix' | undefined;
}

/** The data of each node, and what the broker owes when it starts on it. */
export interface Scene {
  readonly images: readonly Image[];
  readonly debt: Debt;
  /** Whether the program must see a new boot id. */
  readonly hasRebooted?: boolean | undefined;
  /** The nodes that start, and accept a record, before the others do. In a recording, the others stay down. */
  readonly majority?: readonly number[] | undefined;
  /** The node of `majority` that is made to campaign first. */
  readonly favorite?: number | undefined;
  /** A node whose image is damaged, and which may refuse to work. */
  readonly damaged?: number;
}

export interface Script {
  /** Default: the prepared data directories. */
  readonly scene?: Scene;
  /** The disks that the trace continues, if a kill has left the scene. */
  readonly disks?: readonly TracedDisk[];
  readonly injection?: Injection | undefined;
  /** Each node's own holds, in place of `injection`. */
  readonly holds?: readonly (Injection | undefined)[];
  /** The rounds of a failover, which are played in place of the ordinary load. */
  readonly schedule?: readonly Round[];
  /** How many records a broker is sent. With an injection into only some calls, they count from its first hit. */
  readonly records: number;
  /** The most sends with which a load waits for that hit. */
  readonly sendsMax?: number;
  readonly recordBytesMin?: number;
  /** How long the program is left alone after the load. */
  readonly idleMs?: number;
  /** Kills a store after this many promises. The recording then has only what the store left. */
  readonly killAfter?: number;
}

export interface Recording {
  readonly script: Script;
  readonly disks: readonly TracedDisk[];
  readonly ledger: Ledger;
  /** When every node had acknowledged a record; Infinity if one never did. */
  readonly readyMs: number;
  readonly endMs: number;
  /** Why the load ended early. */
  readonly error: RunError | undefined;
  readonly whyIncomplete: string | undefined;
  /** How many calls were held or failed. */
  readonly hits: number;
  readonly isStore?: boolean;
  /** What the schedule of a failover has done. */
  readonly played?: Played;
  readonly warnings?: readonly string[];
}

export interface Subject {
  readonly plan: SubjectPlan;
  readonly folder: string;
  /** The four ports of each node. */
  readonly ports: number[][];
  /** Traces a start, a load, and an idle time. @throws RunError of the kind `tool` */
  record(script: Script): Promise<Recording>;
  /** Starts the program on the images. @returns what is wrong with it, if anything */
  check(scene: Scene): Promise<Symptom | undefined>;
  /** Why, judging by the first recording, `check` could not notice a loss; undefined if it could. */
  whyBlind(first: Recording): Promise<string | undefined>;
  /** Fits the load to what a first recording shows, and notes what it cannot reach. @returns whether to record again */
  adapt?(first: Recording, notes: { readonly notTried: string[]; readonly warnings: string[] }): Promise<boolean>;
  /** Tries to find the stacks that these operations lack. */
  addStacks?(recording: Recording, operations: readonly Operation[]): Promise<void>;
  /** The functions of the program that write or sync, and that neither the first recording nor a recovery reaches. */
  unreachedFunctions?(first: Recording): Promise<string[]>;
  /** Saves a script beside a kept image, which runs the check on it and nothing else. @returns the command */
  keepCheck?(path: string, scene: Scene): string;
}

/** Discards a recording during which the clock was set, since its times give no order. @throws RunError of the kind `tool` */
export async function recordInOrder(subject: Subject, script: Script): Promise<Recording> {
  for (let traces = 0; traces < TRACES_MAX; traces++) {
    const originMs = clockOriginMs();
    const recording = await subject.record(script);
    if (Math.abs(clockOriginMs() - originMs) <= CLOCK_STEP_MS_MAX) return recording;
  }
  throw new RunError('tool', `the machine's clock was set during ${TRACES_MAX} traces in a row; stop what sets it`);
}

/** Changes only when the clock is set. A sample during which this process was preempted is too low. */
function clockOriginMs(): number {
  return Math.max(...[1, 2, 3].map(() => Date.now() - performance.now()));
}
