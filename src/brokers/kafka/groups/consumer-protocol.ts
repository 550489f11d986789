/**
 * ConsumerGroupHeartbeat (KIP-848). In version 1 the client generates its member id, and may subscribe to a regular expression.
 *
 * A heartbeat leaves out the fields that have not changed. It takes up to three commands, and in a stable group none: `subscribe`
 * if the member is new or has changed, `assign` if the target assignment is out of date, `reconcile` if the member can advance.
 */
import { isDeepStrictEqual } from 'node:util';
import { groupConfigOf } from '../configs/broker-configs.js';
import { ORDINARY_LENGTH } from '../coordinator/short-names.js';
import type { ConsumerGroupHeartbeat } from '../protocol/apis/groups.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { ASSIGNOR_NAMES, computeTargets } from './assignors.js';
import { notFound } from './group-admin.js';
import {
  authorizeGroup,
  check,
  clientHostOf,
  type GroupCoordinator,
  groupCoordinator,
  randomId,
  store,
} from './group-coordinator.js';
import type { GroupLeader } from './group-leader.js';
import { type ConsumerClaim, type ConsumerProfile, listOf, type SubscribedTopic } from './machine/commands.js';
import { type ConsumerGroup, JOIN_EPOCH, partitionsOf, STATIC_LEAVE_EPOCH } from './machine/consumer-group.js';
import { TopicPatterns } from './topic-patterns.js';

type Request = RequestOf<typeof ConsumerGroupHeartbeat>;
type Response = ResponseOf<typeof ConsumerGroupHeartbeat>;

/**
 * Computing an assignment takes time proportional to the group's size, so large groups are reassigned less often. This
 * keeps the cost per join constant.
 */
const ASSIGNMENT_PAUSE = { fromMembers: 100, msPerMember: 0.5 };

export class ConsumerHeartbeats {
  readonly #broker: Broker;
  readonly #coordinator: GroupCoordinator;
  readonly #patterns = new TopicPatterns();
  /** A counter that rises whenever the cluster's topics may have changed. */
  #viewVersion = 0;
  /** The `#viewVersion` at which a member's regex matches, or a group's topics, were last checked against the cluster's topics. */
  readonly #checkedAt = new WeakMap<object, number>();
  readonly #assigning = new WeakMap<ConsumerGroup, Promise<void>>();
  /** When each group was last assigned, by the monotonic clock. */
  readonly #assignedAt = new WeakMap<ConsumerGroup, number>();

  constructor(broker: Broker) {
    this.#broker = broker;
    this.#coordinator = broker.service(groupCoordinator);
    broker.onClose(broker.node.cluster.watch(() => this.#viewVersion++));
  }

  async handle(request: Request, context: RequestContext): Promise<Response> {
    const { groupId, instanceId, memberEpoch: epoch } = request;
    authorizeGroup(context, 'read', groupId);
    if (request.subscribedTopicNames?.some((name) => !context.allowed('describe', 'topic', name))) {
      throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
    }
    validate(request, context.version);
    const leader = await this.#coordinator.leaderOf(groupId);
    const memberId = request.memberId || randomId(context);
    const owned = request.topicPartitions?.map(({ topicId, partitions }) => [topicId, partitions] as const) ?? null;
    const claim: ConsumerClaim = { memberId, instanceId, epoch, owned };
    if (epoch < 0) {
      check(await leader.submit({ type: 'reconcile', group: groupId, ...claim }));
      return { memberId, memberEpoch: epoch };
    }
    if (epoch !== JOIN_EPOCH) await checkedGroup(leader, groupId, claim);
    leader.touch(groupId, memberId);

    const known = epoch === JOIN_EPOCH ? undefined : leader.machine.consumer(groupId)?.members.get(memberId)?.profile;
    const profile = await this.#profileOf(request, context, known);
    if (profile !== known) {
      const errorCode = await store(context, leader, { type: 'subscribe', group: groupId, ...claim, profile });
      if (errorCode === Errors.GROUP_ID_NOT_FOUND) throw otherProtocol(leader, groupId);
      check(errorCode);
    }
    leader.touch(groupId, memberId);

    await this.#assign(leader, groupId, await checkedGroup(leader, groupId, claim));
    const group = await checkedGroup(leader, groupId, claim);
    const member = group.members.get(memberId);
    if (member === undefined) throw new KafkaError('UNKNOWN_MEMBER_ID');
    const advances = group.canAdvance(member, owned);
    if (advances) check(await leader.submit({ type: 'reconcile', group: groupId, ...claim }));

    // After an error the client sends all its fields again. It may have missed its assignment, so resend that.
    const isNews = advances || member.epoch !== epoch || (owned !== null && request.rebalanceTimeoutMs !== -1);
    const topicPartitions = isNews ? listOf(partitionsOf(member.assigned)) : undefined;
    return {
      memberId,
      memberEpoch: member.epoch,
      heartbeatIntervalMs:
        groupConfigOf(this.#broker.node.cluster.view, groupId, 'consumer.heartbeat.interval.ms') ??
        this.#broker.options.consumerHeartbeatIntervalMs,
      assignment: topicPartitions && {
        topicPartitions: topicPartitions.map(([topicId, partitions]) => ({ topicId, partitions })),
      },
    };
  }

  /** @returns the member's profile, which is `known` itself if nothing has changed */
  async #profileOf(
    request: Request,
    context: RequestContext,
    known: ConsumerProfile | undefined,
  ): Promise<ConsumerProfile> {
    const { subscribedTopicNames: names, rebalanceTimeoutMs } = request;
    const version = this.#viewVersion;
    const regex = request.subscribedTopicRegex ?? known?.regex ?? '';
    const isMatched = known?.regex === regex && this.#checkedAt.get(known) === version;
    const profile: ConsumerProfile = {
      clientId: context.clientId,
      clientHost: clientHostOf(context),
      rackId: request.rackId ?? known?.rackId ?? null,
      rebalanceTimeoutMs: rebalanceTimeoutMs === -1 ? (known?.rebalanceTimeoutMs ?? 0) : rebalanceTimeoutMs,
      topicNames: names === null ? (known?.topicNames ?? []) : [...new Set(names)].sort(),
      regex,
      matched: isMatched ? known.matched : await this.#match(regex, context, known?.matched),
      assignor: request.serverAssignor ?? known?.assignor ?? null,
    };
    if (known === undefined || !isDeepStrictEqual(profile, known)) return profile;
    this.#checkedAt.set(known, version);
    return known;
  }

  async #match(regex: string, context: RequestContext, before: readonly string[] | undefined): Promise<string[]> {
    if (regex === '') return [];
    const match = async (): Promise<string[]> => {
      const names = await this.#patterns.match(regex, context);
      return names.filter((name) => context.holds('describe', 'topic', name));
    };
    const matched = await match();
    if (isDeepStrictEqual(matched, before)) return matched;
    await this.#coordinator.syncTopics();
    return match();
  }

  /** Members that join together share one computation. A running one may predate the caller, so a second may follow. */
  async #assign(leader: GroupLeader, groupId: string, group: ConsumerGroup): Promise<void> {
    for (let round = 0; round < 2 && this.#isOutdated(group); round++) {
      if (!this.#assigning.has(group)) {
        const [now, { size }] = [this.#broker.node.environment.monotonic(), group.members];
        const dueAt = (this.#assignedAt.get(group) ?? Number.NEGATIVE_INFINITY) + size * ASSIGNMENT_PAUSE.msPerMember;
        if (size >= ASSIGNMENT_PAUSE.fromMembers && now < dueAt) return;
        this.#assignedAt.set(group, now);
        this.#assigning.set(
          group,
          this.#computeAssignment(leader, groupId, group).finally(() => this.#assigning.delete(group)),
        );
      }
      await this.#assigning.get(group);
    }
  }

  async #computeAssignment(leader: GroupLeader, groupId: string, group: ConsumerGroup): Promise<void> {
    // Catch up with the controller first: a stale view of the topics would take partitions away from their owners.
    if (!isDeepStrictEqual(this.#topicsOf(group), group.topics)) await this.#coordinator.syncTopics();
    if (!this.#isOutdated(group)) return;
    const topics = this.#topicsOf(group);
    // The command is refused if the group has changed meanwhile; a later heartbeat tries again.
    await leader.submit({
      type: 'assign',
      group: groupId,
      epoch: group.epoch,
      topics,
      targets: computeTargets(group, topics),
    });
  }

  #isOutdated(group: ConsumerGroup): boolean {
    if (group.assignmentEpoch < group.epoch) return true;
    if (this.#checkedAt.get(group.topics) === this.#viewVersion) return false;
    if (!isDeepStrictEqual(this.#topicsOf(group), group.topics)) return true;
    this.#checkedAt.set(group.topics, this.#viewVersion);
    return false;
  }

  #topicsOf(group: ConsumerGroup): SubscribedTopic[] {
    const { view } = this.#broker.node.cluster;
    return [...group.subscribedTopics((name) => view.topic(name) !== undefined)].sort().map((name) => {
      const { topicId, partitions } = view.topic(name)!;
      return { name, topicId, partitions: partitions.length };
    });
  }
}

/** Validates a member. Any error makes it give up its partitions, so a deposed leader must not send one. */
async function checkedGroup(leader: GroupLeader, groupId: string, claim: ConsumerClaim): Promise<ConsumerGroup> {
  const errorOf = (): number => leader.machine.consumer(groupId)?.checkHeartbeat(claim) ?? Errors.GROUP_ID_NOT_FOUND;
  if (errorOf() !== Errors.NONE) await leader.confirm();
  if (errorOf() === Errors.GROUP_ID_NOT_FOUND) throw notFound(leader.machine, groupId);
  check(errorOf());
  return leader.machine.consumer(groupId)!;
}

function otherProtocol({ machine }: GroupLeader, groupId: string): KafkaError {
  if (machine.classic(groupId) === undefined) return notFound(machine, groupId);
  const advice = 'stop them all before the first starts with group.protocol=consumer; the offsets stay';
  return new KafkaError('GROUP_ID_NOT_FOUND', `group "${groupId}" has members with group.protocol=classic: ${advice}`);
}

function validate(request: Request, version: number): void {
  const { memberEpoch, serverAssignor } = request;
  const isJoin = memberEpoch === JOIN_EPOCH;
  const isBlank = (text: string | null): boolean => text?.trim() === '';
  const faults: [boolean, string][] = [
    [isBlank(request.groupId), 'the group id is empty'],
    [isBlank(request.memberId) && (version >= 1 || !isJoin), 'the member id is empty'],
    // All member ids of a group must fit one `assign` command.
    [isJoin && request.memberId.length > ORDINARY_LENGTH, `the member id has more than ${ORDINARY_LENGTH} characters`],
    [isBlank(request.instanceId), 'the instance id is empty'],
    [isBlank(request.rackId), 'the rack id is empty'],
    [memberEpoch < STATIC_LEAVE_EPOCH, `invalid member epoch ${memberEpoch}`],
    [memberEpoch === STATIC_LEAVE_EPOCH && request.instanceId === null, 'member epoch -2 needs an instance id'],
    [isJoin && request.rebalanceTimeoutMs === -1, 'a member that joins needs a rebalance timeout'],
    [isJoin && request.topicPartitions?.length !== 0, 'a member that joins must report an empty list of partitions'],
    [
      isJoin && (request.subscribedTopicNames ?? request.subscribedTopicRegex) === null,
      'a member that joins needs a subscription',
    ],
  ];
  const fault = faults.find(([applies]) => applies);
  if (fault !== undefined) throw new KafkaError('INVALID_REQUEST', fault[1]);
  if (serverAssignor !== null && !ASSIGNOR_NAMES.includes(serverAssignor)) {
    throw new KafkaError(
      'UNSUPPORTED_ASSIGNOR',
      `unknown assignor "${serverAssignor}": use ${ASSIGNOR_NAMES.join(' or ')}`,
    );
  }
}
