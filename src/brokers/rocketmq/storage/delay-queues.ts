/**
 * The queues in which a topic's delayed messages wait. A queue belongs to one topic id, and is deleted once that topic
 * is. A new topic of the same name never shares it, so a late deletion cannot take its messages.
 */
import { NO_CLIENT } from '../../../concurrency/change-origin.js';
import { type Node, Pacer, type Timer } from '../../../main.js';
import { type Queue, type QueueEngine, timerQueue } from '../../../queue/main.js';
import { type StoredTopic, storedTopic } from '../../../topic-access/stored-topic.js';
import { varveName } from './names.js';

export const ROUTER = 'rocketmq';
const PREFIX = '@rocketmq:delayed:';
const SWEEP_MS = { afterChange: 1000, regular: 60_000 };

/** Finds or declares the delay queue of a topic. @param name the topic's name as clients know it */
export function delayQueue(engine: QueueEngine, name: string, { topic, topicId }: StoredTopic): Queue | Promise<Queue> {
  const metadata = { topic, topicId };
  const fits = (queue: Queue): boolean => ownerOf(queue)?.topicId === topicId;
  const [plain, qualified] = [PREFIX + name, `${PREFIX}${name}@${topicId}`];
  const known = engine.topology.queue(qualified) ?? engine.topology.queue(plain);
  if (known !== undefined && fits(known)) return known;
  const declare = async (as: string): Promise<Queue> =>
    (await engine.declare(as, { ...timerQueue(ROUTER), metadata })).queue;
  return declare(plain).then((queue) => (fits(queue) ? queue : declare(qualified)));
}

/** Periodically deletes the delay queues of deleted topics. @returns a function that stops this */
export function sweepDelayQueues(node: Node, engine: QueueEngine): () => void {
  const { cluster, environment } = node;
  const isOrphan = (queue: Queue): boolean => {
    if (!queue.name.startsWith(PREFIX) || queue.name.endsWith('/refused')) return false;
    const owner = ownerOf(queue);
    const topic =
      owner === undefined
        ? cluster.view.topic(varveName(queue.name.slice(PREFIX.length)))
        : storedTopic(cluster.view, owner);
    return topic === undefined;
  };
  const sweep = async (): Promise<void> => {
    const suspects = await new Pacer(environment).filter(engine.topology.queues(), isOrphan);
    if (suspects.length === 0) return;
    await cluster.sync();
    await Promise.allSettled(suspects.filter(isOrphan).map((queue) => engine.delete(queue, {}, NO_CLIENT)));
  };
  let soon: Timer | undefined;
  const sweepSoon = (): void => {
    soon ??= environment.after(SWEEP_MS.afterChange, () => {
      soon = undefined;
      // Errors are ignored, since the next sweep tries again.
      sweep().catch(() => {});
    });
    soon.unref();
  };
  const regular = environment.every(SWEEP_MS.regular, sweepSoon);
  regular.unref();
  const unwatch = cluster.watch(sweepSoon);
  sweepSoon();
  return () => {
    unwatch();
    environment.cancel(regular);
    environment.cancel(soon);
  };
}

/**
 * The topic that owns a delay queue. Undefined for a queue declared before feature level 5, which gets no more messages from that level
 * on.
 */
function ownerOf({ settings }: Queue): StoredTopic | undefined {
  return settings.metadata as StoredTopic | undefined;
}
