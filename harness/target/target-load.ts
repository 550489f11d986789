/**
 * Client load on a target broker, which keeps running during faults. Each node has a producer, which pipelines its sends up to a fixed rate,
 * and a consumer. Nothing is sent twice: a send that fails or times out has an unknown outcome, and its client is replaced.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors/errors.js';
import { LogReader, type Read } from './log-reader.js';
import { Losses } from './losses.js';
import { type Connection, NodeClients } from './node-clients.js';
import { QueueConsumers, type QueueObserver } from './queue-consumers.js';
import { SendWindow } from './send-window.js';
import { CALL_MS, type TargetCluster } from './target-cluster.js';

const BURST_MS = 20;
/** A full read is aborted as endless once it returns this many times more records than were sent. */
const COPIES_MAX = 10;
/** A surge keeps this many sends in flight on each node, and has peaked after a number of records or a time. */
const SURGE = { window: 32, records: 128, ms: 300, timeoutMs: 700 } as const;
/** The share of the patience for which a queue that works may withhold a message before it counts as lost. */
const REDELIVERY_SHARE = 1 / 6;
const PERMITTED_LOSS_WAIT_MS = 1000;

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

export interface Sending {
  readonly identity: string;
  readonly isAcknowledged: Promise<boolean>;
}

export interface LoadObserver extends QueueObserver {
  sending?(value: string): void;
  sent?(send: Sent): void;
  read?(read: Read): void;
}

export class TargetLoad {
  /** The identities of the acknowledged records. */
  readonly acknowledged = new Set<string>();
  readonly losses: Losses;
  failedSends = 0;
  readonly #cluster: TargetCluster;
  readonly #observer: LoadObserver;
  readonly #nodes: readonly NodeClients[];
  readonly #readers: readonly LogReader[];
  readonly #windows: readonly SendWindow[];
  readonly #consumers: QueueConsumers;
  readonly #producing: readonly Promise<void>[];
  readonly #consuming: readonly Promise<void>[];
  /** The latest send that each node acknowledged. */
  readonly #last = new Map<number, Sent>();
  /** Set during a surge, and called at each acknowledgement. */
  #onSurge: (() => void) | undefined;
  /** For each node whose producer is connected, a function that sends one record through it. */
  readonly #senders = new Map<number, () => Sending | undefined>();
  /** The records that each node served in the last complete read of the log. */
  #served: readonly ReadonlySet<string>[] = [];
  #isProducing = true;
  #isConsuming = true;
  #isIdle = false;
  #isCatchingUp = false;
  #inFlight = 0;
  #clients = 0;
  #sends = 0;

  constructor(cluster: TargetCluster, recordsPerSecond: number, observer: LoadObserver = {}) {
    this.#cluster = cluster;
    this.#observer = observer;
    this.losses = new Losses(cluster.promises, cluster.nodeIds.length);
    this.#nodes = cluster.nodeIds.map((id) => new NodeClients(cluster, id, () => ++this.#clients));
    this.#readers = this.#nodes.map((node) => new LogReader(node));
    this.#windows = this.#nodes.map(() => new SendWindow());
    this.#consumers = new QueueConsumers({
      ...observer,
      acking: (identity) => {
        this.losses.consumed(identity);
        observer.acking?.(identity);
      },
    });
    const intervalMs = (1000 * this.#nodes.length) / recordsPerSecond;
    const [isProducing, isConsuming] = [(): boolean => this.#isProducing, (): boolean => this.#isConsuming];
    this.#producing = this.#nodes.map((node) =>
      node.keep('send', isProducing, (connection) => this.#produce(node, connection, intervalMs)),
    );
    this.#consuming = this.#nodes.map((node, i) =>
      node.keep('read', isConsuming, (connection) =>
        node.isQueue
          ? this.#consumers.consume(node, connection)
          : this.#readers[i]!.follow(connection, (read) => observer.read?.(read)),
      ),
    );
  }

  /** Known once a client has connected. */
  get isQueue(): boolean {
    return this.#nodes.some((node) => node.isQueue);
  }

  /** Waits until sends and reads work on every node. @throws VarveError INVALID_CONFIG */
  async started(): Promise<void> {
    const { module } = this.#cluster;
    await module.setUp(this.answers());
    if (this.isQueue) return module.setUp(this.#untilDelivery(() => this.#consumers.delivered.size > 0));
    for (const [i, node] of this.#nodes.entries()) {
      await module.setUp(node.until('read', 'a record from read()', () => this.#readers[i]!.next > 0));
    }
  }

  /** Waits until each node acknowledges a new send. @throws VarveError in the same cases as `TargetCluster.until` */
  async answers(ids: readonly number[] = this.#cluster.nodeIds): Promise<void> {
    const nowMs = performance.now();
    for (const id of ids)
      await this.#nodes[id - 1]!.until('send', 'an acknowledgement', () => this.hasAnswered(id, nowMs));
  }

  /** Whether the node has acknowledged a send that began after `sinceMs`. */
  hasAnswered(id: number, sinceMs: number): boolean {
    return (this.#last.get(id)?.begin ?? 0) > sinceMs;
  }

  /**
   * Gives the next fault something to lose: records from now until `forMs` later. A queue keeps them as unacknowledged deliveries and
   * a backlog, until `resume`.
   */
  async expose(forMs: number): Promise<void> {
    const consumers = this.#consumers;
    consumers.hold();
    await this.answers();
    await this.#cluster.module.failure.or(delay(forMs));
    if (!this.isQueue) return;
    const hasBacklog = (): boolean => [...this.#last.values()].some(({ value }) => !consumers.delivered.has(value));
    await this.#untilDelivery(() => consumers.held > 0 && hasBacklog());
    await consumers.ackSome();
  }

  /** Sends without pause, and resolves in the instant of an acknowledgement, when a write that it did not await is still running. */
  surge(): Promise<void> {
    const [endMs, enough] = [performance.now() + SURGE.ms, this.acknowledged.size + SURGE.records];
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#onSurge = undefined;
        resolve();
      };
      const timer = setTimeout(end, SURGE.timeoutMs);
      this.#onSurge = () => {
        if (this.acknowledged.size >= enough || performance.now() >= endMs) end();
      };
    });
  }

  /** Sends one more record through a node, even while the load is idle. @returns undefined if its producer is not connected */
  send(id: number): Sending | undefined {
    return this.#senders.get(id)?.();
  }

  /** Stops sending until `resume`, and resolves when every send has an outcome. The last operation is a send. */
  async idle(): Promise<void> {
    await this.answers();
    this.#isIdle = true;
    while (this.#inFlight > 0) await delay(BURST_MS);
  }

  /** Returns to the ordinary load. */
  resume(): void {
    this.#isIdle = false;
    this.#consumers.release();
  }

  /** Notes the position of each consumer of a log, for `reread`. */
  mark(): void {
    for (const reader of this.#readers) reader.mark();
  }

  /**
   * Makes the consumers of these nodes read again all records since the call of `mark`. The promise stays pending while one of them gets
   * no answer.
   */
  async reread(ids: readonly number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.#readers[id - 1]!.rewind()));
  }

  /** Disconnects the clients of a node, or lets them return. */
  setAway(id: number, isAway: boolean): void {
    this.#nodes[id - 1]!.isAway = isAway;
  }

  /** Resolves when every send has an outcome. */
  async stop(): Promise<void> {
    this.#isProducing = false;
    this.#isConsuming = false;
    await Promise.all([...this.#producing, ...this.#consuming]);
  }

  /** Finds out which of the records acknowledged so far are left, and tells `losses`. */
  async audit(): Promise<void> {
    if (this.isQueue) {
      const begin = performance.now();
      await this.#catchUp();
      return this.#drain(begin);
    }
    // The producers rest, since a server that they saturate could not answer a read in time.
    await this.idle();
    await this.readAll();
    this.resume();
  }

  /**
   * Stops the load once every node works, and reads the whole log through each node, or empties the queue.
   * @returns how many acknowledged records some node lacks
   */
  async finish(): Promise<number> {
    await this.answers();
    if (this.isQueue) {
      await this.#catchUp();
      this.#isProducing = false;
      await Promise.all(this.#producing);
      await this.#drain(performance.now());
      await this.stop();
    } else {
      await this.stop();
      await this.readAll((read) => this.#observer.read?.(read));
    }
    return this.losses.lost.length;
  }

  /** Reads each node's whole log. It may lag, so reading continues up to every producer's last acknowledged record. */
  async readAll(onRead?: (read: Read) => void): Promise<void> {
    const begin = performance.now();
    const isEnough = (values: ReadonlySet<string>, { from, next }: Read): boolean =>
      next === from && [...this.#last.values()].every(({ value }) => values.has(value));
    const found: Set<string>[] = [];
    for (const reader of this.#readers) found.push(await reader.readAll(isEnough, COPIES_MAX * this.#sends, onRead));
    this.#served = found;
    this.losses.audited(begin, (value) => found.every((values) => values.has(value)));
  }

  /** Which nodes served a record in the last complete read of the log, and which did not. Both lists are empty if the target is a queue. */
  copiesOf(value: string): { have: number[]; lack: number[] } {
    const ids = this.#cluster.nodeIds.slice(0, this.#served.length);
    const has = (id: number): boolean => this.#served[id - 1]!.has(value);
    return { have: ids.filter(has), lack: ids.filter((id) => !has(id)) };
  }

  #untilDelivery(isDone: () => boolean): Promise<void> {
    return this.#nodes[0]!.until('read', 'a delivery from receive()', isDone);
  }

  /**
   * Waits until the queue delivers a message that is sent from now on. A long backlog may take longer than the patience. Meanwhile the
   * producers send one message at a time, or slower consumers would meet a longer backlog after each fault.
   */
  async #catchUp(): Promise<void> {
    this.#isCatchingUp = true;
    for (const sends = this.#sends; this.#consumers.newest < sends; ) {
      const { newest } = this.#consumers;
      await this.#untilDelivery(() => this.#consumers.newest > newest);
    }
    this.#isCatchingUp = false;
  }

  /** Waits for the messages that were confirmed before `begin`, for as long as some keep arriving. The rest are lost. */
  async #drain(begin: number): Promise<void> {
    let [left, sinceMs] = [0, 0];
    for (;;) {
      const { count, isExcused } = this.losses.awaited(begin);
      if (count === 0) return;
      // A message is withheld only while consumers are there to take it.
      const failing = this.#nodes.find(({ errors }) => errors.read !== undefined);
      if (failing && performance.now() - begin > this.#cluster.patienceMs) {
        throw new VarveError('TIMEOUT', `the consumers of node ${failing.id} keep failing: ${failing.errors.read}`);
      }
      if (failing || count !== left) [left, sinceMs] = [count, performance.now()];
      const waitMs = isExcused ? PERMITTED_LOSS_WAIT_MS : this.#cluster.patienceMs * REDELIVERY_SHARE;
      if (performance.now() - sinceMs > waitMs) return this.losses.audited(begin, () => false);
      await this.#cluster.module.failure.or(delay(BURST_MS));
    }
  }

  async #produce(node: NodeClients, { client, isWanted }: Connection, intervalMs: number): Promise<void> {
    const inFlight = new Set<Promise<boolean>>();
    let error: unknown;
    const isOpen = (): boolean => isWanted() && error === undefined;
    const surge = (): void => {
      while (this.#onSurge !== undefined && isOpen() && inFlight.size < SURGE.window) send();
    };
    const send = (): Sending => {
      const sequence = this.#sends++;
      this.#inFlight++;
      const isAcknowledged: Promise<boolean> = this.#send(node, client, sequence)
        .then(
          () => true,
          (cause: unknown) => {
            error ??= cause;
            return false;
          },
        )
        .finally(() => {
          this.#inFlight--;
          inFlight.delete(isAcknowledged);
          surge();
        });
      inFlight.add(isAcknowledged);
      return { identity: `p${client}-${sequence}`, isAcknowledged };
    };
    this.#senders.set(node.id, () => (isOpen() ? send() : undefined));
    for (let dueMs = performance.now(); isOpen(); await delay(BURST_MS)) {
      const window = this.#isCatchingUp ? 1 : this.#windows[node.id - 1]!.size;
      for (const nowMs = performance.now(); dueMs <= nowMs; dueMs += intervalMs) {
        if (inFlight.size < window && !this.#isIdle) send();
      }
      surge();
    }
    await Promise.all(inFlight);
    if (error !== undefined) throw error;
  }

  async #send(node: NodeClients, client: number, sequence: number): Promise<void> {
    const producer = `p${client}`;
    const send = { producer, node: node.id, value: `${producer}-${sequence}`, begin: performance.now() };
    const window = this.#windows[node.id - 1]!;
    this.#observer.sending?.(send.value);
    const offset = await this.#cluster.module
      .call(CALL_MS, 'send', client, producer, sequence)
      .catch((error: Error) => {
        node.errors.send = error.message;
        window.settled(performance.now() - send.begin, false);
        this.failedSends++;
        this.#observer.sent?.({ ...send, outcome: 'unknown', note: error.message });
        throw error;
      });
    window.settled(performance.now() - send.begin, true);
    const sent: Sent = { ...send, outcome: 'ok', ...(offset !== undefined && { offset }) };
    if (!this.hasAnswered(node.id, sent.begin)) this.#last.set(node.id, sent);
    node.errors.send = undefined;
    this.acknowledged.add(sent.value);
    this.losses.acknowledged(sent.value, sent.begin, performance.now());
    this.#observer.sent?.(sent);
    this.#onSurge?.();
  }
}
