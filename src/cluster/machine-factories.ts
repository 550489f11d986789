/** `NodeOptions.machines`: how a node creates the state machines of topics that have a `machine` setting. */
import { VarveError } from '../errors/errors.js';
import { type MachineOptions, resolveMachineOptions } from '../machine/running-machine.js';
import type { AnyStateMachine } from '../machine/state-machine.js';
import { checkCallback, checkInteger, checkOptionNames } from '../errors/arguments.js';
import { checkMachineKind } from './partition-settings.js';

/** The partition that a state machine is created for. */
export interface MachineContext {
  /** The name of the machine's topic. */
  readonly topic: string;
  /** The id of the machine's topic. */
  readonly topicId: string;
  /** The index of the machine's partition in the topic. */
  readonly partition: number;
}

/** Returns a new machine in its initial state. First called in the event-loop turn after `Node.start` has resolved. */
export type MachineFactory = (context: MachineContext) => AnyStateMachine;

/** A state machine factory with its settings. */
export interface MachineKind extends MachineOptions {
  /** Creates the machine of one replica. */
  readonly create: MachineFactory;
  /**
   * The leader ends a session whose process it has not been connected to for this long. A lower value releases what a dead
   * node held sooner, but also ends sessions during a short network fault. Default 10,000.
   */
  readonly sessionTimeoutMs?: number;
  /**
   * Whether a command may enlarge the state. During the memory alarm, handles and sessions refuse such a command with OVERLOADED. The
   * machine needs `memoryBytes` to raise the alarm. Default: all commands are refused, but only once a node's heap is nearly full.
   */
  readonly grows?: (command: never) => boolean;
}

/** A machine kind with its defaults filled in. */
export type ResolvedMachineKind = Required<Omit<MachineKind, 'grows'>> & Pick<MachineKind, 'grows'>;

const DEFAULT_SESSION_TIMEOUT_MS = 10_000;

/** @throws VarveError INVALID_ARGUMENT */
export function resolveMachineKinds(
  given: Readonly<Record<string, MachineFactory | MachineKind>>,
): Readonly<Record<string, ResolvedMachineKind>> {
  if (typeof given !== 'object') throw invalid(`expected factories by kind, such as { counter: () => new Counter() }`);
  return Object.fromEntries(Object.entries(given).map(([name, kind]) => [name, resolveKind(name, kind)]));
}

function resolveKind(name: string, given: MachineFactory | MachineKind): ResolvedMachineKind {
  checkMachineKind(name);
  const kind: MachineKind = typeof given === 'function' ? { create: given } : given;
  if (typeof kind?.create !== 'function') throw invalid(`"${name}" must be a function that returns a new machine`);
  checkOptionNames(kind, ['create', 'snapshotBytes', 'sessionTimeoutMs', 'grows']);
  const { create, grows, sessionTimeoutMs = DEFAULT_SESSION_TIMEOUT_MS, ...options } = kind;
  checkInteger('sessionTimeoutMs', sessionTimeoutMs, 1);
  if (grows !== undefined) checkCallback('grows', grows);
  return { create, ...(grows && { grows }), sessionTimeoutMs, ...resolveMachineOptions(options) };
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', message);
}
