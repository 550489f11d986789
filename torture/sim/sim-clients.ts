/**
 * The workload of a simulated cluster, over real connections: producers, and consumers that read from the beginning. Their
 * results go to the referee, and into the history.
 */
import assert from 'node:assert/strict';
import { checkFetched } from '../../src/client/consumer/fetched-batches.js';
import type { Partition } from '../../src/cluster/partition/types.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { crcAt } from '../../src/record/record-batch.js';
import type { Connection } from '../../src/rpc/connection.js';
import { dial } from '../../src/rpc/dial.js';
import {
  FrameType,
  type ListOffsetsReplyHeader,
  type MetadataReplyHeader,
  type ProduceReplyHeader,
} from '../../src/rpc/protocol.js';
import type { Transport } from '../../src/rpc/transport.js';
import { inNextTurn, WriteScheduler } from '../../src/rpc/write-scheduler.js';
import type { Prng } from '../../harness/prng.js';
import type { PartitionReferee } from './cluster-referee.js';
import { lowestRaw, toDense } from './seen-batches.js';
import type { SimNode } from './sim-node.js';
import { readRecords, type SimHistory } from './sim-history.js';

export interface ClientContext {
  readonly environment: Environment;
  readonly transport: Transport;
  readonly random: Prng;
  readonly clusterId: string;
  readonly nodes: readonly { readonly id: number; readonly host: string; readonly port: number }[];
  readonly simNodes: readonly SimNode[];
  readonly history: SimHistory;
  /** Called when the client's producers send. */
  readonly onSending: () => void;
  /** Whether the leader's log is corrupted and no other replica can take over. Only then may a consumer notice corruption. */
  readonly leadsDamaged: (node: number, partition: number) => boolean;
}

const REQUEST_TIMEOUT_MS = 3000;
const FETCH_WAIT_MS = 500;
/** Errors that mean no effect, so even a non-idempotent producer may retry. */
const REFUSED: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'CONNECTION_LOST',
  'OVERLOADED',
  'CLOSED',
  'DISK_FULL',
  'DISK_FAILED',
]);
export const PASSING: ReadonlySet<string> = new Set([...REFUSED, 'OUTCOME_UNKNOWN', 'TIMEOUT']);

/** The connections of one client process. */
export class SimClient {
  readonly context: ClientContext;
  readonly #scheduler: WriteScheduler;
  readonly #connections = new Map<number, Promise<Connection>>();
  #pause: Promise<void> | undefined;

  constructor(context: ClientContext) {
    this.context = context;
    this.#scheduler = new WriteScheduler(inNextTurn(context.environment));
  }

  /** Waits between bursts. All of the client's producers share the wait, so their batches travel together, as with a linger time. */
  pause(meanMs: number): Promise<void> {
    const { environment, random, onSending } = this.context;
    this.#pause ??= sleep(environment, random.next() * 2 * meanMs).then(() => {
      this.#pause = undefined;
      onSending();
    });
    return this.#pause;
  }

  async request(node: number, type: number, header: readonly unknown[], bodies: readonly Buffer[] = []) {
    const connection = await this.#connection(node);
    return connection.request(type, header, bodies, { timeoutMs: REQUEST_TIMEOUT_MS });
  }

  /** Sends a one-way request. @returns false if the connection refused it */
  async send(node: number, type: number, header: readonly unknown[], bodies: readonly Buffer[]): Promise<boolean> {
    const connection = await this.#connection(node);
    return connection.send(type, header, bodies);
  }

  /**
   * Calls a partition inside a node's process, as a broker would; the node forwards the call to the leader. A dead or
   * paused process never answers.
   */
  call<T>(id: number, { topic, partition }: Place, call: (partition: Partition) => Promise<T>): Promise<T> {
    const { environment, simNodes } = this.context;
    const { node, machine } = simNodes[id - 1]!;
    return new Promise((resolve, reject) => {
      if (node === undefined) throw new VarveError('CONNECTION_LOST', `node ${id} is down`);
      const timer = environment.after(REQUEST_TIMEOUT_MS, () =>
        reject(new VarveError('OUTCOME_UNKNOWN', `node ${id} did not answer`)),
      );
      const answer = (settle: () => void): void => {
        environment.cancel(timer);
        environment.nextTurn(settle);
      };
      machine.process!.environment.nextTurn(() => {
        call(node.partition(topic, partition, { forward: true })).then(
          (result) => answer(() => resolve(result)),
          (error: unknown) => answer(() => reject(error)),
        );
      });
    });
  }

  /** Asks a random node for the leader; 0: unknown. */
  async leaderOf(topic: string, partition: number): Promise<number> {
    const { nodes, random } = this.context;
    try {
      const { header } = await this.request(random.pick(nodes).id, FrameType.Metadata, [[topic]]);
      return (header as MetadataReplyHeader)[2][0]![3][partition]![0];
    } catch (error) {
      checkPassing(error);
      return 0;
    }
  }

  #connection(node: number): Promise<Connection> {
    let connection = this.#connections.get(node);
    if (connection === undefined) {
      connection = this.#dial(node);
      this.#connections.set(node, connection);
    }
    return connection;
  }

  async #dial(id: number): Promise<Connection> {
    const { environment, transport, clusterId, nodes } = this.context;
    const { host, port } = nodes.find((node) => node.id === id)!;
    try {
      const { connection } = await dial({
        host,
        port,
        handshake: { kind: 'client', channel: 'client', clusterId, nodeId: 0, directoryId: '', incarnation: '' },
        timeoutMs: 2000,
        transport,
        connection: { environment, scheduler: this.#scheduler },
        onOpen: ({ connection: open }) => {
          open.onClose = () => this.#connections.delete(id);
        },
      });
      return connection;
    } catch (error) {
      this.#connections.delete(id);
      // The request was never sent.
      const { code, message } = error as VarveError;
      throw new VarveError(code === 'TIMEOUT' ? 'CONNECTION_LOST' : code, message);
    }
  }
}

/** Returns the code of a transient error, and rethrows any other. */
export function checkPassing(error: unknown): string {
  if (!(error instanceof VarveError) || !PASSING.has(error.code)) throw error;
  return error.code;
}

export interface Place {
  readonly topic: string;
  readonly partition: number;
  readonly referee: PartitionReferee;
}

/**
 * Idempotent producers have acks 'all' and send a batch until it is acknowledged; plain ones do not retry after an unknown
 * outcome. Transactional ones are idempotent, write through any node's `Partition`, and commit or abort what they have written.
 */
export type ProducerKind = 'idempotent' | 'transactional' | 'plain-all' | 'plain-1' | 'plain-0';

export interface ProducerOptions {
  readonly id: number;
  readonly kind: ProducerKind;
  /** Mean time between the client's bursts. */
  readonly pauseMs: number;
}

/** Batches in flight per producer, up to the log's deduplication window. */
const IN_FLIGHT = [1, 2, 4, 5] as const;
export const MEAN_IN_FLIGHT = 3;

interface Sending {
  readonly batch: Buffer;
  readonly values: string[];
  readonly begin: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  /** The preceding batch, which may still be in flight. */
  readonly previous: Sending | undefined;
  attempts: number;
  /** The node that the batch was last sent to. */
  leader: number;
  outcome: Promise<void> | undefined;
  isOver: boolean;
}

export class SimProducer {
  readonly #client: SimClient;
  readonly #place: Place;
  readonly #options: ProducerOptions;
  readonly #builder = new BatchBuilder();
  /** The number of records so far, which also determines the next value. */
  #sequence = 0;
  #epoch = 0;
  /** The sequence number of the first record in the current producer epoch. */
  #epochStart = 0;
  #leader = 0;
  #isStopped = false;
  acknowledged = 0;
  #hasEnded = false;

  constructor(client: SimClient, place: Place, options: ProducerOptions) {
    this.#client = client;
    this.#place = place;
    this.#options = options;
  }

  /** Whether the producer has nothing in progress. A transaction counts as open again if its marker was lost in an unclean recovery. */
  get isIdle(): boolean {
    return this.#hasEnded && !this.#place.referee.hasOpenTransaction(this.#options.id);
  }

  get #isNumbered(): boolean {
    return this.#options.kind === 'idempotent' || this.#options.kind === 'transactional';
  }

  /** Stops sending. Batches in flight still complete. */
  stop(): void {
    this.#isStopped = true;
  }

  async run(): Promise<void> {
    const { random, environment } = this.#client.context;
    const isTransactional = this.#options.kind === 'transactional';
    while (!this.#isStopped) {
      const { pauseMs } = this.#options;
      await (isTransactional ? sleep(environment, random.next() * 2 * pauseMs) : this.#client.pause(pauseMs));
      // The log accepts any sequence from an unknown producer, so the first batch is sent alone.
      const count = this.#sequence === this.#epochStart ? 1 : random.pick(IN_FLIGHT);
      const epoch = this.#epoch;
      const together: Sending[] = [];
      while (together.length < count) together.push(this.#next(together.at(-1)));
      for (const sending of together) sending.outcome = this.#send(sending);
      await Promise.all(together.map(({ outcome }) => outcome));
      if (epoch !== this.#epoch) this.#epochStart = this.#sequence;
      if (isTransactional && random.chance(0.4)) await this.#endTransaction();
    }
    this.#hasEnded = true;
    while (isTransactional) {
      if (!this.isIdle) await this.#endTransaction();
      await sleep(environment, REQUEST_TIMEOUT_MS);
    }
  }

  /** Commits or aborts at random. The transaction marker begins a new producer epoch (KIP-890), and is resent until acknowledged. */
  async #endTransaction(): Promise<void> {
    const { random, nodes, environment } = this.#client.context;
    const producerId = this.#options.id;
    const result = random.pick(['commit', 'abort'] as const);
    const marker = { producerId, producerEpoch: ++this.#epoch, coordinatorEpoch: 0, result };
    this.#epochStart = this.#sequence;
    for (;;) {
      try {
        const { baseOffset } = await this.#client.call(random.pick(nodes).id, this.#place, (partition) =>
          partition.endTransaction(marker),
        );
        return this.#place.referee.ended(baseOffset, producerId, result);
      } catch (error) {
        checkPassing(error);
      }
      await sleep(environment, 500 * random.next());
    }
  }

  async #send(sending: Sending): Promise<void> {
    const offset = await this.#sendUntilKnown(sending);
    sending.isOver = true;
    this.#record(sending, this.#client.context.history, offset);
  }

  #next(previous: Sending | undefined): Sending {
    const { environment, random, history } = this.#client.context;
    const { id, kind } = this.#options;
    const bytes = random.pick([10, 10, 100, 1000, 20_000]);
    const values = Array.from({ length: 1 + random.below(3) }, (_, i) => `${id}-${this.#sequence + i}`);
    for (const value of values) {
      this.#builder.append(environment.now(), null, `${value} `.padEnd(10 + random.below(bytes), '.'));
    }
    const number = { producerEpoch: this.#epoch, baseSequence: this.#sequence - this.#epochStart };
    const producer = { producerId: id, ...number, transactional: kind === 'transactional' };
    const batch = this.#builder.finish(this.#isNumbered ? producer : undefined);
    this.#sequence += values.length;
    return {
      batch,
      values,
      begin: history.now,
      previous,
      attempts: 0,
      leader: 0,
      outcome: undefined,
      isOver: false,
      ...number,
    };
  }

  /** @returns the offset; −1: acknowledged without one; undefined: unknown */
  async #sendUntilKnown(sending: Sending): Promise<number | undefined> {
    const { topic, partition, referee } = this.#place;
    const { kind, id } = this.#options;
    const { environment, random, nodes } = this.#client.context;
    for (let tries = 1; ; tries++) {
      if (this.#leader === 0 && kind === 'transactional') this.#leader = random.pick(nodes).id;
      if (this.#leader === 0) this.#leader = await this.#client.leaderOf(topic, partition);
      const leader = this.#leader;
      if (leader !== 0) {
        sending.attempts++;
        sending.leader = leader;
        const [code, message, offset] = await this.#attempt(sending);
        if (code === '') return offset;
        const isAhead = sending.previous?.isOver === false;
        if (code === 'OUT_OF_ORDER_SEQUENCE' && !isAhead && (referee.losses > 0 || referee.isLedByWord)) {
          // The earlier batches are lost or unreadable. Start a new epoch; this batch's outcome is unknown.
          this.#epoch++;
          return undefined;
        }
        // A stale leader may not have seen the preceding batch.
        const isBehind =
          code === 'OUT_OF_ORDER_SEQUENCE' && (isAhead || (kind !== 'transactional' && !referee.leads(leader)));
        assert(isBehind || PASSING.has(code), `${topic}-${partition}: producer ${id}: ${code}: ${message}`);
        if (this.#leader === leader) this.#leader = 0;
        if (!this.#isNumbered && !REFUSED.has(code)) return undefined;
      }
      // Keep retries in order.
      await sending.previous?.outcome;
      await sleep(environment, Math.min(500, 10 * 2 ** Math.min(tries, 10)) * random.next());
    }
  }

  async #attempt({ batch, leader }: Sending): Promise<readonly [code: string, message: string, offset: number]> {
    const { topic, partition } = this.#place;
    const { kind } = this.#options;
    const acks = kind === 'plain-0' ? 0 : kind === 'plain-1' ? 1 : -1;
    const header = [acks, REQUEST_TIMEOUT_MS, [[topic, partition, batch.length]]];
    try {
      if (kind === 'transactional') {
        const { baseOffset } = await this.#client.call(leader, this.#place, (each) => each.append(Buffer.from(batch)));
        return ['', '', baseOffset];
      }
      if (acks === 0) {
        const isTaken = await this.#client.send(leader, FrameType.Produce, header, [batch]);
        return [isTaken ? '' : 'CONNECTION_LOST', '', -1];
      }
      const reply = await this.#client.request(leader, FrameType.Produce, header, [batch]);
      const [code, message, offset] = (reply.header as ProduceReplyHeader)[0][0]!;
      return [code, message, offset];
    } catch (error) {
      const { code, message } = error as VarveError;
      return [code === 'OUT_OF_ORDER_SEQUENCE' ? code : checkPassing(error), message, -1];
    }
  }

  #record(sending: Sending, history: SimHistory, dense: number | undefined): void {
    const { batch, values, begin, attempts, leader, producerEpoch, baseSequence: sequence } = sending;
    const { id, kind } = this.#options;
    const { referee } = this.#place;
    if (dense !== undefined && (this.#isNumbered || kind === 'plain-all')) referee.acknowledged(dense, crcAt(batch, 0));
    const offset = dense === undefined || dense < 0 ? dense : referee.rawOffsetOf(dense, crcAt(batch, 0));
    assert(
      offset !== undefined || dense === undefined || referee.isHiddenOn(leader),
      `${referee.name}: acknowledged at offset ${dense}, and not stored there`,
    );
    // Record the epoch only for acks=1 sends: a duplicate may be answered in a later epoch than it was stored in.
    const isStoredNow = offset !== undefined && kind === 'plain-1';
    const epoch = isStoredNow ? referee.epochOf(leader, offset, crcAt(batch, 0)) : undefined;
    if (offset !== undefined) this.acknowledged++;
    history.add({
      op: 'send',
      partition: referee.name,
      producer: id,
      values,
      acks: kind === 'plain-0' ? 0 : kind === 'plain-1' ? 1 : 'all',
      // An unacknowledged send may take effect at any time.
      outcome: offset === undefined || kind === 'plain-0' ? 'unknown' : 'ok',
      ...(offset !== undefined && offset >= 0 && { offset }),
      ...(epoch !== undefined && { epoch }),
      ...(this.#isNumbered && {
        producerId: id,
        producerEpoch,
        sequence,
      }),
      attempts,
      begin,
    });
  }
}

/** Reads a partition from its beginning, for ever. */
export class SimConsumer {
  readonly #client: SimClient;
  readonly #place: Place;
  readonly #name: string;
  /** The consumer's position, as a raw offset. */
  offset = 0;
  fetches = 0;
  #rewindTo = Number.POSITIVE_INFINITY;

  constructor(client: SimClient, place: Place, name: string) {
    this.#client = client;
    this.#place = place;
    this.#name = name;
  }

  get hasAll(): boolean {
    const { committed, denseEnd } = this.#place.referee;
    return toDense(committed, this.offset) === denseEnd;
  }

  /** Seeks to this offset after the fetch in flight. */
  rewind(offset: number): void {
    this.#rewindTo = offset;
  }

  async run(): Promise<never> {
    const { environment, random, leadsDamaged } = this.#client.context;
    const { topic, partition, referee } = this.#place;
    let leader = 0;
    let losses = 0;
    for (;;) {
      if (losses !== referee.losses) {
        losses = referee.losses;
        this.#goBackTo(referee.committedEnd);
      }
      this.#goBackTo(this.#rewindTo);
      this.#rewindTo = Number.POSITIVE_INFINITY;
      try {
        if (leader === 0) leader = await this.#client.leaderOf(topic, partition);
        if (leader !== 0) {
          await this.#fetch(leader);
          continue;
        }
      } catch (error) {
        const { code } = error as VarveError;
        if (code === 'OFFSET_OUT_OF_RANGE') await this.#toStart(leader);
        else if (!(code === 'CORRUPT_LOG' && leadsDamaged(leader, partition))) checkPassing(error);
        leader = 0;
      }
      await sleep(environment, 20 + random.next() * 200);
    }
  }

  async #fetch(leader: number): Promise<void> {
    const { topic, partition, referee } = this.#place;
    const { random, history } = this.#client.context;
    const from = this.offset;
    const offset = toDense(referee.committed, from);
    const begin = history.now;
    const maxBytes = random.pick([1, 1000, 100_000]);
    const { losses } = referee;
    const reply = await this.#client.request(leader, FrameType.Fetch, [
      topic,
      partition,
      offset,
      maxBytes,
      1,
      FETCH_WAIT_MS,
    ]);
    // Ignore replies that may predate an unclean recovery, or come from a leader that missed one.
    if (losses !== referee.losses || (losses > 0 && !referee.leads(leader))) return;
    const { highWatermark, nextOffset } = checkFetched(referee.name, offset, reply.header, reply.body);
    const views = reply.body.length === 0 ? [] : [reply.body];
    const end = referee.read(views, offset);
    assert(nextOffset === end, `${referee.name}: next offset ${nextOffset} after batches to ${end}`);
    const { denseEnd } = referee;
    assert(highWatermark <= denseEnd, `${referee.name}: told ${highWatermark}; ${denseEnd} is committed`);
    const next = Math.max(from, lowestRaw(referee.committed, nextOffset));
    this.offset = next;
    this.fetches++;
    const records = readRecords(views, from);
    history.add({ op: 'poll', partition: referee.name, consumer: this.#name, from, next, records, begin });
  }

  #goBackTo(end: number): void {
    if (this.offset <= end) return;
    this.offset = end;
    this.#client.context.history.add({
      op: 'seek',
      partition: this.#place.referee.name,
      consumer: this.#name,
      offset: end,
    });
  }

  async #toStart(leader: number): Promise<void> {
    const { topic, partition, referee } = this.#place;
    try {
      const { header } = await this.#client.request(leader, FrameType.ListOffsets, [topic, partition, -2]);
      const start = lowestRaw(referee.committed, (header as ListOffsetsReplyHeader)[0]);
      // A stale leader may not have this offset yet. Never seek backwards.
      if (start <= this.offset) return;
      this.offset = start;
      const { history } = this.#client.context;
      history.add({ op: 'seek', partition: referee.name, consumer: this.#name, offset: start });
    } catch (error) {
      checkPassing(error);
    }
  }
}
