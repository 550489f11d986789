/** Finds and creates the topics that clients name. */
import { NO_CLIENT } from '../../../concurrency/change-origin.js';
import {
  type ClientAccess,
  type BatchBuilder,
  isReservedTopicName,
  type Node,
  type Partition,
  type TopicView,
  VarveError,
} from '../../../main.js';
import { whenLeadersKnown } from '../../../topic-access/view-waits.js';
import { quote, RemotingError, Status } from '../protocol/codes.js';
import { MessageQueue, ReadAhead } from './message-queue.js';
import { isTopicName, rocketmqName, varveName } from './names.js';

const REPLICAS = 3;
/** The largest message that a log accepts, which is also RocketMQ's limit for a body. */
const MAX_MESSAGE_BYTES = 4 * 1024 * 1024;
const CATCH_UP_MS = 2500;

export class Topics {
  readonly #node: Node;
  readonly #queues = new WeakMap<Partition, MessageQueue>();
  /** The queues of each topic view, cached so that a send need not look up its partition. */
  readonly #queuesOfView = new WeakMap<TopicView, MessageQueue[]>();
  readonly #newlyUsed: MessageQueue[] = [];
  readonly #readAhead: ReadAhead;
  readonly #spareBuilders: BatchBuilder[] = [];
  readonly #creating = new Map<string, Promise<TopicView>>();

  constructor(node: Node) {
    this.#node = node;
    this.#readAhead = new ReadAhead(node.environment);
  }

  /** Finds a topic in this node's view, which may be behind. The logs of state machines are hidden. */
  known(name: string): TopicView | undefined {
    const topic = this.#node.cluster.view.topic(varveName(name));
    return topic?.settings.machine === undefined ? topic : undefined;
  }

  /** The topics that clients can name. */
  async names(): Promise<string[]> {
    const { cluster } = this.#node;
    await cluster.sync({ timeoutMs: CATCH_UP_MS });
    const shown = cluster.view.topics.filter(
      ({ isInternal, settings }) => !isInternal && settings.machine === undefined,
    );
    return shown.map(({ name }) => rocketmqName(name)).filter(isTopicName);
  }

  /** Finds a topic, first catching up with the controller if this node does not know the topic or the given queue. */
  async find(name: string, queueId = 0): Promise<TopicView | undefined> {
    if (queueId >= (this.known(name)?.partitions.length ?? 0))
      await this.#node.cluster.sync({ timeoutMs: CATCH_UP_MS });
    return this.known(name);
  }

  /** @throws RemotingError */
  async require(name: string, queueId = 0): Promise<TopicView> {
    const topic = await this.find(name, queueId);
    if (topic === undefined) throw unknownTopic(name);
    return topic;
  }

  async ensure(name: string, partitions: number, by: ClientAccess): Promise<TopicView> {
    const known = this.known(name);
    if (known !== undefined) return known;
    let creating = this.#creating.get(name);
    if (creating === undefined) {
      creating = this.#create(name, partitions, by).finally(() => this.#creating.delete(name));
      this.#creating.set(name, creating);
    }
    return creating;
  }

  /** @throws RemotingError */
  queue(topic: TopicView, queueId: number): MessageQueue {
    let queues = this.#queuesOfView.get(topic);
    if (queues === undefined) {
      queues = [];
      this.#queuesOfView.set(topic, queues);
    }
    queues[queueId] ??= this.#findQueue(topic, queueId);
    return queues[queueId];
  }

  /** The queues that this node's clients have begun to use since the last call. */
  newlyUsed(): MessageQueue[] {
    return this.#newlyUsed.splice(0);
  }

  #findQueue({ name, partitions }: TopicView, queueId: number): MessageQueue {
    if (queueId < 0 || queueId >= partitions.length) {
      const range = `topic "${name}" has queues 0 to ${partitions.length - 1}`;
      throw new RemotingError(Status.InvalidParameter, `there is no queue ${queueId}: ${range}`);
    }
    const partition = this.#node.partition(name, queueId, FORWARD);
    let queue = this.#queues.get(partition);
    if (queue === undefined) {
      queue = new MessageQueue(this.#node, partition, this.#readAhead, this.#spareBuilders);
      this.#queues.set(partition, queue);
      this.#newlyUsed.push(queue);
    }
    return queue;
  }

  async #create(name: string, partitions: number, by: ClientAccess): Promise<TopicView> {
    if (isReservedTopicName(name))
      throw new RemotingError(
        Status.NoPermission,
        `${quote(name)} is reserved for an internal topic: choose another name`,
      );
    // Set `cleanup` explicitly: the cluster's default may be compaction, which drops messages that share a key.
    const options = {
      partitions,
      targetReplicas: REPLICAS,
      maxBatchBytes: MAX_MESSAGE_BYTES,
      cleanup: 'delete',
    } as const;
    await this.#node.cluster
      .createTopic(varveName(name), options, { origin: NO_CLIENT })
      .then(() => by.changed('created', { type: 'topic', name: varveName(name) }), unlessExists);
    await whenLeadersKnown(this.#node, varveName(name), CATCH_UP_MS);
    return this.require(name);
  }
}

const FORWARD = { forward: true };

export function unknownTopic(name: string): RemotingError {
  return new RemotingError(
    Status.TopicNotExist,
    `topic ${quote(name)} does not exist: create it with "varve topic create"`,
  );
}

function unlessExists(error: unknown): void {
  if (!(error instanceof VarveError && error.code === 'TOPIC_EXISTS')) throw error;
}
