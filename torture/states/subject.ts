/** The program under test, a broker or a store, on plain directories. It either runs under strace, or is restarted on an image and checked. */
import type { StoreRoles } from '../../harness/target/checks.js';
import type { KeyValueLoad } from '../../harness/target/key-value.js';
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
  /** `LOAD_VERSION`, or that of a saved image. */
  readonly loadVersion: number;
}

/** The data of each node, and what the broker owes when it starts on it. */
export interface Scene {
  readonly images: readonly Image[];
  readonly debt: Debt;
  /** The writes of a key-value store that the debt refers to. */
  readonly load?: KeyValueLoad | undefined;
  /** Whether the program must see a new boot id. */
  readonly hasRebooted?: boolean | undefined;
  /** The nodes that start, and accept a record, before the others do. In a recording, the others stay down. */
  readonly majority?: readonly number[] | undefined;
  /** The node of `majority` that is made to campaign first. */
  readonly favorite?: number | undefined;
  /** A node whose image is damaged, and which may refuse to work. */
  readonly damaged?: number;
  /** The recording and the moment that the images come from. A saved image has none. */
  readonly origin?: { readonly recording: Recording; readonly cutMs: number };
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
  /** Ends a key-value load after this many writes, if it has more. */
  readonly writesMax?: number;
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
  /** Whether that error is only that a key-value store answered some writes with one. */
  readonly isRefused?: boolean;
  readonly load?: KeyValueLoad;
  readonly whyIncomplete: string | undefined;
  /** How many calls were held or failed. */
  readonly hits: number;
  /** @see Tracer.limitedMs */
  readonly limitedMs?: number | undefined;
  readonly isStore?: boolean;
  /** Whether a store existed before the recording, so that a failure before its first promise counts. */
  readonly isPrepared?: boolean;
  /** What the schedule of a failover has done. */
  readonly played?: Played;
  /** A message for each node that was killed because it did not stop. */
  readonly slowStops?: readonly string[];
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
  /** Tries to find the stacks that these operations lack. */
  addStacks?(recording: Recording, operations: readonly Operation[]): Promise<void>;
  /** The functions of the program that write or sync, and that neither the workload nor a recovery from `killed` reaches. */
  unreachedFunctions?(killed: Scene): Promise<{ names: string[]; symptom?: Symptom | undefined }>;
  /** Saves a script beside a kept image, which runs the check on it and nothing else. @returns the command */
  keepCheck?(path: string, scene: Scene): string;
  /** For a subject that `--image` cannot start, the report's line about a kept data directory. */
  imageLine?(path: string): string;
  /** Whether its images are copies of a user's own files, which others must not read. */
  readonly hasUserFiles?: boolean;
}

/** Whether strace has made a call fail, after which the program may stop. */
export function hasFailedCall({ script: { injection }, hits }: Recording): boolean {
  return injection !== undefined && injection.holdMs === undefined && hits > 0;
}

export const isMapped = ({ disks }: Recording): boolean => disks.some(({ mapped }) => mapped.size > 0);

/**
 * Repeats a recording during which the clock was set, since its times give no order. One in which the target has failed by itself is kept,
 * but gives no images.
 * @throws RunError of the kind `tool`
 */
export async function recordInOrder(subject: Subject, script: Script, onRepeat: () => void): Promise<Recording> {
  for (let traces = 0; traces < TRACES_MAX; traces++) {
    const originMs = clockOriginMs();
    const recording = await subject.record(script);
    if (Math.abs(clockOriginMs() - originMs) <= CLOCK_STEP_MS_MAX) return recording;
    if ((recording.error && !hasFailedCall(recording)) || recording.ledger.damaged !== undefined)
      return { ...recording, whyIncomplete: "the machine's clock was set" };
    onRepeat();
  }
  throw new RunError('tool', `the machine's clock was set during ${TRACES_MAX} traces in a row; stop what sets it`);
}

/** Changes only when the clock is set. A sample during which this process was preempted is too low. */
function clockOriginMs(): number {
  return Math.max(...[1, 2, 3].map(() => Date.now() - performance.now()));
}
