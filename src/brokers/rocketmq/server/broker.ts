/** What the connections of a listener share. */
import type { Origin } from '../../../concurrency/change-origin.js';
import type { Address, GroupStore, MemberActivity, Metric, Node, TopicView } from '../../../main.js';
import { openQueues } from '../../../queue/main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Command, Content } from '../protocol/command.js';
import { sweepDelayQueues } from '../storage/delay-queues.js';
import { Groups } from '../storage/groups.js';
import { HeldMessages } from '../storage/held-messages.js';
import { Topics } from '../storage/topics.js';
import { CheckBacks } from './check-backs.js';
import type { Client } from './client.js';
import { ClientDirectory } from './client-directory.js';
import { KeyIndexes } from './key-queries.js';
import type { ResolvedRocketmqSettings } from './options.js';
import { Replies } from './replies.js';
import { StoreHosts } from './store-hosts.js';
import { Traffic } from './traffic.js';

export { ROCKETMQ_LISTENER } from './name-server.js';

/** Answers one kind of request. @throws RemotingError, VarveError */
export type Handler = (
  broker: Broker,
  client: Client,
  request: Command,
  budget: RequestBudget,
  origin: Origin,
) => Content | Promise<Content>;

export class Broker {
  readonly node: Node;
  readonly settings: ResolvedRocketmqSettings;
  /** Where clients reach this node. */
  readonly address: Address;
  readonly topics: Topics;
  readonly groups: Groups;
  /** The committed offsets of gRPC consumer groups, set by the gRPC service. It accepts commits while consumers run. */
  grpcGroups!: GroupStore;
  readonly held: HeldMessages;
  readonly checkBacks: CheckBacks;
  readonly replies: Replies;
  readonly directory: ClientDirectory;
  readonly keys: KeyIndexes;
  readonly storeHosts = new StoreHosts(this);
  readonly traffic: Traffic;
  /** This node's clients, by consumer group. */
  readonly consumers: Map<string, Set<Client>>;
  readonly counts = { sent: 0, delayed: 0, half: 0, pulled: 0, retried: 0, dead_lettered: 0 };
  readonly #stopSweeping: () => void;
  readonly #removeMetrics: () => void;
  readonly #removeActivity: () => void;

  private constructor(
    node: Node,
    settings: ResolvedRocketmqSettings,
    parts: Pick<Broker, 'address' | 'groups' | 'held' | 'consumers'>,
  ) {
    this.node = node;
    this.settings = settings;
    this.address = parts.address;
    this.topics = new Topics(node);
    this.groups = parts.groups;
    this.held = parts.held;
    this.consumers = parts.consumers;
    this.checkBacks = new CheckBacks(parts.held);
    this.replies = new Replies(node);
    this.directory = new ClientDirectory(node);
    this.keys = new KeyIndexes(node, this.topics);
    this.traffic = new Traffic(node.environment);
    this.#stopSweeping = sweepDelayQueues(node, parts.held.engine);
    this.#removeMetrics = node.addMetrics(() => this.#metrics());
    this.#removeActivity = node.addActivity({ members: () => this.#members() });
  }

  /** Opens the broker, which waits for a majority of the nodes. */
  static async open(node: Node, settings: ResolvedRocketmqSettings, address: Address): Promise<Broker> {
    const onError = ({ message }: Error): void =>
      node.options.onEvent({ level: 'warn', event: 'queue-work-failed', details: { message } });
    const held = new HeldMessages(node, await openQueues(node, { onError }), settings);
    const consumers = new Map<string, Set<Client>>();
    const groups = await Groups.open(node, (consumerGroup) => {
      for (const client of consumers.get(consumerGroup) ?? []) client.rebalance(consumerGroup);
    });
    return new Broker(node, settings, { address, groups, held, consumers });
  }

  /** Creates a topic unless it exists. Each creation takes time on every node, so a client creates one at a time. */
  async ensureTopic(client: Client, name: string, queues: number): Promise<TopicView> {
    return this.topics.known(name) ?? client.creations.run(() => this.topics.ensure(name, queues, client.access));
  }

  close(): Promise<void> {
    this.#removeMetrics();
    this.#removeActivity();
    this.#stopSweeping();
    for (const part of [this.checkBacks, this.replies, this.directory, this.keys, this.traffic]) part.close();
    return this.groups.close();
  }

  *#members(): Iterable<MemberActivity> {
    for (const [group, clients] of this.consumers) {
      for (const { memberships, transport } of clients) {
        const { clientId } = memberships.get(group)!;
        yield {
          group,
          protocol: this.groups.protocol,
          id: clientId,
          clientId,
          host: transport.remote.host,
          assignment: [],
        };
      }
    }
  }

  #metrics(): Metric[] {
    return [
      {
        name: 'varve_rocketmq_messages_total',
        type: 'counter',
        help: "Messages of this node's RocketMQ clients, by what happened to them",
        samples: Object.entries({ ...this.counts, replied: this.replies.count }).map(([event, count]) => [
          count,
          { event },
        ]),
      },
      {
        name: 'varve_rocketmq_transaction_checks_total',
        type: 'counter',
        help: 'Questions to producers about undecided half messages',
        samples: [[this.checkBacks.count]],
      },
    ];
  }
}
