/** The Kafka consumers of a torture run, all read-committed. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Consumer, EachBatchPayload, TopicPartitionOffset } from 'kafkajs';
import type { ReadRecord } from '../../checker/operation.js';
import { identityOf } from '../../../harness/identified-value.js';
import { connected, consumeUntil, nameOf, RETRY, type Run, SHORTEST_BACKOFF_MS, Sessions } from './clients.js';

const FETCH_OFFSETS_MS = 200;
/** A member leaves after about this long, and a new one joins. */
const MEMBERSHIP_MS = 10_000;

/**
 * A consumer group that commits after every batch. The history records it as one consumer: after a rebalance it may
 * read records again, but its members together must not skip any.
 */
export class ReadingGroup {
  readonly id: string;
  readonly members: readonly Sessions[];
  readonly #run: Run;
  readonly #isFinal: boolean;
  /** By partition, the offset after the last record that any member has read. */
  readonly #furthest = new Map<string, number>();

  /** @param isFinal true if nothing is written any more, and one member reads everything once */
  constructor(run: Run, id: string, isFinal: boolean) {
    this.id = id;
    this.#run = run;
    this.#isFinal = isFinal;
    this.members = Array.from(
      { length: isFinal ? 1 : 2 },
      (_, i) => new Sessions(run, `${id}-${i + 1}`, () => this.#session(i)),
    );
  }

  hasPassed(partition: string, offset: number): boolean {
    return (this.#furthest.get(partition) ?? 0) > offset;
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
  }

  #session(member: number): Promise<void> {
    const { kafka, cluster, random, count } = this.#run;
    const consumer = kafka.consumer({
      groupId: this.id,
      sessionTimeout: 6000,
      rebalanceTimeout: 6000,
      heartbeatInterval: 300,
      maxWaitTimeInMs: 200,
      allowAutoTopicCreation: false,
      retry: { ...RETRY, restartOnFailure: async () => false },
    });
    consumer.on(consumer.events.GROUP_JOIN, () => count('group joins'));
    return connected(consumer, async () => {
      await consumer.subscribe({ topics: [...cluster.topics], fromBeginning: true });
      const leavesAt = this.#isFinal
        ? Number.POSITIVE_INFINITY
        : performance.now() + MEMBERSHIP_MS * (0.5 + random.next());
      await consumeUntil(
        consumer,
        { autoCommit: false, eachBatch: (payload) => this.#onBatch(consumer, payload) },
        () => this.members[member]!.isStopping || performance.now() >= leavesAt,
      );
    });
  }

  async #onBatch(consumer: Consumer, { batch }: EachBatchPayload): Promise<void> {
    const { history, tally } = this.#run;
    const records = batch.messages.map(({ offset, value }): ReadRecord => [Number(offset), identityOf(value)]);
    if (records.length === 0) return;
    const partition = `${batch.topic}-${batch.partition}`;
    const furthest = this.#furthest.get(partition) ?? 0;
    const [from, next] = [Math.min(furthest, records[0]![0]), records.at(-1)![0] + 1];
    this.#furthest.set(partition, Math.max(furthest, next));
    tally.read += records.length;
    history.add({ op: 'seek', partition, consumer: this.id, offset: from });
    const final = this.#isFinal;
    history.add({ op: 'poll', partition, consumer: this.id, from, next, records, isolation: 'read_committed', final });

    const line = { op: 'commit-offset', group: this.id, partition, offset: next, begin: history.now } as const;
    let isAcknowledged = false;
    try {
      isAcknowledged = await commit(consumer, { topic: batch.topic, partition: batch.partition, offset: `${next}` });
    } finally {
      if (isAcknowledged) history.add(line);
      // Also record an unknown outcome for a slow commit: it may have been retried, with one attempt still in flight.
      if (!isAcknowledged || history.now - line.begin >= SHORTEST_BACKOFF_MS)
        history.add({ ...line, outcome: 'unknown' });
    }
  }
}

/**
 * Once a consumer is stopping, kafkajs's `commitOffsets` also resolves if the commit failed or was never sent. Only its event
 * says that the broker has acknowledged it.
 * @returns whether the commit was acknowledged
 */
export async function commit(consumer: Consumer, wanted: TopicPartitionOffset): Promise<boolean> {
  let isAcknowledged = false;
  const stopListening = consumer.on(consumer.events.COMMIT_OFFSETS, ({ payload: { topics } }) => {
    const partitions = topics.find(({ topic }) => topic === wanted.topic)?.partitions ?? [];
    isAcknowledged ||= partitions.some(
      ({ partition, offset }) => Number(partition) === wanted.partition && String(offset) === wanted.offset,
    );
  });
  await consumer.commitOffsets([wanted]).finally(stopListening);
  return isAcknowledged;
}

/** Keeps asking for the committed offsets of these groups. */
export function watchOffsets(run: Run, groups: readonly string[]): Sessions {
  const { kafka, cluster, history } = run;
  const sessions: Sessions = new Sessions(run, 'offset-watcher', () => {
    const admin = kafka.admin({ retry: RETRY });
    return connected(admin, async () => {
      for (let turn = 0; !sessions.isStopping; turn++) {
        const group = groups[turn % groups.length]!;
        const begin = history.now;
        const topics = await admin.fetchOffsets({ groupId: group, topics: [...cluster.topics] });
        for (const place of cluster.partitions) {
          const found = topics.find(({ topic }) => topic === place.topic)?.partitions;
          const offset = Number(found?.find(({ partition }) => partition === place.partition)?.offset ?? -1);
          history.add({
            op: 'fetch-offset',
            group,
            partition: nameOf(place),
            offset: offset < 0 ? null : offset,
            begin,
          });
        }
        await delay(FETCH_OFFSETS_MS / groups.length);
      }
    });
  });
  return sessions;
}
