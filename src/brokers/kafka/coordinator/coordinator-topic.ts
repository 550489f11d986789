/**
 * The internal topic of a coordinator. Each of its partitions is a state machine, a key (a group id or a transactional id) belongs
 * to one of them (homes.ts), and that partition's leader is the key's coordinator.
 */
import {
  type AnyStateMachine,
  ensureInternalTopic,
  invariant,
  type MachineHandle,
  type Node,
  type RunningMachine,
  type StateMachine,
  sleep,
  VarveError,
} from '../../../main.js';
import { whenLeadersKnown } from '../../../topic-access/view-waits.js';
import { isElecting } from '../data/elections.js';
import { KafkaError } from '../protocol/errors.js';
import { countFor, countsOf, homeOf, type Locate, MIN_PARTITIONS, type Residence, type Seal } from './homes.js';

export interface CoordinatorSpec {
  readonly name: string;
  /** The kind of the coordinator's state machine. */
  readonly machine: string;
}

export const GROUP_TOPIC: CoordinatorSpec = { name: '__consumer_offsets', machine: 'kafka-groups' };
export const TRANSACTION_TOPIC: CoordinatorSpec = { name: '__transaction_state', machine: 'kafka-transactions' };

const CREATE_WAIT_MS = 5000;
const LOAD_WAIT_MS = 500;
const LOAD_POLL_MS = 10;
/** How long a request waits for a key's earlier homes. The client's connection is blocked meanwhile. */
const LOCATE_WAIT_MS = 5000;
const PASSED_HOMES_MAX = 10_000;

/** For each node, the homes that are known to lack a key for good, as "topic partition key". */
const passedHomes = new WeakMap<Node, Set<string>>();

/** Such a machine also applies `Seal`, and answers `Locate`. */
type CoordinatorMachine = AnyStateMachine & { residenceOf(key: string): Residence };

/** Maps a failed `submit` or `query` to a Kafka error. Errors other than `VarveError` are returned unchanged. */
export function coordinatorError(error: unknown): unknown {
  if (!(error instanceof VarveError)) return error;
  if (error.code === 'BATCH_TOO_LARGE') return new KafkaError('MESSAGE_TOO_LARGE', error.message);
  const hasMoved = ['NOT_LEADER', 'OUTCOME_UNKNOWN', 'CLOSED'].includes(error.code);
  return new KafkaError(hasMoved ? 'NOT_COORDINATOR' : 'COORDINATOR_NOT_AVAILABLE', error.message);
}

/** The error for a command of Varve's own tools that met a seal. */
export function coordinatorsAdded(): VarveError {
  return new VarveError('NOT_LEADER', 'coordinators were added meanwhile: try again');
}

export class CoordinatorTopic<Machine extends CoordinatorMachine> {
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

  /** The indexes of the partitions in use. */
  get indexes(): number[] {
    return Array.from({ length: this.exists ? this.#counts.at(-1)! : 0 }, (_, index) => index);
  }

  get #counts(): number[] {
    return this.exists ? countsOf(this.#node.cluster.view.topic(this.#spec.name)!) : [MIN_PARTITIONS];
  }

  /** Adds partitions from now on, as the cluster grows. */
  growWithNodes(): void {
    this.#node.cluster.growShards(this.#spec.name, (topic, nodes) =>
      countFor(nodes) > countsOf(topic).at(-1)! ? countFor(nodes) : undefined,
    );
  }

  /** The partition that holds a key, or would create it. @throws VarveError if an earlier home of the key does not answer */
  async locate(key: string): Promise<number> {
    const homes = this.homesOf(key);
    if (homes.length === 1) return homes[0]!;
    const count = this.#counts.at(-1)!;
    const led = homes.find((index) => {
      const { local } = this.handle(index);
      return local?.isLeading === true && local.machine.residenceOf(key) === 'here';
    });
    if (led !== undefined) return led;
    const passed = passedHomes.get(this.#node) ?? new Set();
    passedHomes.set(this.#node, passed);
    const entryOf = (index: number): string => `${this.#spec.name} ${index} ${key}`;
    const earlier = homes.slice(0, -1).filter((index) => !passed.has(entryOf(index)));
    const last = homes.at(-1)!;
    if (earlier.length === 0) return last;
    // At most one home holds the key, so its answer is enough. Only a new key needs the answers of all earlier homes.
    return new Promise((resolve, reject) => {
      const look = async (index: number): Promise<void> => {
        if (await this.#holds(key, index, count)) return resolve(index);
        if (passed.size === PASSED_HOMES_MAX) passed.clear();
        if (index !== last) passed.add(entryOf(index));
      };
      const lookedAtLast = look(last).catch(() => {});
      Promise.all(earlier.map(look)).then(
        () => resolve(last),
        (error: unknown) => lookedAtLast.then(() => reject(error)),
      );
    });
  }

  /** The partitions that could have a key, with the earliest first. */
  homesOf(key: string): number[] {
    return [...new Set(this.#counts.map((count) => homeOf(key, count)))];
  }

  /** `locate` for a client's request. @throws KafkaError COORDINATOR_NOT_AVAILABLE */
  indexOf(key: string): Promise<number> {
    return this.locate(key).catch((error: unknown) => {
      throw error instanceof VarveError ? new KafkaError('COORDINATOR_NOT_AVAILABLE', error.message) : error;
    });
  }

  /** Whether a home holds a key. An earlier home that does not is left sealed. */
  async #holds(key: string, index: number, count: number): Promise<boolean> {
    const { environment } = this.#node;
    const handle = this.#node.machine<StateMachine<Seal> & { answer(question: Locate): Residence }>(
      this.#spec.name,
      index,
    );
    const late = new AbortController();
    const timer = environment.after(LOCATE_WAIT_MS, () =>
      late.abort(new VarveError('TIMEOUT', `${this.#spec.name}-${index} does not answer`)),
    );
    const options = { signal: late.signal };
    const ask = (): Promise<Residence> => handle.ask({ locate: key }, options);
    try {
      let residence = await ask();
      if (residence === 'absent') {
        if (index === homeOf(key, count)) return false;
        await handle.submit({ type: 'seal', index, count }, undefined, options);
        residence = await ask();
      }
      invariant(residence !== 'absent', 'a sealed partition cannot create a key that has a later home');
      return residence === 'here';
    } finally {
      environment.cancel(timer);
    }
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
    return this.indexes.filter((index) => this.handle(index).leader === this.#node.options.nodeId);
  }

  /**
   * This node's state machine, if it is the coordinator.
   * @param key the key that was located in this partition, if any
   * @throws KafkaError NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS; COORDINATOR_NOT_AVAILABLE during an election
   */
  leading(index: number, key?: string): RunningMachine<Machine> {
    const { local, leader } = this.handle(index);
    if (key !== undefined && local?.machine.residenceOf(key) === 'elsewhere') throw new KafkaError('NOT_COORDINATOR');
    if (local?.isLeading === true) return local;
    if (leader === this.#node.options.nodeId) throw new KafkaError('COORDINATOR_LOAD_IN_PROGRESS');
    throw new KafkaError(leader === 0 ? 'COORDINATOR_NOT_AVAILABLE' : 'NOT_COORDINATOR');
  }

  /** Like `leading`, but waits a moment for a new leader to be elected and to load, which is usually quicker than a client's backoff. */
  async loaded(index: number, key?: string): Promise<RunningMachine<Machine>> {
    const node = this.#node;
    const handle = this.handle(index);
    const isChanging = (): boolean =>
      handle.leader === node.options.nodeId || isElecting(node, node.cluster.view.topic(this.#spec.name), index);
    for (let waitedMs = 0; waitedMs < LOAD_WAIT_MS; waitedMs += LOAD_POLL_MS) {
      if (handle.local?.isLeading === true || !isChanging()) break;
      await sleep(node.environment, LOAD_POLL_MS);
    }
    return this.leading(index, key);
  }

  /** The loaded state machine of a key's partition. @throws KafkaError as `leading` */
  async coordinatorOf(key: string): Promise<RunningMachine<Machine>> {
    return this.loaded(await this.indexOf(key), key);
  }

  async #create(): Promise<void> {
    const { name, machine } = this.#spec;
    const partitions = countFor(this.#node.cluster.view.nodes.length);
    const topic = {
      machine,
      partitions,
      ...(partitions > MIN_PARTITIONS && { properties: { shards: `${partitions}` } }),
    };
    try {
      await ensureInternalTopic(this.#node.cluster, name, topic, { timeoutMs: CREATE_WAIT_MS });
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      throw new KafkaError('COORDINATOR_NOT_AVAILABLE', `cannot create topic "${name}": ${error.message}`);
    }
    await whenLeadersKnown(this.#node, name, CREATE_WAIT_MS);
  }
}
