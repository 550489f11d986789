/**
 * Bounds the heap that the producer state of all logs of a store takes. Clients can make up producer ids, and an evicted producer's retry
 * is stored twice, so eviction targets the source of the ids: the topic that holds most state, and its largest partitions. A topic below
 * an equal share loses only producers that are too old to retry.
 */
import { defaultMemoryLimitBytes } from '../../system/memory-limit.js';
import { TxnIndexCache } from './txn-index-cache.js';

/** The fraction of the node's memory limit that producer state may take. */
const SHARE = 1 / 8;
/** The part of the limit that one eviction frees, small enough to keep the pause short. */
const STEP = 1 / 256;
/** New transactions are refused at this multiple of the limit, since open or uncommitted state cannot be evicted. */
const OVERDRAFT = 1.25;
/** Producer expiry when memory is short: Kafka's longest transaction, far above its clients' delivery timeout. */
const SHORT_EXPIRATION_MS = 15 * 60_000;

/** One log's producer state. */
export interface ProducerHolder {
  readonly bytes: number;
  /** Evicts some producers, if possible. */
  evict(): void;
}

export interface ProducerAccount {
  /** Reports that the size of a log's producer state has changed by this many bytes. */
  add(bytes: number): void;
  /** Evicts producers if the store is over its memory limit. Call it only while every log's producer state is consistent. */
  enforce(): void;
  isOverdrawn(): boolean;
  close(): void;
}

interface Topic {
  bytes: number;
  readonly holders: Set<ProducerHolder>;
}

const largestFirst = <T extends { readonly bytes: number }>(all: Iterable<T>): T[] =>
  [...all].filter(({ bytes }) => bytes > 0).sort((a, b) => b.bytes - a.bytes);

export class ProducerMemory {
  readonly txnIndexes: TxnIndexCache = new TxnIndexCache(() => this.#limitBytes / 4);
  readonly #topics = new Map<string, Topic>();
  #defaultBytes: number | undefined;
  /** Returns the node's memory limit, of which producer state may take a share. A node replaces this default with its own. */
  memoryLimitBytes = (): number => (this.#defaultBytes ??= defaultMemoryLimitBytes());
  #bytes = 0;
  /** After an eviction that freed too little, the next one waits until the state has grown by this much. */
  #graceBytes = 0;
  /** Each topic's fair share of the limit, as of the last eviction. */
  #shareBytes = Number.POSITIVE_INFINITY;

  get bytes(): number {
    return this.#bytes + this.txnIndexes.bytes;
  }

  get #limitBytes(): number {
    return SHARE * this.memoryLimitBytes();
  }

  expirationMs(configuredMs: number): number {
    return this.#bytes > 0.75 * this.#limitBytes ? Math.min(configuredMs, SHORT_EXPIRATION_MS) : configuredMs;
  }

  open(topicId: string, holder: ProducerHolder): ProducerAccount {
    const topic = this.#topics.get(topicId) ?? { bytes: 0, holders: new Set() };
    this.#topics.set(topicId, topic);
    topic.holders.add(holder);
    const add = (bytes: number): void => {
      topic.bytes += bytes;
      this.#bytes += bytes;
      if (bytes > 0) this.#graceBytes -= bytes;
    };
    add(holder.bytes);
    return {
      add,
      enforce: () => {
        if (this.#bytes > 0 && this.#bytes > this.#limitBytes && this.#graceBytes <= 0) this.evict();
      },
      isOverdrawn: () => this.#bytes > OVERDRAFT * this.#limitBytes && topic.bytes > this.#shareBytes,
      close: () => {
        add(-holder.bytes);
        topic.holders.delete(holder);
        if (topic.holders.size === 0) this.#topics.delete(topicId);
      },
    };
  }

  /** Evicts producers from the topics above their fair share, until the total is below the limit if possible. */
  evict(): void {
    if (this.#bytes <= this.#limitBytes) return;
    const targetBytes = (1 - STEP) * this.#limitBytes;
    const topics = largestFirst(this.#topics.values());
    this.#shareBytes = equalShare(topics, targetBytes);
    for (const topic of topics) {
      const isDone = (): boolean => this.#bytes <= targetBytes || topic.bytes <= this.#shareBytes;
      if (isDone()) break;
      const holders = largestFirst(topic.holders);
      const shareBytes = equalShare(holders, this.#shareBytes);
      for (const holder of holders) {
        for (let before = Infinity; holder.bytes > shareBytes && holder.bytes < before && !isDone(); holder.evict()) {
          before = holder.bytes;
        }
      }
    }
    this.#graceBytes = this.#bytes > this.#limitBytes ? 8 * STEP * this.#limitBytes : 0;
  }
}

/** The max-min fair share: the bytes that each large topic may keep if the small ones keep all they have. */
function equalShare(descending: readonly { readonly bytes: number }[], totalBytes: number): number {
  let left = totalBytes;
  let count = descending.length;
  while (count > 1 && descending[count - 1]!.bytes <= left / count) left -= descending[--count]!.bytes;
  return left / count;
}
