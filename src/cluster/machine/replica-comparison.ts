/**
 * The leader's comparison of a state machine's replicas. It appends a check record, and asks the others for their digests at that record.
 *
 * Varve cannot know which replica is right, so a difference stops none of them. It is reported, and snapshots are withheld: while the log
 * keeps the commands, the right code can rebuild the right state from them.
 */
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { compareDigests, type Digest } from '../../machine/digest.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { NodeId } from '../../raft/types.js';
import { SerialQueue } from '../../concurrency/serial-queue.js';
import type { Replica } from '../replica/replica.js';

const INTERVAL_MS = 5000;
/** A large state is compared less often, so that periodic checks encode at most this much. */
const STATE_BYTES_PER_MS = 100;
/** How far a log may grow while its snapshots are withheld. A full disk would stop the node's other partitions too. */
export const WITHHELD_MAX_BYTES = 1024 ** 3;

/** What a node says about its machine of one partition. */
export interface MachineReport {
  readonly hasFailed: boolean;
  /** The latest version that the node's code implements, if its machine runs. */
  readonly version?: number;
  readonly digest?: Digest | undefined;
}

export interface ReplicaComparisonOptions {
  readonly environment: Environment;
  readonly replica: Replica;
  readonly running: RunningMachine<AnyStateMachine>;
  /** The other nodes that have a replica. */
  peers(): NodeId[];
  /** Asks a node, once it has applied the check record at `offset`. Undefined if it does not answer in time. */
  reportOf(node: NodeId, offset?: number): Promise<MachineReport | undefined>;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

export class ReplicaComparison {
  readonly #options: ReplicaComparisonOptions;
  /** Comparisons take turns, since a replica keeps only its last digest. */
  readonly #turns = new SerialQueue();
  /** A node stays here until it agrees or loses its replica: one that is down may be the one that is right. */
  readonly #differing = new Map<NodeId, 'answers' | 'state'>();
  #withheldFromBytes = 0;
  #comparedTo = 0;
  #dueAt: number;

  constructor(options: ReplicaComparisonOptions) {
    this.#options = options;
    this.#dueAt = options.environment.monotonic() + INTERVAL_MS;
  }

  /** Whether this replica leads, and differs from another. A former leader would not learn that they agree again. */
  get differs(): boolean {
    return this.#options.running.isLeading && this.#differing.size > 0;
  }

  /** Compares the replicas if that is due. An idle log gets no check records. */
  tick(): void {
    const { environment, running } = this.#options;
    if (!running.isLeading || environment.monotonic() < this.#dueAt) return;
    if (running.next === this.#comparedTo && this.#differing.size === 0) return;
    this.#dueAt = Number.POSITIVE_INFINITY;
    const done = (): void => {
      this.#dueAt = environment.monotonic() + Math.max(INTERVAL_MS, running.stateBytes / STATE_BYTES_PER_MS);
    };
    // A comparison that an election or a full disk interrupts is repeated.
    this.#turns.run(() => this.#compare()).then(done, done);
  }

  /** @throws VarveError CHANGE_FAILED if replicas differ; as `RunningMachine.submit` */
  async beforeSnapshot(isForced: boolean): Promise<void> {
    const { replica, running, event } = this.#options;
    await this.#turns.run(() => this.#compare());
    if (this.#differing.size === 0) return;
    if (!isForced && replica.log.sizeBytes - this.#withheldFromBytes < WITHHELD_MAX_BYTES)
      throw new VarveError('CHANGE_FAILED', this.#difference());
    await running.overrule();
    const nodes = [...this.#differing.keys()];
    const message = `${replica.name}: a snapshot replaces the state on node ${nodes.join(', ')} with this leader's`;
    event('warn', 'machine-difference-overruled', { partition: replica.name, nodes, message });
    this.#differing.clear();
  }

  /** @throws VarveError UNSUPPORTED_VERSION if the version would stop a replica's machine */
  async beforeUpgrade(version: number): Promise<void> {
    const { replica, peers, reportOf } = this.#options;
    const nodes = peers();
    const reports = await Promise.all(nodes.map((node) => reportOf(node)));
    const old = nodes.filter((_, i) => (reports[i]?.version ?? version) < version);
    if (old.length === 0) return;
    const message = `${replica.name}: the code on node ${old.join(', ')} does not support version ${version}: deploy it there first`;
    throw new VarveError('UNSUPPORTED_VERSION', message);
  }

  async #compare(): Promise<void> {
    const { replica, running, peers, reportOf, event } = this.#options;
    const differing = this.#differing;
    const before = new Set(differing.keys());
    const nodes = peers();
    if (nodes.length > 0) {
      const own = await running.check();
      const reports = await Promise.all(nodes.map((node) => reportOf(node, own.offset)));
      for (const [i, node] of nodes.entries()) {
        const difference = compareDigests(own, reports[i]?.digest);
        if (difference === 'nothing') differing.delete(node);
        else if (difference !== undefined) differing.set(node, difference);
      }
      this.#comparedTo = own.offset + 1;
    }
    for (const node of before) if (!nodes.includes(node)) differing.delete(node);
    const partition = replica.name;
    if (before.size === 0) this.#withheldFromBytes = replica.log.sizeBytes;
    else if (differing.size === 0) event('info', 'machine-replicas-agree', { partition });
    if ([...differing.keys()].some((node) => !before.has(node)))
      event('error', 'machine-replicas-differ', {
        partition,
        nodes: [...differing.keys()],
        message: this.#difference(),
      });
  }

  #difference(): string {
    const where = Array.from(this.#differing, ([node, what]) => `node ${node} in its ${what}`).join(', and from ');
    return (
      `${this.#options.replica.name}: the leader's state machine differs from ${where}, so snapshots are withheld. Restart all nodes ` +
      `with the same deterministic code, which replays the log, or keep the leader's state with snapshot({ force: true })`
    );
  }
}
