/** Model members of a Kafka consumer group, under the classic protocol and under KIP-848. An evicted member does not rejoin. */
import * as apis from '../../src/brokers/kafka/protocol/apis/groups.js';
import { expecting, type KafkaClient, Refused, type TopicPartition } from './kafka-client.js';

export const SESSION_MS = 4000;
const REBALANCE_MS = 3000;

export interface Subscription {
  readonly groupId: string;
  readonly topic: string;
  readonly partitions: number;
}

export abstract class Member {
  memberId = '';
  /** The member epoch, or the classic protocol's generation. */
  epoch = 0;
  /** The partitions that the member consumes, with their positions once they are known. */
  readonly owned = new Map<number, number | undefined>();
  readonly coordinator: { readonly keyType: 0; readonly key: string };
  protected readonly client: KafkaClient;
  protected readonly subscription: Subscription;
  protected readonly instanceId: string | null;

  constructor(client: KafkaClient, subscription: Subscription, instanceId: string | null) {
    this.client = client;
    this.subscription = subscription;
    this.instanceId = instanceId;
    this.coordinator = { keyType: 0, key: subscription.groupId };
  }

  /** Joins if necessary, and updates `owned`. @throws Refused */
  abstract heartbeat(): Promise<void>;
  abstract leave(): Promise<unknown>;

  protected get claim() {
    const { memberId, epoch, instanceId: groupInstanceId } = this;
    const { groupId } = this.subscription;
    return { groupId, memberId, groupInstanceId, generationId: epoch, generationIdOrMemberEpoch: epoch };
  }

  /** The body of OffsetCommit and TxnOffsetCommit. */
  commitOf([name, partitionIndex]: TopicPartition, committedOffset: number) {
    return { ...this.claim, topics: [{ name, partitions: [{ partitionIndex, committedOffset }] }] };
  }

  /** Fetches the committed offset, waiting for open transactions (KIP-447). */
  async committed(partition: number): Promise<number> {
    const { groupId, topic: name } = this.subscription;
    const request = { groupId, requireStable: true, topics: [{ name, partitionIndexes: [partition] }] };
    const { topics } = await this.client.call(this.coordinator, apis.OffsetFetch, 7, request);
    return Math.max(0, topics[0]!.partitions[0]!.committedOffset);
  }
}

export class ClassicMember extends Member {
  async heartbeat(): Promise<void> {
    const step = async (): Promise<unknown> =>
      this.epoch === 0 ? this.#join() : this.client.call(this.coordinator, apis.Heartbeat, 4, this.claim);
    for (;;) {
      const outcome = await step().catch(expecting('REBALANCE_IN_PROGRESS', 'MEMBER_ID_REQUIRED'));
      if (!(outcome instanceof Refused)) return;
      Object.assign(this, { epoch: 0 }, 'memberId' in outcome.response && { memberId: outcome.response.memberId });
      this.owned.clear();
    }
  }

  leave(): Promise<unknown> {
    return this.client.call(this.coordinator, apis.LeaveGroup, 5, { ...this.claim, members: [this.claim] });
  }

  async #join(): Promise<void> {
    const { client, coordinator } = this;
    const timeouts = { sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: REBALANCE_MS };
    const join = { ...this.claim, ...timeouts, protocolType: 'consumer', protocols: [{ name: 'round-robin' }] };
    const { memberId, generationId, members } = await client.call(coordinator, apis.JoinGroup, 9, join, REBALANCE_MS);
    [this.memberId, this.epoch] = [memberId, generationId];
    const all = [...Array(this.subscription.partitions).keys()];
    const assignments = members.map((member, i) => {
      return { ...member, assignment: Buffer.from(all.filter((each) => (each + generationId) % members.length === i)) };
    });
    const { assignment } = await client.call(
      coordinator,
      apis.SyncGroup,
      4,
      { ...this.claim, assignments },
      REBALANCE_MS,
    );
    for (const partition of assignment) this.owned.set(partition, undefined);
  }
}

/** A KIP-848 member. It keeps consuming a revoked partition until its next heartbeat. */
export class ConsumerMember extends Member {
  #assigned: { topicId: string; partitions: number[] }[] = [];

  async heartbeat(): Promise<void> {
    const partitions = (): number[] => this.#assigned[0]?.partitions ?? [];
    for (const each of this.owned.keys()) if (!partitions().includes(each)) this.owned.delete(each);
    this.memberId ||= this.client.process.environment.randomBytes(8).toString('hex');
    const { memberEpoch, assignment } = await this.#send(this.epoch);
    this.epoch = memberEpoch;
    this.#assigned = assignment?.topicPartitions ?? this.#assigned;
    for (const each of partitions()) this.owned.set(each, this.owned.get(each));
  }

  leave(): Promise<unknown> {
    return this.#send(this.instanceId === null ? -1 : -2);
  }

  #send(memberEpoch: number) {
    return this.client.call(this.coordinator, apis.ConsumerGroupHeartbeat, 1, {
      ...{ ...this.claim, memberEpoch, instanceId: this.instanceId, rebalanceTimeoutMs: REBALANCE_MS },
      ...{ subscribedTopicNames: [this.subscription.topic], topicPartitions: this.#assigned },
    });
  }
}
