/** The clients of a target: the load of a recording, and the reading of all that a restarted broker has. */
import { setTimeout as delay } from 'node:timers/promises';
import { identifiedValue } from '../../harness/identified-value.js';
import { CALL_MS, type TargetCluster } from '../../harness/target/target-cluster.js';
import { VarveError } from '../../src/errors/errors.js';
import { quoted, RunError } from '../outcome/outcome.js';
import { type Ledger, replyMs } from './ledger.js';

/** The sends of a round. A lone one leaves the broker idle; the others are staggered, so that some arrive during a sync. */
const ROUNDS = [1, 6, 7, 1, 8] as const;
const STAGGER_MS = 8;
const POLL_MS = 10;
const RETRY_MS_MAX = 500;
/** The time that a queue gets to deliver a missing message, as `TargetQueueClient.close` says. */
const REDELIVERY_MS = 10_000;
/** A read is endless once it returns this many times more records than were sent. */
const COPIES_MAX = 10;

/** A record or message, as a broker serves it. */
export interface Served {
  readonly identity: string;
  readonly offset?: number;
}

/** All that one node serves. */
export interface Reading {
  readonly served: readonly Served[];
  /** The records that the node has acknowledged meanwhile. There are several if the reading had to be repeated. */
  readonly markers: readonly string[];
}

export class Clients {
  readonly #cluster: TargetCluster;
  readonly #patienceMs: number;
  readonly #nodeIds: readonly number[];
  readonly #counts: { clients: number; sends: number };
  #isQueue = false;

  constructor(
    cluster: TargetCluster,
    patienceMs: number,
    nodeIds = cluster.nodeIds,
    counts = { clients: 0, sends: 0 },
  ) {
    this.#cluster = cluster;
    this.#patienceMs = patienceMs;
    this.#nodeIds = nodeIds;
    this.#counts = counts;
  }

  /** The clients of some nodes, for which the others need not run. */
  of(nodeIds: readonly number[], patienceMs = this.#patienceMs): Clients {
    return new Clients(this.#cluster, patienceMs, nodeIds, this.#counts);
  }

  /** Avoids the producers of a kept image, which come from another run. */
  continueAfter({ entries }: Ledger): void {
    for (const identity of entries.keys())
      this.#counts.clients = Math.max(this.#counts.clients, Number.parseInt(identity.slice(1), 10));
  }

  /** Waits until each node has acknowledged a record, or until that `isHopeless`. @throws RunError */
  async ready(ledger: Ledger, isHopeless: () => boolean): Promise<void> {
    for (const id of this.#nodeIds) await this.#retry(id, (client) => this.#send(client, ledger), isHopeless);
  }

  /** Sends and consumes through every node. @throws RunError if a node exits */
  async load(ledger: Ledger, bytesMin: number, isDone: () => boolean): Promise<void> {
    const run = async (client: number, reader: number): Promise<void> => {
      const consumer = { next: 0, held: [] };
      for (let round = 0; !isDone(); round++) {
        const count = ROUNDS[round % ROUNDS.length]!;
        const sends = Array.from({ length: count }, (_, i) =>
          delay(i * STAGGER_MS).then(() => this.#send(client, ledger, bytesMin)),
        );
        const reads = delay(2 * STAGGER_MS).then(() =>
          count > 1 ? this.#consume(reader, consumer, ledger) : undefined,
        );
        await whenSettled([...sends, reads]);
        await delay(POLL_MS);
      }
    };
    await whenSettled(this.#nodeIds.map((id) => this.#retry(id, run, isDone)));
  }

  /**
   * Reads a log through each node, or drains a queue. A new record marks the end, and shows that the broker still accepts writes.
   * @throws RunError
   */
  async readAll(ledger: Ledger, owed: readonly string[]): Promise<Reading[]> {
    const all: Reading[] = [];
    for (const id of this.#nodeIds) {
      const served: Served[] = [];
      const markers: string[] = [];
      const missing = new Set(owed);
      await this.#retry(id, async (client, reader) => {
        const marker = await this.#send(client, ledger);
        markers.push(marker);
        missing.add(marker);
        let hasMarker = false;
        for (let lastMs = performance.now(); served.length <= COPIES_MAX * ledger.entries.size; ) {
          const more = await this.#take(reader, (served.at(-1)?.offset ?? -1) + 1);
          served.push(...more);
          for (const { identity } of more) missing.delete(identity);
          if (more.some(({ identity }) => !ledger.entries.has(identity))) return;
          hasMarker ||= more.some(({ identity }) => identity === marker);
          if (more.length > 0) lastMs = performance.now();
          const quietMs = performance.now() - lastMs;
          if (hasMarker && (!this.#isQueue || missing.size === 0 || quietMs > REDELIVERY_MS)) return;
          if (quietMs > CALL_MS) throw new VarveError('TIMEOUT', `it acknowledged ${marker}, but does not serve it`);
          if (more.length === 0) await delay(POLL_MS + quietMs / 8);
        }
      });
      all.push({ served, markers });
      if (this.#isQueue) break;
    }
    return all;
  }

  async #send(client: number, ledger: Ledger, bytesMin = 0): Promise<string> {
    while (identifiedValue('', this.#counts.sends).length < bytesMin) this.#counts.sends++;
    const sequence = this.#counts.sends++;
    const identity = `p${client}-${sequence}`;
    const entry = ledger.add(identity, Date.now());
    entry.offset = (await this.#cluster.module.call(CALL_MS, 'send', client, `p${client}`, sequence)) ?? entry.offset;
    entry.acknowledgedMs = replyMs();
    return identity;
  }

  /** Reads a log's tail. Of a queue it acknowledges little, which leaves a backlog and unacknowledged deliveries. */
  async #consume(
    client: number,
    consumer: { next: number; held: { tag: number; identity: string }[] },
    ledger: Ledger,
  ): Promise<void> {
    const { module } = this.#cluster;
    if (!this.#isQueue) {
      for (const { identity, offset } of await this.#take(client, consumer.next)) {
        consumer.next = offset! + 1;
        ledger.read(identity, offset);
      }
      return;
    }
    for (let i = 0; i < 3 && consumer.held.length < 3; i++) {
      consumer.held.push(...(await module.call(CALL_MS, 'receive', client)));
    }
    for (const { tag, identity } of consumer.held.splice(0, 2)) {
      ledger.served(identity);
      const entry = ledger.entries.get(identity);
      if (entry === undefined) continue;
      entry.settlingMs = Math.min(entry.settlingMs, Date.now());
      if (await module.call(CALL_MS, 'ack', client, tag)) entry.settledMs = replyMs();
    }
  }

  async #take(client: number, from: number): Promise<Served[]> {
    const { module } = this.#cluster;
    if (!this.#isQueue) {
      return (await module.call(CALL_MS, 'read', client, from)).map(([offset, identity]) => ({ identity, offset }));
    }
    const deliveries = await module.call(CALL_MS, 'receive', client);
    // A message counts as served even if its acknowledgement fails, which may still have removed it.
    await Promise.allSettled(deliveries.map(({ tag }) => module.call(CALL_MS, 'ack', client, tag)));
    return deliveries.map(({ identity }) => ({ identity }));
  }

  /** Runs `work` with new pairs of clients until it succeeds. */
  async #retry(
    id: number,
    work: (sender: number, reader: number) => Promise<unknown>,
    isDone = () => false,
  ): Promise<void> {
    const { module, contexts } = this.#cluster;
    for (const beganMs = performance.now(); !isDone(); ) {
      const pair = [++this.#counts.clients, ++this.#counts.clients] as const;
      try {
        for (const client of pair) this.#isQueue = await module.call(CALL_MS, 'connect', client, contexts[id - 1]!);
        await work(...pair);
        return;
      } catch (error) {
        if (!(error instanceof VarveError) || error.code === 'INVALID_CONFIG') throw error;
        const ended = this.#nodeIds.map((one) => this.#cluster.node(one)).find(({ isRunning }) => !isRunning);
        if (ended) {
          throw new RunError('crash', [`${ended.name} exits`, ...quoted(ended.lastWords())].join('\n'));
        }
        if (performance.now() - beganMs > this.#patienceMs) {
          throw new RunError(
            'liveness',
            `node ${id} does not work after ${this.#patienceMs / 1000} s: ${error.message}`,
          );
        }
      } finally {
        await Promise.allSettled(pair.map((client) => module.call(RETRY_MS_MAX, 'close', client)));
      }
      await delay(Math.min(RETRY_MS_MAX, 2 * POLL_MS + (performance.now() - beganMs) / 8));
    }
  }
}

/** Like `Promise.all`, but leaves nothing running when it rejects. */
async function whenSettled(promises: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(promises);
  await Promise.all(promises);
}
