/** Members of groups, which send exactly the requests that a test asks for. */
import { expect } from 'vitest';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { until } from '../support/cluster.js';

export const LONG_MS = 600_000;
const MOVED = [Errors.NOT_COORDINATOR, Errors.COORDINATOR_LOAD_IN_PROGRESS, Errors.COORDINATOR_NOT_AVAILABLE];

export function membersOf(kafka) {
  /** A client that finds and follows its group's coordinator, as a real client does. */
  class Client {
    constructor(groupId) {
      this.groupId = groupId;
    }

    async send(api, version, body) {
      let response: unknown;
      await until(`the coordinator answers ${api.name}`, async () => {
        if (this.connection === undefined) {
          const any = await kafka.connect(kafka.nodes[0].options.nodeId);
          this.nodeId = (await any.send(apis.FindCoordinator, 3, { key: this.groupId })).nodeId;
          any.close();
          if (!kafka.nodes.some(({ options }) => options.nodeId === this.nodeId)) return false;
          this.connection = await kafka.connect(this.nodeId);
        }
        response = await this.connection.send(api, version, { groupId: this.groupId, ...body }).catch((error) => {
          if (error.message !== 'connection closed') throw error;
        });
        if (
          response !== undefined &&
          !MOVED.some((code) => new RegExp(`"errorCode":${code}\\b`).test(JSON.stringify(response)))
        )
          return true;
        this.connection = undefined;
        return false;
      });
      return response;
    }

    async commit({ name, topicId }, committedOffset, { version = 8, partition = {}, ...rest } = {}) {
      const topics = [{ name, topicId, partitions: [{ partitionIndex: 0, committedOffset, ...partition }] }];
      const { memberId, epoch: generationIdOrMemberEpoch } = this;
      const response = await this.send(apis.OffsetCommit, version, {
        memberId,
        generationIdOrMemberEpoch,
        topics,
        ...rest,
      });
      return response.topics[0].partitions[0].errorCode;
    }

    async offsets() {
      const { topics } = await this.send(apis.OffsetFetch, 7, { topics: null });
      return topics.flatMap(({ name, partitions }) =>
        partitions.map(({ committedOffset }) => `${name}@${committedOffset}`),
      );
    }

    async describe(version = 5) {
      return (await this.send(apis.DescribeGroups, version, { groups: [this.groupId] })).groups[0];
    }

    async delete() {
      return (await this.send(apis.DeleteGroups, 2, { groupsNames: [this.groupId] })).results[0].errorCode;
    }
  }

  class Classic extends Client {
    memberId = '';

    constructor(groupId, fields = {}) {
      super(groupId);
      const protocols = [{ name: 'range', metadata: Buffer.from('metadata') }];
      this.fields = {
        sessionTimeoutMs: LONG_MS,
        rebalanceTimeoutMs: LONG_MS,
        protocolType: 'consumer',
        protocols,
        ...fields,
      };
    }

    get claim() {
      return { memberId: this.memberId, generationId: this.epoch, groupInstanceId: this.fields.groupInstanceId };
    }

    async join(version = 9) {
      this.joined = await this.send(apis.JoinGroup, version, { ...this.fields, memberId: this.memberId });
      this.memberId = this.joined.memberId;
      this.epoch = this.joined.generationId;
      if (this.joined.errorCode !== Errors.MEMBER_ID_REQUIRED) return this.joined;
      if ((await this.join(version)).errorCode !== Errors.UNKNOWN_MEMBER_ID) return this.joined;
      // The coordinator that issued the id was replaced.
      this.memberId = '';
      return this.join(version);
    }

    /** Sends SyncGroup, with each member's own id as its assignment. */
    async sync() {
      const assignments = this.joined.members.map(({ memberId }) => ({ memberId, assignment: Buffer.from(memberId) }));
      const { errorCode, assignment } = await this.send(apis.SyncGroup, 4, { ...this.claim, assignments });
      return errorCode || assignment.toString();
    }

    async heartbeat() {
      return (await this.send(apis.Heartbeat, 4, this.claim)).errorCode;
    }
  }

  async function stablePair(groupId, first, second) {
    const [a, b] = [new Classic(groupId, first), new Classic(groupId, second)];
    await a.join();
    await a.sync();
    const joining = b.join();
    await until('a is told to rejoin', async () => (await a.heartbeat()) === Errors.REBALANCE_IN_PROGRESS);
    await Promise.all([a.join(), joining]);
    expect(await Promise.all([b.sync(), a.sync()])).toEqual([b.memberId, a.memberId]);
    return [a, b];
  }

  let consumers = 0;

  class Consumer extends Client {
    memberId = `member-${++consumers}`;
    epoch = 0;
    assigned = [];

    constructor(groupId, fields) {
      super(groupId);
      this.fields = { rebalanceTimeoutMs: LONG_MS, ...fields };
    }

    /** Sends a heartbeat that reports the previous response's assignment as owned. */
    async heartbeat(fields) {
      const { memberId, epoch: memberEpoch, assigned: topicPartitions } = this;
      const response = await this.send(apis.ConsumerGroupHeartbeat, 1, {
        ...this.fields,
        memberId,
        memberEpoch,
        topicPartitions,
        ...fields,
      });
      if (response.errorCode !== Errors.NONE) return response.errorCode;
      this.epoch = response.memberEpoch;
      this.assigned = response.assignment?.topicPartitions ?? this.assigned;
      return this.assigned.flatMap(({ partitions }) => partitions);
    }
  }

  return { Client, Classic, Consumer, stablePair };
}
