/**
 * A compacted topic. A producer keeps writing and deleting a few keys, while replicas compact independently and suffer
 * corruption. At the end every replica must yield each key's last acknowledged value, and none for deleted keys.
 *
 * The referee and the model do not check this topic: they compare batches, which compaction changes.
 */
import assert from 'node:assert/strict';
import type { Node } from '../../src/cluster/node/node.js';
import { sleep } from '../../src/system/environment.js';
import type { Log } from '../../src/log/log.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { decodeBatch } from '../../src/record/decode.js';
import { batchSizeAt, isControlAt } from '../../src/record/record-batch.js';
import { FrameType, type ProduceReplyHeader } from '../../src/rpc/protocol.js';
import type { RottenPlace } from './disk-rot.js';
import { checkPassing, type SimClient } from './sim-clients.js';

export const KEYED_TOPIC = 'keyed';
const KEYS = 20;
const PRODUCER_ID = 900;
const PAUSE_MS = 150;
const VALUE_BYTES = 40_000;
const REQUEST_TIMEOUT_MS = 3000;

/** A replica's last observed state; its node may be down. */
interface SeenLog {
  readonly start: number;
  readonly durable: number;
  readonly committed: number;
}

export class KeyedTopic implements RottenPlace {
  readonly name = `${KEYED_TOPIC}-0`;
  readonly #client: SimClient;
  readonly #seen = new Map<number, SeenLog>();
  readonly #expected = new Map<string, string>();
  #sequence = 0;
  #isStopped = false;
  isIdle = false;
  readonly happened = { 'compacted logs': 0 };

  constructor(client: SimClient) {
    this.#client = client;
  }

  get committedEnd(): number {
    return Math.max(0, ...Array.from(this.#seen.values(), ({ committed }) => committed));
  }

  startOn(node: number): number {
    return this.#seen.get(node)?.start ?? 0;
  }

  hasDurably(node: number, from: number, to: number): boolean {
    const seen = this.#seen.get(node);
    return seen !== undefined && seen.start <= from && to <= seen.durable;
  }

  /** Called after each event of the node. */
  observe(id: number, node: Node): void {
    const { start, durable, highWatermark } = logOf(node);
    const seen = this.#seen.get(id);
    if (seen?.durable === durable && seen.committed === highWatermark) return;
    this.#seen.set(id, { start, durable, committed: highWatermark });
  }

  stop(): void {
    this.#isStopped = true;
  }

  async run(): Promise<void> {
    const { environment, random } = this.#client.context;
    while (!this.#isStopped) {
      await sleep(environment, random.next() * 2 * PAUSE_MS);
      const key = `key ${random.below(KEYS)}`;
      const value = random.chance(0.3) ? null : `${this.#sequence} `.padEnd(random.below(VALUE_BYTES) + 10, '.');
      const builder = new BatchBuilder();
      builder.append(environment.now(), key, value);
      const producer = { producerId: PRODUCER_ID, producerEpoch: 0, baseSequence: this.#sequence++ };
      await this.#send(builder.finish(producer));
      if (value === null) this.#expected.delete(key);
      else this.#expected.set(key, firstWord(value));
    }
    this.isIdle = true;
  }

  /** Retries until the batch is acknowledged with acks=all. */
  async #send(batch: Buffer): Promise<void> {
    const { environment, random } = this.#client.context;
    for (;;) {
      const leader = await this.#client.leaderOf(KEYED_TOPIC, 0);
      if (leader !== 0 && (await this.#isTaken(leader, batch))) return;
      await sleep(environment, 500 * random.next());
    }
  }

  async #isTaken(leader: number, batch: Buffer): Promise<boolean> {
    const header = [-1, REQUEST_TIMEOUT_MS, [[KEYED_TOPIC, 0, batch.length]]];
    try {
      const reply = await this.#client.request(leader, FrameType.Produce, header, [batch]);
      return (reply.header as ProduceReplyHeader)[0][0]![0] === '';
    } catch (error) {
      checkPassing(error);
      return false;
    }
  }

  isQuiet(nodes: readonly Node[]): boolean {
    const logs = nodes.map(logOf);
    const { end } = logs[0]!;
    return this.isIdle && logs.every((log) => log.end === end && log.highWatermark === end && log.health === 'sound');
  }

  /** Throws unless every replica yields the expected values. */
  check(nodes: readonly Node[]): void {
    const expected = Object.fromEntries([...this.#expected].sort());
    for (const node of nodes) {
      const log = logOf(node);
      if (!log.isOriginal(log.start)) this.happened['compacted logs']++;
      const found = Object.fromEntries([...fold(log)].sort());
      assert.deepEqual(found, expected, `${this.name} on node ${node.options.nodeId}: a reader comes to other values`);
    }
  }
}

function logOf(node: Node): Log {
  return node.replica(KEYED_TOPIC, 0).log;
}

/** Replays the log into the last value of each key. */
function fold(log: Log): Map<string, string> {
  const values = new Map<string, string>();
  for (let offset = log.start; offset < log.end; ) {
    const { views, nextOffset } = log.viewsFrom(offset, 2 ** 20);
    for (const view of views) {
      for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
        if (isControlAt(view, at)) continue;
        for (const { key, value } of decodeBatch(view, at)) {
          if (value === null) values.delete(String(key));
          else values.set(String(key), firstWord(value.toString('latin1')));
        }
      }
    }
    offset = nextOffset;
  }
  return values;
}

const firstWord = (value: string): string => value.slice(0, value.indexOf(' '));
