/**
 * Client load on a target broker, which keeps running during faults. Each node has a producer, which pipelines its sends at a fixed rate,
 * and a consumer at the tail. Nothing is sent twice: a send that fails or times out has an unknown outcome, and its client is replaced.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { CALL_MS, type TargetCluster } from './target-cluster.js';

const BURST_MS = 20;
const READ_AGAIN_MS = 100;
const RECONNECT_MS = 100;
const WINDOW = 256;
/** A full read is aborted as endless once it returns this many times more records than were sent. */
const COPIES_MAX = 10;

export interface Sent {
  /** Names the connection that sent the record. */
  readonly producer: string;
  readonly node: number;
  readonly value: string;
  readonly begin: number;
  readonly outcome: 'ok' | 'unknown';
  readonly offset?: number;
  /** The error message of a failed send. */
  readonly note?: string;
}

export interface Read {
  readonly consumer: string;
  readonly begin: number;
  readonly from: number;
  readonly next: number;
  readonly records: readonly (readonly [offset: number, value: string])[];
  readonly final?: boolean;
}

export interface LoadObserver {
  sent(send: Sent): void;
  read(read: Read): void;
}

/** What the clients of one node have seen. */
class NodeState {
  readonly id: number;
  /** The latest send that was acknowledged. */
  last: Sent | undefined;
  /** The consumer's position. */
  next = 0;
  readonly errors: { send?: string | undefined; read?: string | undefined } = {};

  constructor(id: number) {
    this.id = id;
  }
}

export class TargetLoad {
  /** The identities of the acknowledged records. */
  readonly acknowledged = new Set<string>();
  readonly #cluster: TargetCluster;
  readonly #observer: LoadObserver | undefined;
  readonly #nodes: readonly NodeState[];
  readonly #loops: readonly Promise<void>[];
  #isRunning = true;
  #clients = 0;
  #sends = 0;

  constructor(cluster: TargetCluster, recordsPerSecond: number, observer?: LoadObserver) {
    this.#cluster = cluster;
    this.#observer = observer;
    this.#nodes = cluster.nodeIds.map((id) => new NodeState(id));
    const intervalMs = (1000 * this.#nodes.length) / recordsPerSecond;
    const isRunning = (): boolean => this.#isRunning;
    this.#loops = this.#nodes.flatMap((node) => [
      this.#withClients(node, 'send', isRunning, (client) => this.#produce(node, client, intervalMs)),
      this.#withClients(node, 'read', isRunning, (client) => this.#consume(node, client)),
    ]);
  }

  /** Waits until sends and reads work on every node. @throws VarveError INVALID_CONFIG */
  async started(): Promise<void> {
    const { module } = this.#cluster;
    await module.setUp(this.answers());
    for (const node of this.#nodes) {
      await module.setUp(this.#until(node, 'read', 'a record from read()', () => node.next > 0));
    }
  }

  /** Waits until each node acknowledges a new send. @throws VarveError in the same cases as `TargetCluster.until` */
  async answers(ids: readonly number[] = this.#cluster.nodeIds): Promise<void> {
    const nowMs = performance.now();
    for (const node of this.#nodes.filter(({ id }) => ids.includes(id))) {
      await this.#until(node, 'send', 'an acknowledgement', () => (node.last?.begin ?? 0) > nowMs);
    }
  }

  /** Resolves when every send has an outcome. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  /**
   * Stops the load once every node works, and reads the whole log through each node.
   * @returns how many acknowledged records some node lacks
   */
  async finish(): Promise<number> {
    await this.answers();
    await this.stop();
    const found: Set<string>[] = [];
    for (const node of this.#nodes) found.push(await this.#readAll(node));
    return [...this.acknowledged].filter((value) => found.some((values) => !values.has(value))).length;
  }

  #until(node: NodeState, call: 'send' | 'read', what: string, isDone: () => boolean): Promise<void> {
    const last = (): string => (node.errors[call] === undefined ? '' : `; last error: ${node.errors[call]}`);
    return this.#cluster.until(() => `${what} on node ${node.id}${last()}`, isDone);
  }

  /** Runs `work` in a loop while the condition holds, and replaces the client after each error. */
  async #withClients(
    node: NodeState,
    call: 'send' | 'read',
    isWanted: () => boolean,
    work: (client: number) => Promise<void>,
  ): Promise<void> {
    const { module, contexts } = this.#cluster;
    while (isWanted()) {
      const client = ++this.#clients;
      try {
        await module.call(CALL_MS, 'connect', client, contexts[node.id - 1]!);
        if (node.errors[call]?.includes('connect()')) node.errors[call] = undefined;
        while (isWanted()) await work(client);
      } catch (error) {
        node.errors[call] = (error as Error).message;
      }
      module.call(CALL_MS, 'close', client).catch(() => {});
      if (isWanted()) await delay(RECONNECT_MS);
    }
  }

  async #produce(node: NodeState, client: number, intervalMs: number): Promise<void> {
    const inFlight = new Set<Promise<void>>();
    let error: unknown;
    for (let dueMs = performance.now(); this.#isRunning && error === undefined; await delay(BURST_MS)) {
      for (const nowMs = performance.now(); dueMs <= nowMs; dueMs += intervalMs) {
        if (inFlight.size >= WINDOW) continue;
        const sending: Promise<void> = this.#send(node, client)
          .catch((cause: unknown) => {
            error ??= cause;
          })
          .finally(() => inFlight.delete(sending));
        inFlight.add(sending);
      }
    }
    await Promise.all(inFlight);
    if (error !== undefined) throw error;
  }

  async #send(node: NodeState, client: number): Promise<void> {
    const [producer, sequence] = [`p${client}`, this.#sends++];
    const send = { producer, node: node.id, value: `${producer}-${sequence}`, begin: performance.now() };
    const offset = await this.#cluster.module
      .call(CALL_MS, 'send', client, producer, sequence)
      .catch((error: Error) => {
        node.errors.send = error.message;
        this.#observer?.sent({ ...send, outcome: 'unknown', note: error.message });
        throw error;
      });
    const sent: Sent = { ...send, outcome: 'ok', ...(offset !== undefined && { offset }) };
    if (sent.begin > (node.last?.begin ?? 0)) node.last = sent;
    node.errors.send = undefined;
    this.acknowledged.add(sent.value);
    this.#observer?.sent(sent);
  }

  async #consume(node: NodeState, client: number): Promise<void> {
    const read = await this.#read(node, client, 'tail', node.next);
    node.next = read.next;
    if (read.records.length > 0) this.#observer?.read(read);
    await delay(READ_AGAIN_MS);
  }

  async #read(node: NodeState, client: number, name: string, from: number): Promise<Read> {
    const begin = performance.now();
    const records = await this.#cluster.module.call(CALL_MS, 'read', client, from);
    node.errors.read = undefined;
    const next = records.reduce((end, [offset]) => Math.max(end, offset + 1), from);
    return { consumer: `${name}-${node.id}`, begin, from, next, records };
  }

  /** Reads a node's whole log. It may lag, so reading continues up to every producer's last acknowledged record. */
  async #readAll(node: NodeState): Promise<Set<string>> {
    const reads: Read[] = [];
    const found = new Set<string>();
    let records = 0;
    let isOver = false;
    void this.#withClients(
      node,
      'read',
      () => !isOver,
      async (client) => {
        const read = await this.#read(node, client, 'final', reads.at(-1)?.next ?? 0);
        if (read.next > read.from) {
          reads.push(read);
          for (const [, value] of read.records) found.add(value);
          records += read.records.length;
          isOver ||= records > COPIES_MAX * this.#sends;
        } else if (this.#nodes.every(({ last }) => found.has(last!.value))) isOver = true;
        else await delay(READ_AGAIN_MS);
      },
    );
    try {
      while (!isOver) {
        const { length } = reads;
        await this.#until(
          node,
          'read',
          'the last acknowledged records from read()',
          () => isOver || reads.length > length,
        );
      }
    } finally {
      // Mark the reads as final only if they reached the end of the log.
      for (const read of reads) this.#observer?.read({ ...read, final: isOver });
      isOver = true;
    }
    return found;
  }
}
