/** What the parts of this folder need from their node, and how they run work in the background. */
import type { Origin } from '../../concurrency/change-origin.js';
import type { ControllerCommand } from '../../controller/commands.js';
import type { ControllerState } from '../../controller/controller-state.js';
import type { Place } from '../../controller/moves.js';
import type { Links } from '../../controller/replica-set.js';
import type { DiskLocation } from '../../disk/disk-location.js';
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { Store } from '../../store/store.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';
import type { PeerLink } from '../wire/peer-link.js';

export interface MoveParts {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Member;
  readonly store: Store;
  readonly location: DiskLocation | undefined;
  readonly partitions: Partitions;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly areLinked: Links;
  /** The replicas of the internal logs. */
  readonly internal: readonly Replica[];
  readonly controller: {
    readonly state: ControllerState;
    readonly replica: Replica;
    /** @see Controller.hasBegun */
    readonly hasBegun: boolean;
    requireBegun(): void;
    submit(command: ControllerCommand, origin: Origin): Promise<unknown>;
    query<T>(read: (state: ControllerState) => T): Promise<T>;
  };
  /** 0 if this node knows of no leader. */
  leaderOf(place: Place): NodeId;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

/** Whether the work has succeeded within the time. It is not aborted. */
export function succeeds(
  { environment, onFatal }: MoveParts,
  work: Promise<unknown>,
  withinMs: number,
): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = environment.after(withinMs, () => resolve(false));
    timer.unref();
    const failed = (error: unknown): void => (isBug(error) ? onFatal(error) : resolve(false));
    void work.then(() => resolve(true), failed).then(() => environment.cancel(timer));
  });
}

/** Brings the local copy of the controller's state up to date. @returns false if the controller does not answer soon */
export function catchUp(parts: MoveParts): Promise<boolean> {
  return succeeds(parts, parts.controller.query(Boolean), 2000);
}

export function isBug(error: unknown): boolean {
  return !(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN';
}

/** Runs a function when it is due, never twice at a time. Operational errors only end the round. */
export class Rounds {
  isOn = false;
  readonly #parts: MoveParts;
  readonly #round: () => Promise<void>;
  #last: Promise<void> = Promise.resolve();
  #timer: Timer | undefined;
  #dueAt = Number.POSITIVE_INFINITY;

  constructor(parts: MoveParts, round: () => Promise<void>) {
    this.#parts = parts;
    this.#round = round;
  }

  start(afterMs = 0): void {
    this.isOn = true;
    this.after(afterMs);
  }

  /** Schedules a round, unless one is due sooner. */
  after(ms: number): void {
    const { environment, onFatal } = this.#parts;
    if (!this.isOn || environment.monotonic() + ms >= this.#dueAt) return;
    this.#dueAt = environment.monotonic() + ms;
    environment.cancel(this.#timer);
    this.#timer = environment.after(ms, () => {
      this.#last = this.#last.then(async () => {
        this.#dueAt = Number.POSITIVE_INFINITY;
        if (this.isOn) await this.#round().catch((error: unknown) => isBug(error) && onFatal(error));
      });
    });
    this.#timer.unref();
  }

  stop(): void {
    this.isOn = false;
    this.#parts.environment.cancel(this.#timer);
  }
}
