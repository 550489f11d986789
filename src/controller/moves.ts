/**
 * The controller's table of the replica moves that are wanted and not finished, with the pause of self-healing, the nodes that are
 * due a share of the replicas or were drained, and the operators' choices that it must not undo. Pure.
 *
 * A partition has at most one **request**, which names all of its replicas, and one **healing move**, which replaces one of them.
 * Commands and snapshots keep the form of feature level 7, so that old and new nodes carry out each other's moves. Level 8 adds
 * `details` to a request, and the command `delay-move`.
 */
import { VarveError } from '../errors/errors.js';

export const HEALING_REASONS = ['empty-disk', 'node-gone', 'disk-filling', 'crowded', 'new-node'] as const;
export const REQUEST_REASONS = ['recovery', 'growth', 'spare-voters', 'operator', 'reassignment'] as const;

export type MoveReason = (typeof HEALING_REASONS | typeof REQUEST_REASONS)[number];

/** A lower number is more urgent. Moves of priority 0 are the repairs. */
export const PRIORITIES: Readonly<Record<MoveReason, number>> = {
  'empty-disk': 0,
  'node-gone': 0,
  recovery: 0,
  'disk-filling': 1,
  crowded: 2,
  growth: 2,
  operator: 3,
  reassignment: 3,
  'new-node': 4,
  'spare-voters': 4,
};

export interface Place {
  readonly topicId: string;
  readonly partition: number;
}

export type NamedPlace = Place & { readonly topic: string };

interface MoveDetails {
  readonly reason: MoveReason;
  /** The nodes that need a copy. */
  readonly receivers: readonly number[];
  /** The data directory of each node of `to`. Without them, the move follows a node to a new disk. */
  readonly directories?: readonly string[];
  /** The partition's size when the move was stated, if known. */
  readonly bytes?: number;
  /** The operator's limit on this copy; 0 or absent for none. */
  readonly bytesPerSecond?: number;
}

export interface Move extends Place, MoveDetails {
  /** The replicas that `to` replaces. A cancelled request returns to them. */
  readonly from: readonly number[];
  readonly to: readonly number[];
  /** What a request waits for. Meanwhile it takes neither a turn nor room from other moves. */
  readonly obstacle?: string;
}

/** A move as self-healing states it. `to` equals `from` if a node is refilled. */
export interface HealingMove extends Place {
  readonly from: number;
  readonly to: number;
  readonly directory: string;
  readonly bytes: number;
  readonly reason: (typeof HEALING_REASONS)[number];
}

type Target = Place & Pick<Move, 'to'>;

/**
 * Voters that an operator has chosen, although the nodes in `declined` would have spread them better. Self-healing respects the choice
 * until all of those nodes have been removed from the cluster.
 */
interface Choice extends Target {
  readonly declined: readonly number[];
}

export type MoveCommand =
  /** States a request, or replaces one. A null target returns to the original replicas. */
  | (Place &
      Pick<Move, 'from'> & {
        readonly type: 'reassign';
        readonly to: Move['to'] | null;
        readonly details?: MoveDetails;
      })
  /** Sets or clears the obstacle of a request. This command and the next do nothing if its target has changed. */
  | (Target & { readonly type: 'delay-move'; readonly obstacle: string })
  | (Target & { readonly type: 'end-reassignment' })
  | (HealingMove & { readonly type: 'start-healing' })
  | (HealingMove & { readonly type: 'end-healing' })
  | { readonly type: 'pause-healing'; readonly isPaused: boolean }
  /**
   * A new node stops waiting for its share of the replicas. With `isServed`, the node has received its share. Without `isServed`, the
   * command means that the node is being drained: the clients of every release announce a drain this way.
   */
  | { readonly type: 'end-share'; readonly node: number; readonly isServed?: true };

export interface MovesSnapshot {
  readonly chosen?: readonly Choice[];
  readonly drained?: readonly number[];
  readonly reassignments?: readonly (Target & Pick<Move, 'from'> & Partial<Move>)[];
  readonly healing?: {
    readonly isPaused: boolean;
    readonly newcomers: readonly number[];
    readonly moves: readonly HealingMove[];
  };
}

export class Moves {
  isHealingPaused: boolean;
  /** The nodes that were added, or whose replicas were moved away in their absence. */
  readonly newcomers: Set<number>;
  /** The nodes that an operator has drained, and has not moved a replica to since. Kept from feature level 11 on. */
  readonly drained: Set<number>;
  readonly #requests: Map<string, Move>;
  readonly #healing: Map<string, Move>;
  /** The voters that an operator has last asked for, for each partition whose voters self-healing would otherwise change. */
  readonly #chosen: Map<string, Choice>;

  constructor({ reassignments = [], healing, chosen = [], drained }: MovesSnapshot = {}) {
    this.drained = new Set(drained);
    this.#chosen = new Map(chosen.map((row) => [partitionKey(row), row]));
    this.isHealingPaused = healing?.isPaused ?? false;
    this.newcomers = new Set(healing?.newcomers);
    this.#requests = new Map(reassignments.map((row) => [partitionKey(row), withDetails(row)]));
    this.#healing = new Map(healing?.moves.map((move) => [partitionKey(move), fromHealing(move)]));
  }

  /** All moves by priority, and then by age. */
  get all(): Move[] {
    return [...this.#healing.values(), ...this.#requests.values()].sort(
      (a, b) => PRIORITIES[a.reason] - PRIORITIES[b.reason],
    );
  }

  get size(): number {
    return this.#requests.size + this.#healing.size;
  }

  requestOf(place: Place): Move | undefined {
    return this.#requests.get(partitionKey(place));
  }

  /** The number of replicas that a recovery has yet to bring the partition to; 0 if it has no such move. */
  recoveringReplicasOf(place: Place): number {
    const request = this.#requests.size === 0 ? undefined : this.requestOf(place);
    return request?.reason === 'recovery' ? request.to.length : 0;
  }

  healingOf(place: Place): Move | undefined {
    return this.#healing.get(partitionKey(place));
  }

  /** Whether an operator has asked for these voters. The choice lapses when they change. */
  isChosen(place: Place, voters: readonly number[]): boolean {
    const to = this.#chosen.size === 0 ? undefined : this.#chosen.get(partitionKey(place))?.to;
    return to?.length === voters.length && voters.every((id) => to.includes(id));
  }

  choose(choice: Choice): void {
    this.#chosen.set(partitionKey(choice), choice);
  }

  forgetChoice(place: Place): void {
    this.#chosen.delete(partitionKey(place));
  }

  forgetNode(node: number): void {
    this.newcomers.delete(node);
    this.drained.delete(node);
    for (const [key, choice] of this.#chosen) {
      if (!choice.declined.includes(node)) continue;
      const declined = choice.declined.filter((id) => id !== node);
      if (declined.length === 0) this.#chosen.delete(key);
      else this.#chosen.set(key, { ...choice, declined });
    }
  }

  forgetChoices(isForgotten: (place: Place) => boolean): void {
    for (const [key, choice] of this.#chosen) if (isForgotten(choice)) this.#chosen.delete(key);
  }

  snapshot(): Required<MovesSnapshot> {
    const moves = Array.from(this.#healing.values(), toHealing);
    const healing = { isPaused: this.isHealingPaused, newcomers: [...this.newcomers], moves };
    const chosen = [...this.#chosen.values()];
    return { reassignments: [...this.#requests.values()], healing, chosen, drained: [...this.drained] };
  }

  apply(command: MoveCommand): VarveError | null {
    const key = 'topicId' in command ? partitionKey(command) : '';
    const [request, healing] = [this.#requests.get(key), this.#healing.get(key)];
    switch (command.type) {
      case 'reassign': {
        const { topicId, partition, to, details } = command;
        if (request === undefined && to === null) break;
        if ((details?.reason === 'growth' || details?.reason === 'spare-voters') && (request ?? healing) !== undefined)
          return alreadyMoving();
        const { from } = request ?? command;
        if (isByOperator(details)) for (const id of to ?? []) if (!from.includes(id)) this.drained.delete(id);
        this.#requests.set(key, withDetails({ topicId, partition, from, to: to ?? from, ...details }));
        break;
      }
      case 'delay-move':
        if (request?.to.join() === command.to.join())
          this.#requests.set(key, { ...request, obstacle: command.obstacle });
        break;
      case 'end-reassignment':
        if (request?.to.join() === command.to.join()) this.#requests.delete(key);
        break;
      case 'start-healing':
        if (this.isHealingPaused) return new VarveError('CHANGE_FAILED', 'self-healing is paused');
        if (healing !== undefined) return alreadyMoving();
        this.#healing.set(key, fromHealing(command));
        if (command.reason === 'node-gone') this.newcomers.add(command.from);
        break;
      case 'end-healing':
        if (healing?.from[0] === command.from && healing.directories![0] === command.directory)
          this.#healing.delete(key);
        break;
      case 'pause-healing':
        this.isHealingPaused = command.isPaused;
        break;
      case 'end-share':
        this.newcomers.delete(command.node);
    }
    return null;
  }

  forget(topicId: string): void {
    for (const moves of [this.#requests, this.#healing])
      for (const [key, move] of moves) if (move.topicId === topicId) moves.delete(key);
    this.forgetChoices((place) => place.topicId === topicId);
  }
}

export function partitionKey({ topicId, partition }: Place): string {
  return `${topicId}-${partition}`;
}

export function isHealing({ reason }: Move): boolean {
  return HEALING_REASONS.some((each) => each === reason);
}

export function isRepair({ reason }: Move): boolean {
  return PRIORITIES[reason] === 0;
}

/** Whether a person has chosen the move's replicas. A request without a reason is a reassignment. */
export function isByOperator({ reason = 'reassignment' }: Partial<Pick<Move, 'reason'>> = {}): boolean {
  return reason === 'operator' || reason === 'reassignment';
}

/** Whether a person has asked for the move, or nobody would ask again. The others are given up when they fail, and planned anew. */
export function isManual(move: Move): boolean {
  return isByOperator(move) || move.reason === 'recovery';
}

/** The command that takes a move out of the table. */
export function endOf(move: Move): MoveCommand {
  const { topicId, partition, to } = move;
  return isHealing(move)
    ? { type: 'end-healing', ...toHealing(move) }
    : { type: 'end-reassignment', topicId, partition, to };
}

export function fromHealing({ topicId, partition, from, to, directory, bytes, reason }: HealingMove): Move {
  return { topicId, partition, from: [from], to: [to], receivers: [to], directories: [directory], bytes, reason };
}

function toHealing({ topicId, partition, from: [from], to: [to], directories, bytes, reason }: Move): HealingMove {
  return { topicId, partition, from, to, directory: directories![0], bytes, reason } as HealingMove;
}

function withDetails(row: Required<MovesSnapshot>['reassignments'][number]): Move {
  return { reason: 'reassignment', receivers: row.to.filter((id) => !row.from.includes(id)), ...row };
}

function alreadyMoving(): VarveError {
  return new VarveError('CHANGE_FAILED', 'the partition is already being moved');
}
