/** The memory and the meters that the listeners of one node share. */
import { FrameMemory, type Node, VarveError } from '../main.js';
import { Budget } from './budget.js';
import { Meters } from './meters.js';
import { UnsentBodies } from './unsent-bodies.js';

const MIB = 2 ** 20;
/** The default size of each of the budgets `input`, `charged`, `retained` and `output`. With all full, a node stays within 768 MiB. */
export const DEFAULT_TOTAL_BYTES = 96 * MIB;
const ADVANCE_BYTES = 24 * MIB;
/** The memory limits for clients that have not logged in: large frames wait beyond the first, and connections are closed beyond the second. */
const PRE_LOGIN_BYTES = { frames: 8 * MIB, all: 32 * MIB };

export interface Resources {
  /** The memory budget for unfinished and unanswered frames. */
  readonly input: Budget;
  /** The budget for memory that requests allocate beyond their frames, charged through `RequestBudget`. */
  readonly charged: Budget;
  /** The memory budget for what connections keep between requests. */
  readonly retained: Budget;
  readonly output: Budget;
  readonly unsentBodies: UnsentBodies;
  /** The budget that replaces `input` for clients that have not logged in. */
  readonly preLoginInput: Budget;
  /** The part of `input` that was reserved before its bytes arrived. */
  readonly advances: Budget;
  readonly preLogin: PreLoginMemory;
  readonly frameMemory: FrameMemory;
  readonly meters: Meters;
}

interface Closable {
  close(reason: unknown): void;
}

/** The memory of connections that have not logged in. Beyond the limit, the connection that has held memory for longest is closed. */
export class PreLoginMemory {
  readonly #held = new Map<Closable, number>();
  #bytes = 0;

  set(connection: Closable, bytes: number): void {
    this.#bytes += bytes - (this.#held.get(connection) ?? 0);
    if (bytes === 0) return void this.#held.delete(connection);
    this.#held.set(connection, bytes);
    for (const oldest of this.#held.keys()) {
      if (this.#bytes <= PRE_LOGIN_BYTES.all) return;
      this.set(oldest, 0);
      oldest.close(new VarveError('OVERLOADED', 'clients that have not authenticated hold too much memory'));
    }
  }
}

const ofNode = new WeakMap<Node, Resources>();

/** @param totalBytes if set, the listener gets its own four budgets of this size */
export function resourcesOf(node: Node, totalBytes: number | undefined): Resources {
  const shared = ofNode.get(node) ?? {
    ...budgets(() => DEFAULT_TOTAL_BYTES),
    preLoginInput: new Budget(PRE_LOGIN_BYTES.frames),
    advances: new Budget(ADVANCE_BYTES),
    preLogin: new PreLoginMemory(),
    frameMemory: new FrameMemory(),
    meters: new Meters(node),
  };
  ofNode.set(node, shared);
  return {
    ...shared,
    ...budgets((name) => totalBytes ?? shared[name]),
    preLoginInput: new Budget(shared.preLoginInput),
  };
}

type BudgetName = 'input' | 'charged' | 'retained' | 'output';

function budgets(limitOf: (name: BudgetName) => number | Budget): Pick<Resources, BudgetName | 'unsentBodies'> {
  const of = (name: BudgetName): Budget => new Budget(limitOf(name));
  const output = of('output');
  return {
    input: of('input'),
    charged: of('charged'),
    retained: of('retained'),
    output,
    unsentBodies: new UnsentBodies(output),
  };
}
