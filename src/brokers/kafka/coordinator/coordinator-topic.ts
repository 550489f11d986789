/**
 * The internal topic of a coordinator. Each of its partitions is a state machine, a key (a group id or a transactional id) belongs
 * to one of them, and that partition's leader is the key's coordinator.
 */
import {
  type AnyStateMachine,
  ensureInternalTopic,
  type MachineHandle,
  type Node,
  type RunningMachine,
  sleep,
  VarveError,
} from '../../../main.js';
import { whenLeadersKnown } from '../../shared/view-waits.js';
import { isElecting } from '../data/elections.js';
import { KafkaError } from '../protocol/errors.js';

export interface CoordinatorSpec {
  readonly name: string;
  /** The kind of the coordinator's state machine. */
  readonly machine: string;
}

export const GROUP_TOPIC: CoordinatorSpec = { name: '__consumer_offsets', machine: 'kafka-groups' };
export const TRANSACTION_TOPIC: CoordinatorSpec = { name: '__transaction_state', machine: 'kafka-transactions' };

/**
 * The number of a coordinator's partitions. Like the hash, it is part of the stored format: with another number, keys would be looked up
 * in the wrong partition.
 */
export const COORDINATOR_PARTITIONS = 6;

const CREATE_WAIT_MS = 5000;
const LOAD_WAIT_MS = 500;
const LOAD_POLL_MS = 10;

/** The coordinator partition of a key, by Kafka's mapping: Java's `String.hashCode`, without its sign. */
export function partitionOf(key: string): number {
  let hash = 0;
  for (let i = 0; i < key.length; i++) hash = (Math.imul(hash, 31) + key.charCodeAt(i)) | 0;
  return hash === -0x8000_0000 ? 0 : Math.abs(hash) % COORDINATOR_PARTITIONS;
}

function indexOf(key: string | number): number {
  return typeof key === 'string' ? partitionOf(key) : key;
}

/** Maps a failed `submit` or `query` to a Kafka error. Errors other than `VarveError` are returned unchanged. */
export function coordinatorError(error: unknown): unknown {
  if (!(error instanceof VarveError)) return error;
  if (error.code === 'BATCH_TOO_LARGE') return new KafkaError('MESSAGE_TOO_LARGE', error.message);
  const hasMoved = ['NOT_LEADER', 'OUTCOME_UNKNOWN', 'CLOSED'].includes(error.code);
  return new KafkaError(hasMoved ? 'NOT_COORDINATOR' : 'COORDINATOR_NOT_AVAILABLE', error.message);
}

export class CoordinatorTopic<Machine extends AnyStateMachine> {
  readonly #node: Node;
  readonly #spec: CoordinatorSpec;
  #creating: Promise<void> | undefined;

  constructor(node: Node, spec: CoordinatorSpec) {
    this.#node = node;
    this.#spec = spec;
  }

  /** Whether the coordinator's topic exists, according to this node's view. */
  get exists(): boolean {
    return this.#node.cluster.view.topic(this.#spec.name)?.settings.machine === this.#spec.machine;
  }

  /** Creates the topic on first use. It gains replicas as the cluster grows. @throws KafkaError COORDINATOR_NOT_AVAILABLE */
  async ensure(): Promise<void> {
    if (this.exists && this.#creating === undefined) return;
    this.#creating ??= this.#create().finally(() => {
      this.#creating = undefined;
    });
    await this.#creating;
  }

  /** The handle of a partition's state machine, which works on any node. @throws KafkaError NOT_COORDINATOR if the topic does not exist */
  handle(index: number): MachineHandle<Machine> {
    if (!this.exists) throw new KafkaError('NOT_COORDINATOR');
    return this.#node.machine<Machine>(this.#spec.name, index);
  }

  /** The partitions that this node leads, loaded or not. */
  get led(): number[] {
    const all = Array.from({ length: this.exists ? COORDINATOR_PARTITIONS : 0 }, (_, index) => index);
    return all.filter((index) => this.handle(index).leader === this.#node.options.nodeId);
  }

  /**
   * This node's state machine, if it is the coordinator.
   * @param key a group id, a transactional id, or the index of a partition
   * @throws KafkaError NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS; COORDINATOR_NOT_AVAILABLE during an election
   */
  leading(key: string | number): RunningMachine<Machine> {
    const { local, leader } = this.handle(indexOf(key));
    if (local?.isLeading === true) return local;
    if (leader === this.#node.options.nodeId) throw new KafkaError('COORDINATOR_LOAD_IN_PROGRESS');
    throw new KafkaError(leader === 0 ? 'COORDINATOR_NOT_AVAILABLE' : 'NOT_COORDINATOR');
  }

  /** Like `leading`, but waits a moment for a new leader to be elected and to load, which is usually quicker than a client's backoff. */
  async loaded(key: string | number): Promise<RunningMachine<Machine>> {
    const node = this.#node;
    const index = indexOf(key);
    const handle = this.handle(index);
    const isChanging = (): boolean =>
      handle.leader === node.options.nodeId || isElecting(node, node.cluster.view.topic(this.#spec.name), index);
    for (let waitedMs = 0; waitedMs < LOAD_WAIT_MS; waitedMs += LOAD_POLL_MS) {
      if (handle.local?.isLeading === true || !isChanging()) break;
      await sleep(node.environment, LOAD_POLL_MS);
    }
    return this.leading(key);
  }

  async #create(): Promise<void> {
    const { name, machine } = this.#spec;
    const topic = { machine, partitions: COORDINATOR_PARTITIONS };
    try {
      await ensureInternalTopic(this.#node.cluster, name, topic, { timeoutMs: CREATE_WAIT_MS });
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      throw new KafkaError('COORDINATOR_NOT_AVAILABLE', `cannot create topic "${name}": ${error.message}`);
    }
    await whenLeadersKnown(this.#node, name, CREATE_WAIT_MS);
  }
}
