/**
 * The interface that a broker implements: a state machine whose commands are the records of a log, so that every replica comes to
 * the same state. Coordinators, registries and queues are such machines. docs/reference/machines.md is the manual.
 *
 * The contract. State changes in `apply`, `wake`, `sessionEnded` and the restoring methods alone, and depends on nothing but what
 * these are given: no clock, no randomness, no files, no settings that differ between nodes. Side effects go through
 * `entry.effect`.
 *
 * `entry.time` follows the cluster's clock, but never goes back, so it can be ahead of that clock (leader-clock.ts).
 */
import type { MachineClock } from '../conventions/log-time.js';

/** A session of `MachineHandle.session`, as the machine sees it. */
export interface SessionInfo {
  /** The session's id, unique in this machine's log; a later session has a higher one. */
  readonly id: number;
  /** The node that opened the session. */
  readonly node: number;
}

/** The entry of the log that is being applied. */
export interface Entry {
  /** The entry's offset, which grows from entry to entry, with gaps. */
  readonly offset: number;
  /** The entry's time in milliseconds since 1970, stamped by the leader. It is the same on every replica, and never goes back. */
  readonly time: number;
  /** The version of the machine's rules that is in effect: see `StateMachine.version`. */
  readonly version: number;
  /** The bytes that were submitted beside the command. Keep the offset instead of the bytes: see `RunningMachine.readBodies`. */
  readonly body?: Buffer | undefined;
  /** The session through which the command was submitted. */
  readonly session?: SessionInfo | undefined;
  /**
   * Runs `action` on the leader only, after the current call has returned; the entry is committed by then. It does not
   * run when the entry is replayed after a restart. `lead` must redo the effects that a crashed leader missed.
   */
  effect(action: () => void): void;
}

/**
 * The members of a state machine other than its snapshot methods. Commands and snapshots must be plain data: null,
 * undefined, booleans, numbers, bigints, strings, dates, buffers, typed arrays, and arrays and plain objects of these.
 * So must an answer that goes through a `MachineHandle`; an answer to `RunningMachine.submit` may be anything.
 */
export interface MachineRules<Command = unknown, Answer = unknown> {
  /**
   * The latest version of the machine's rules that this code implements; it must implement the earlier ones too.
   * `Entry.version` is the one in effect: 1, until `RunningMachine.upgrade` raises it. Default 1.
   */
  readonly version?: number;
  /**
   * The latest version that all nodes of a cluster at this feature level implement. The leader raises the version to it before it appends
   * a command, so nobody calls `upgrade`. Only the built-in machines have it, since only their code follows the feature level. @internal
   */
  versionAt?(featureLevel: number): number;
  /**
   * If true, `Entry.body` and the results of `RunningMachine.readBodies` are views of the log instead of copies. Writing to a view kills
   * the process. Default false.
   */
  readonly zeroCopy?: boolean;
  /** Applies a command. To refuse it, return a refusal as the answer: throwing stops the machine on every replica. */
  apply(command: Command, entry: Entry): Answer;
  /**
   * When `wake` is to be called next, in milliseconds since 1970; undefined for never. It comes from the state, so it survives
   * restarts and failovers.
   */
  wakeAt?(): number | undefined;
  /** Called when `wakeAt` is reached, before any later command. `wakeAt` must then return a later time than before. */
  wake?(entry: Entry): void;
  /**
   * Called when this replica becomes the leader and has the whole state. Repeat the effects of unfinished work, but do
   * not change the state.
   */
  lead?(entry: Entry): void;
  /** Called when this replica stops leading, or the machine stops here, once per `lead`. Undo what `lead` and effects set up. */
  follow?(): void;
  /** Called when a session was closed, or its node is gone. None of its commands is applied afterwards. */
  sessionEnded?(session: SessionInfo, entry: Entry): void;
  /** Called at the place in the log where a recovery has given up commands. It may change the state. @internal */
  onAcceptedLoss?(): void;
  /** Called once, before any entry is applied, with the clock for the machine's reads. @internal */
  onMachineClock?(clock: MachineClock): void;
  /**
   * Answers `ask` on the leader. Must not change the state. It may return a promise, but other commands are applied meanwhile, so read
   * the state before the first `await`.
   */
  answer?(question: never): unknown;
  /**
   * The first offset whose command must stay in the log for `RunningMachine.read`, computed from the state; undefined if none. For
   * machines that keep the offset of a large command instead of its content.
   */
  releaseTo?(): number | undefined;
  /**
   * An estimate of the state's memory, which `node.memory` counts under the machine's kind. Called ten times a second, also during
   * a restore, so it should read a counter. It may differ between replicas.
   */
  memoryBytes?(): number;
}

/** A machine whose state is small enough to be encoded at once. */
export interface StateMachine<Command = unknown, Answer = unknown, Snapshot = unknown>
  extends MachineRules<Command, Answer> {
  /** Returns the whole state. It is encoded before anything else is applied, so it need not be a copy. */
  snapshot(): Snapshot;
  /** Replaces the whole state. */
  restore(snapshot: Snapshot): void;
}

/** A machine with a large state, which is encoded and restored over many turns of the event loop. */
export interface PartedStateMachine<Command = unknown, Answer = unknown, Part = unknown>
  extends MachineRules<Command, Answer> {
  /**
   * The whole state, in parts of up to a few thousand entries. Nothing is applied until the iteration has ended, and each part is
   * encoded before the next one is asked for, so none need be a copy.
   */
  snapshotParts(): Iterable<Part>;
  /** Replaces the whole state. If iterating `parts` throws, let the error propagate: this method will be called again. */
  restoreParts(parts: AsyncIterable<Part>): Promise<void>;
  /** Restores a single-value snapshot, for a log that still holds one from when this machine implemented `snapshot`. */
  restore?(snapshot: never): void;
}

/** A machine with either kind of snapshot. */
export type AnyStateMachine = StateMachine | PartedStateMachine;

/** A machine's command type. */
export type CommandOf<Machine extends MachineRules> = Parameters<Machine['apply']>[0];
/** A machine's answer type. */
export type AnswerOf<Machine extends MachineRules> = ReturnType<Machine['apply']>;
