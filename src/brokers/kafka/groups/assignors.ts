/** The server-side assignors of KIP-848. They run on the coordinator, and only their result is replicated. */
import { type Assign, listOf, type PartitionKey, partitionKey, type SubscribedTopic } from './machine/commands.js';
import { type ConsumerGroup, type ConsumerMember, subscriptionOf } from './machine/consumer-group.js';

/** A member, and the partitions that it has been given so far. */
interface Share {
  readonly member: ConsumerMember;
  readonly partitions: Set<PartitionKey>;
}

/** A topic with at least one subscriber. */
interface Demand {
  readonly keys: readonly PartitionKey[];
  readonly subscribers: Share[];
}

/** The server-side assignors by name. The first is the default. */
const ASSIGNORS: Readonly<Record<string, (demands: readonly Demand[]) => void>> = { uniform, range };

export const ASSIGNOR_NAMES: readonly string[] = Object.keys(ASSIGNORS);

/** The assignor that most members ask for. */
export function assignorOf(group: ConsumerGroup): string {
  const members = [...group.members.values()];
  const votes = ASSIGNOR_NAMES.map((name) => members.filter(({ profile }) => profile.assignor === name).length);
  return ASSIGNOR_NAMES[votes.indexOf(Math.max(...votes))]!;
}

/** @param topics the existing topics that the members subscribe to */
export function computeTargets(group: ConsumerGroup, topics: readonly SubscribedTopic[]): Assign['targets'] {
  const demands = new Map<string, Demand>();
  for (const { name, topicId, partitions: length } of topics) {
    demands.set(name, { keys: Array.from({ length }, (_, index) => partitionKey(topicId, index)), subscribers: [] });
  }
  const shares = Array.from(group.members.values(), (member): Share => ({ member, partitions: new Set() }));
  for (const share of shares) {
    for (const name of new Set(subscriptionOf(share.member.profile).filter((each) => demands.has(each))))
      demands.get(name)!.subscribers.push(share);
  }
  ASSIGNORS[assignorOf(group)]!([...demands.values()].filter(({ subscribers }) => subscribers.length > 0));
  return shares.map(({ member, partitions }) => [member.memberId, listOf(partitions)]);
}

/**
 * The range assignor gives each member consecutive partitions of each topic, so that topics of equal size are co-partitioned. Static
 * members keep their order.
 */
function range(demands: readonly Demand[]): void {
  const nameOf = ({ member }: Share): string => member.instanceId ?? member.memberId;
  for (const { keys, subscribers } of demands) {
    const [quota, extra] = [Math.floor(keys.length / subscribers.length), keys.length % subscribers.length];
    let next = 0;
    for (const [i, { partitions }] of subscribers.sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1)).entries()) {
      for (let left = quota + (i < extra ? 1 : 0); left > 0; left--) partitions.add(keys[next++]!);
    }
  }
}

/**
 * The uniform assignor is sticky and balanced: no partition stays with a member that has two more than another subscriber of its topic.
 * If all members have the same subscription, as few partitions as possible move.
 */
function uniform(demands: readonly Demand[]): void {
  const shares = [...new Set(demands.flatMap(({ subscribers }) => subscribers))];
  const previous = new Map(shares.flatMap((share) => share.member.target.map((key) => [key, share] as const)));
  const owners = new Map<PartitionKey, Share>();
  const give = (key: PartitionKey, share: Share): void => {
    owners.get(key)?.partitions.delete(key);
    owners.set(key, share);
    share.partitions.add(key);
  };
  for (const { keys, subscribers } of demands) {
    const isSubscribed = new Set(subscribers);
    for (const key of keys) if (isSubscribed.has(previous.get(key)!)) give(key, previous.get(key)!);
  }
  if (demands.every(({ subscribers }) => subscribers.length === shares.length)) {
    const total = demands.reduce((sum, { keys }) => sum + keys.length, 0);
    for (const key of takeExcess(shares, total)) owners.delete(key);
  }
  // The first pass places every partition. Each move in a later pass lowers the sum of the squared loads, so the loop ends.
  for (let pass = 0, hasMoved = true; hasMoved || pass < 2; pass++) {
    hasMoved = false;
    for (const { keys, subscribers } of demands) {
      const lightest = lightestOf(subscribers);
      for (const key of keys) {
        const owner = owners.get(key);
        if (owner !== undefined && (pass === 0 || owner.partitions.size < lightest().partitions.size + 2)) continue;
        give(key, lightest());
        hasMoved = true;
      }
    }
  }
}

/** Takes from each member the partitions that exceed an even split. The remainder of that split stays with the members that have the most. */
function takeExcess(shares: readonly Share[], total: number): PartitionKey[] {
  const [quota, extra] = [Math.floor(total / shares.length), total % shares.length];
  const byLoad = [...shares].sort((a, b) => b.partitions.size - a.partitions.size);
  return byLoad.flatMap(({ partitions }, i) => {
    const excess = [...partitions].slice(quota + (i < extra ? 1 : 0));
    for (const key of excess) partitions.delete(key);
    return excess;
  });
}

/** Finds a member with the fewest partitions in amortized constant time, provided that the minimum never falls. */
function lightestOf(shares: readonly Share[]): () => Share {
  let level = -1;
  let at = shares.length;
  return () => {
    for (; ; at++) {
      if (at === shares.length) {
        level = shares.reduce((least, { partitions }) => Math.min(least, partitions.size), Infinity);
        at = 0;
      }
      if (shares[at]!.partitions.size <= level) return shares[at]!;
    }
  };
}
