/**
 * Every place where a run on a target could give way: a fallback, a retry, a shortened load, a skipped step or a warning. The code names
 * its row, and the row alone decides what becomes of the verdict (target/verdict.ts). A run that has seen a failure never only omits it.
 */
import type { TargetStage } from './outcome.js';

type Row = {
  /** What has happened. For a `named` row, the verdict's line has these words. */
  readonly what: string;
  /** Whether the target has failed in some way by then. A test plants a loss at each such place. */
  readonly followsFailure?: true;
} & (
  | {
      /**
       * `finding`: the run does not give way, but fails.
       * `incomplete`: the run is inconclusive.
       * `untraceable`: the stage is skipped, and the run is inconclusive unless real power cuts replace it (target/coverage.ts).
       * `skipped`: the stage has nothing to strike. The run is inconclusive if it has tried nothing else.
       * `omitted`: something was not tried. The report lists it, and the run may pass.
       */
      readonly effect: 'finding' | 'incomplete' | 'untraceable' | 'skipped' | 'omitted';
    }
  | {
      /** The run may pass, and its verdict says what happened and why that hides no loss. */
      readonly effect: 'named';
      readonly why: string;
    }
);

export const CONCESSIONS = {
  // The load of a key-value store.
  'fails-without-fault': {
    effect: 'finding',
    followsFailure: true,
    what: 'a write is lost, is wrong or hangs without any fault, or concurrent writes end the process',
  },
  'fails-in-long-load': {
    effect: 'finding',
    followsFailure: true,
    what: 'the same in the longer load that looks for a compaction',
  },
  'exits-early': {
    effect: 'finding',
    followsFailure: true,
    what: 'the store ends its process with code 0 before the check is over',
  },
  'serial-load': {
    effect: 'named',
    followsFailure: true,
    what: 'it made one write at a time',
    why: 'the store refuses concurrent writes with an error, and kept each one that it acknowledged',
  },
  'serial-load-after-finding': {
    effect: 'named',
    what: 'it made one write at a time',
    why: 'the failure of concurrent writes is listed as a finding',
  },
  'no-sound-load': { effect: 'incomplete', what: 'the run goes on after a finding, but no load works without a fault' },
  'short-load': {
    effect: 'named',
    followsFailure: true,
    what: 'it kept to the short load',
    why: 'the store refuses a longer one with an error, and kept each write that it acknowledged',
  },
  'refused-size': {
    effect: 'omitted',
    followsFailure: true,
    what: 'the store refuses a large value or exits on it, and has kept each write that it acknowledged',
  },
  'no-compaction': {
    effect: 'omitted',
    what: 'a compaction may come only after the longest load, or the trace of that load is unusable',
  },
  'endless-workload': { effect: 'omitted', what: 'a workload is killed after many promises' },

  // Traces.
  'clock-was-set': {
    effect: 'named',
    followsFailure: true,
    what: "it repeated a trace during which the machine's clock was set",
    why: 'the target had not failed in that trace',
  },
  'blind-check': { effect: 'incomplete', what: 'the first recording shows that no check could notice a loss' },
  'lenient-check': {
    effect: 'incomplete',
    what: 'the check accepts emptied files, or the old state after a promise of durability',
  },
  'denied-calls': { effect: 'omitted', what: 'the program is denied io_uring and Linux AIO' },
  'no-images': { effect: 'untraceable', what: 'the trace does not explain the data directory, or hits no write' },
  'broken-trace': { effect: 'incomplete', what: 'a later trace is unusable, and a promise depends on it' },
  'spare-trace': { effect: 'omitted', what: 'one of several traces is unusable, and the target did not fail in it' },
  'mapped-files': { effect: 'omitted', what: 'the content of a mapped file is unknown at some cuts' },
  'damaged-read': {
    effect: 'finding',
    followsFailure: true,
    what: 'a consumer gets a damaged record while a broker is traced',
  },
  'unexplained-failure': {
    effect: 'incomplete',
    followsFailure: true,
    what: 'the target fails while it is traced, though no call was made to fail, and a restart shows no loss',
  },
  'fails-under-stacks': {
    effect: 'incomplete',
    followsFailure: true,
    what: 'a store fails in the runs that look for unreached functions, and a restart shows no loss',
  },
  'broken-failover': {
    effect: 'incomplete',
    followsFailure: true,
    what: 'a node exits or stalls in a traced failover, and a restart shows no loss',
  },

  // Injected errors and holds.
  'nothing-to-strike': { effect: 'skipped', what: 'the program makes no such call, or there is no intact image' },
  'missed-call': { effect: 'incomplete', what: 'no attempt hit a sync under load, or a call site of a command' },
  'errors-at-syncs': { effect: 'omitted', what: 'no attempt hit a write, so the syncs report the full disk' },
  'stops-at-slow-sync': {
    effect: 'named',
    followsFailure: true,
    what: 'the target gave up at a slow fsync',
    why: 'it had all that it owed after a restart',
  },
  'error-at-start': {
    effect: 'omitted',
    what: 'an error strikes while the store is being created, and its run is discarded',
  },
  'hangs-after-error': {
    effect: 'named',
    followsFailure: true,
    what: 'the target hung after an injected error, and was killed',
    why: 'a call that hangs acknowledges nothing',
  },

  // Crash states.
  budget: { effect: 'omitted', what: '--states, --strikes or a fixed limit leaves out states, sites or majorities' },
  unreached: { effect: 'omitted', what: 'the load does not reach a function, a call site or a situation' },
  'untested-bound': { effect: 'incomplete', what: 'the time that the setting may lose cannot be waited out' },
  'unrepeated-crash': {
    effect: 'incomplete',
    followsFailure: true,
    what: 'a start on an image fails, and a second start on the same image works',
  },
  'taken-port': {
    effect: 'named',
    followsFailure: true,
    what: 'it repeated a start whose port was taken',
    why: 'the second start on the same image had all that it owed',
  },
  'other-symptom': {
    effect: 'finding',
    followsFailure: true,
    what: 'a smaller state fails in another way while a warning or an accepted finding is reduced',
  },
  'posix-only': {
    effect: 'named',
    followsFailure: true,
    what: 'it only warns of a state that POSIX permits',
    why: 'ext4 cannot leave that state; --file-system posix fails the run for it',
  },
  'first-start': {
    effect: 'named',
    followsFailure: true,
    what: 'it only warns of a power cut during the first start',
    why: 'nothing had been acknowledged by then',
  },
  'lost-marker': {
    effect: 'finding',
    followsFailure: true,
    what: 'a restarted broker acknowledges a record and never serves it, though it serves the next',
  },

  // Clusters.
  'no-majority': {
    effect: 'named',
    followsFailure: true,
    what: 'a majority did not work without the other nodes',
    why: 'the others were then started, and every node was read',
  },
  'majority-exits': {
    effect: 'incomplete',
    followsFailure: true,
    what: 'a node exits while a majority runs alone under strace',
  },
  'damaged-node': {
    effect: 'named',
    followsFailure: true,
    what: 'a node with damaged files refused to work or served wrong records',
    why: 'the intact nodes served all that was owed',
  },
  'damage-stops-others': {
    effect: 'incomplete',
    followsFailure: true,
    what: 'the intact nodes exit or stall beside a damaged one, so their records cannot be read',
  },
  'slow-stop': {
    effect: 'named',
    followsFailure: true,
    what: 'it killed a node that was slow to stop',
    why: 'the records were then checked as after any kill',
  },
  'weaker-failover': {
    effect: 'omitted',
    what: 'a schedule guesses its leader, writes fewer records, or ends a wait at its limit',
  },

  // Faults under load.
  'missed-fault': { effect: 'incomplete', what: 'a fault cannot be shown to have reached the broker' },
  'returned-records': { effect: 'incomplete', what: 'acknowledged records were missing after a fault, and came back' },
  'weaker-fault': { effect: 'omitted', what: 'a fault struck, but the setting or the client leaves a part untested' },
  'unproven-files': {
    effect: 'named',
    what: 'it could not show that all records are in node.data',
    why: 'files on the struck disk changed under load, and all records were read afterwards',
  },
  'skipped-audit': {
    effect: 'omitted',
    what: 'a long log is read only after the last fault, if the setting lets no fault excuse a loss',
  },

  // The plan.
  'not-chosen': { effect: 'omitted', what: 'the options leave a fault out, or the tool has none of that kind' },
  'not-available': { effect: 'incomplete', what: 'this machine allows neither a fault nor its substitute' },
} as const satisfies Record<string, Row>;

export type Concession = keyof typeof CONCESSIONS;
type Findings = { [Name in Concession]: (typeof CONCESSIONS)[Name]['effect'] extends 'finding' ? Name : never };
/** The rows that are not findings. Those are reported through `Findings`, with their evidence. */
export type Yielding = Exclude<Concession, Findings[Concession]>;

type Reasons<Fault> = readonly { readonly fault: Fault; readonly reason: string }[];

/** These fields of a `TargetReport`. */
export interface Conceded<Fault> {
  readonly skipped: Reasons<Fault>;
  readonly inconclusive: Reasons<Fault>;
  readonly notTried: readonly string[];
  readonly warnings: readonly string[];
  readonly concessions: readonly { readonly what: string; readonly why: string }[];
}

/** What one part of a run has given way on. */
export class Concessions<Fault extends string = TargetStage> {
  /** The fault that is being injected. */
  fault: Fault;
  readonly #noted = new Map<string, { name: Yielding; fault: Fault; detail: string | undefined }>();

  constructor(fault: Fault) {
    this.fault = fault;
  }

  /** @param detail what the report says. For a `named` row it is a warning, and may be left out */
  note(name: Yielding, detail?: string, fault: Fault = this.fault): undefined {
    this.#noted.set([name, fault, detail].join(), { name, fault, detail });
  }

  get untraceable(): Reasons<Fault> {
    return this.#reasons('untraceable');
  }

  get report(): Conceded<Fault> {
    const noted = [...this.#noted.values()];
    const warnings = noted.flatMap(({ name, detail }) => (CONCESSIONS[name].effect === 'named' && detail) || []);
    return {
      skipped: [...this.#reasons('skipped'), ...this.untraceable],
      inconclusive: this.#reasons('incomplete'),
      notTried: this.#reasons('omitted').map(({ reason }) => reason),
      warnings: [...new Set(warnings)],
      concessions: [...new Set(noted.map(({ name }) => name))].flatMap((name) => {
        const row: Row = CONCESSIONS[name];
        return row.effect === 'named' ? { what: row.what, why: row.why } : [];
      }),
    };
  }

  #reasons(effect: Row['effect']): Reasons<Fault> {
    return [...this.#noted.values()]
      .filter(({ name }) => CONCESSIONS[name].effect === effect)
      .map(({ name, fault, detail = CONCESSIONS[name].what }) => ({ fault, reason: detail }));
  }
}
