/**
 * The unanswered calls to a partition's remote leader. A leader that is replaced normally answers them itself, with their real outcome.
 * One that is frozen, cut off or stuck on its disk does not, so they fail shortly after this node has heard of its successor.
 */
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeId } from '../../raft/types.js';
import { MUTATING } from '../../rpc/pending-requests.js';
import { FrameType } from '../../rpc/protocol.js';
import type { LocalPartition } from './local-partition.js';

/** How long a replaced leader gets to answer its pending calls before they fail. */
const GRACE_MS = 250;

interface Call {
  readonly leader: NodeId;
  readonly type: FrameType;
  readonly reject: (error: VarveError) => void;
}

export class LeaderCalls {
  readonly #partition: Pick<LocalPartition, 'name' | 'leader' | 'watch'>;
  readonly #environment: Environment;
  /** The unanswered calls, oldest first. */
  readonly #calls = new Set<Call>();
  #unwatch: (() => void) | undefined;
  #grace: Timer | undefined;

  constructor(partition: Pick<LocalPartition, 'name' | 'leader' | 'watch'>, environment: Environment) {
    this.#partition = partition;
    this.#environment = environment;
  }

  /**
   * Tracks a call to the leader.
   * @throws VarveError as `reply`; if the leader was replaced, OUTCOME_UNKNOWN for a write and NOT_LEADER otherwise
   */
  add<T>(leader: NodeId, type: FrameType, reply: Promise<T>): Promise<T> {
    // Do not track a leadership transfer, since replacing the leader is its purpose.
    if (type === FrameType.TransferLeadership) return reply;
    return new Promise((resolve, reject) => {
      const call = { leader, type, reject };
      this.#calls.add(call);
      this.#unwatch ??= this.#partition.watch(() => this.#check());
      reply.then(
        (value) => {
          this.#remove(call);
          resolve(value);
        },
        (error: VarveError) => this.#fail(call, error),
      );
    });
  }

  #check(): void {
    const [oldest] = this.#calls;
    if (oldest === undefined || this.#grace !== undefined) return;
    const { leader, name } = this.#partition;
    if (leader === 0 || leader === oldest.leader) return;
    const stale = [...this.#calls].filter((call) => call.leader !== leader);
    this.#grace = this.#environment.after(GRACE_MS, () => {
      this.#grace = undefined;
      for (const call of stale) {
        const message = `${name}: node ${call.leader} did not answer, and node ${leader} has become the leader`;
        this.#fail(call, new VarveError(MUTATING.has(call.type) ? 'OUTCOME_UNKNOWN' : 'NOT_LEADER', message));
      }
      this.#check();
    });
  }

  #fail(call: Call, error: VarveError): void {
    this.#remove(call);
    call.reject(error);
  }

  #remove(call: Call): void {
    if (!this.#calls.delete(call) || this.#calls.size > 0) return;
    this.#unwatch!();
    this.#environment.cancel(this.#grace);
    this.#unwatch = undefined;
    this.#grace = undefined;
  }
}
