/**
 * Collects the core's output until `ready()` takes it. Writes and outcomes are reported once, and state only when it has changed.
 */
import { invariant } from './invariant.js';
import type { Outbox } from './outbox.js';
import type { LogWrite, Membership, NodeId, Read, Ready, Role } from './types.js';

/** State that is reported to the driver whenever it changes. */
export interface Standing {
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId;
  readonly highWatermark: number;
  readonly membership: Membership;
  readonly isAbstaining: boolean;
}

type Outcomes = Pick<Ready, 'changeFailed' | 'transferFailed' | 'unclean' | 'reads'>;

/** The state that was last reported to the driver, updated in place. */
interface Told {
  role: Role;
  term: number;
  leader: NodeId;
  offset: number;
  committed: boolean;
  isAbstaining: boolean;
}

const NO_WRITES: readonly LogWrite[] = [];

export class Output {
  readonly #outbox: Outbox;
  #writes: LogWrite[] | undefined;
  #outcomes: Outcomes | undefined;
  readonly #told: Told;
  #highWatermark: number;

  /** The initial state came from the driver, so it is not reported. */
  constructor(outbox: Outbox, { role, term, leader, highWatermark, membership, isAbstaining }: Standing) {
    this.#outbox = outbox;
    const { offset, committed } = membership;
    this.#told = { role, term, leader, offset, committed, isAbstaining };
    this.#highWatermark = highWatermark;
  }

  write(write: LogWrite): void {
    if (this.#writes === undefined) this.#writes = [write];
    else this.#writes.push(write);
  }

  report(outcome: Outcomes): void {
    this.#outcomes = { ...this.#outcomes, ...outcome };
  }

  answer(read: Read): void {
    this.report({ reads: [...(this.#outcomes?.reads ?? []), read] });
  }

  /** The driver must perform the pending writes before the core takes more input. */
  assertWritesTaken(): void {
    invariant(this.#writes === undefined, () => 'the core was called before the writes of ready() were performed');
  }

  /** @returns undefined if the driver has nothing to do */
  take({ role, term, leader, highWatermark, membership, isAbstaining }: Standing): Ready | undefined {
    const told = this.#told;
    const isCommitted = highWatermark !== this.#highWatermark;
    const isLed = role !== told.role || term !== told.term || leader !== told.leader;
    const isConfigured = membership.offset !== told.offset || membership.committed !== told.committed;
    const isChanged = isCommitted || isLed || isConfigured || isAbstaining !== told.isAbstaining;
    const outcomes = this.#outcomes;
    if (this.#writes === undefined && !this.#outbox.hasOutput && !isChanged && outcomes === undefined) return undefined;
    // Keep one hidden class: the driver looks at every field, several times for each record.
    const ready: Ready = {
      writes: this.#writes ?? NO_WRITES,
      messages: this.#outbox.takeMessages(),
      hardState: this.#outbox.takeState(),
      highWatermark: isCommitted ? highWatermark : undefined,
      leadership: isLed ? { role, term, leader } : undefined,
      membership: isConfigured ? membership : undefined,
      abstaining: isAbstaining !== told.isAbstaining ? isAbstaining : undefined,
      changeFailed: outcomes?.changeFailed,
      transferFailed: outcomes?.transferFailed,
      unclean: outcomes?.unclean,
      reads: outcomes?.reads,
    };
    this.#writes = undefined;
    this.#outcomes = undefined;
    told.role = role;
    told.term = term;
    told.leader = leader;
    this.#highWatermark = highWatermark;
    told.offset = membership.offset;
    told.committed = membership.committed;
    told.isAbstaining = isAbstaining;
    return ready;
  }

  /** Like `take`, for the fast path (steady.ts), which produces only writes, messages and a high watermark. */
  takeSteady(highWatermark: number): Ready | undefined {
    const isCommitted = highWatermark !== this.#highWatermark;
    if (this.#writes === undefined && !this.#outbox.hasOutput && !isCommitted) return undefined;
    const ready: Ready = {
      writes: this.#writes ?? NO_WRITES,
      messages: this.#outbox.takeMessages(),
      hardState: undefined,
      highWatermark: isCommitted ? highWatermark : undefined,
      leadership: undefined,
      membership: undefined,
      abstaining: undefined,
      changeFailed: undefined,
      transferFailed: undefined,
      unclean: undefined,
      reads: undefined,
    };
    this.#writes = undefined;
    this.#highWatermark = highWatermark;
    return ready;
  }
}
