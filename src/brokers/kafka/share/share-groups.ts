/** What the handlers of share groups have in common: the shared state, the group configs, and the view for `varve group`. */
import { NO_CLIENT, type Origin } from '../../../concurrency/change-origin.js';
import { type ClusterView, type GroupStore, type Node, VarveError } from '../../../main.js';
import { Shares, type Start } from '../../../share/main.js';
import { durationMsOf, GROUP_CONFIGS, storedConfigs } from '../configs/broker-configs.js';
import { CoordinatorTopic, coordinatorsAdded, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { ORDINARY_LENGTH } from '../coordinator/short-names.js';
import type { GroupCommand } from '../groups/machine/commands.js';
import type { GroupMachine } from '../groups/machine/group-machine.js';
import { SHARE_PROTOCOL } from '../groups/members.js';
import { Errors, KafkaError } from '../protocol/errors.js';

/** Each node's share group state. It serves all of the node's listeners, and outlives them. */
const sharesByNode = new WeakMap<Node, Shares>();

export function sharesOf(node: Node): Shares {
  let shares = sharesByNode.get(node);
  if (shares === undefined) {
    const created = new Shares(node, SHARE_PROTOCOL);
    node.addGroupStore(storeOf(node, created));
    void node.stopped.then(() => created.close());
    sharesByNode.set(node, created);
    shares = created;
  }
  return shares;
}

/** Limits the length of a group or member id, since ids are repeated in every command. @throws KafkaError INVALID_REQUEST */
export function checkId(what: 'group' | 'member', id: string | null): string {
  if (id !== null && id.trim() !== '' && id.length <= ORDINARY_LENGTH) return id;
  throw new KafkaError('INVALID_REQUEST', `the ${what} id must have 1 to ${ORDINARY_LENGTH} characters`);
}

export interface ShareConfig {
  readonly durationMs: number;
  readonly maxDeliveries: number;
  readonly maxPending: number;
  readonly isolation: 'read_committed' | 'read_uncommitted';
  readonly mayRenew: boolean;
  readonly offsetReset: string;
}

export function shareConfigOf(view: ClusterView, groupId: string): ShareConfig {
  const own = storedConfigs(view, 'group', groupId);
  const get = (name: `share.${string}`): string => own.get(name) ?? GROUP_CONFIGS.get(name)!.default;
  return {
    durationMs: Number(get('share.record.lock.duration.ms')),
    maxDeliveries: Number(get('share.delivery.count.limit')),
    maxPending: Number(get('share.partition.max.record.locks')),
    isolation: get('share.isolation.level') as ShareConfig['isolation'],
    mayRenew: get('share.renew.acknowledge.enable') === 'true',
    offsetReset: get('share.auto.offset.reset'),
  };
}

/** A share group's start position. It is chosen only once, so first catch up with recent config changes. */
export async function startOf(node: Node, groupId: string): Promise<Start> {
  await node.cluster.sync();
  const { offsetReset } = shareConfigOf(node.cluster.view, groupId);
  const durationMs = durationMsOf(offsetReset);
  if (durationMs !== undefined) return { time: node.environment.now() - durationMs };
  return offsetReset === 'earliest' ? 'start' : 'end';
}

/** The `GroupStore` of share groups, which combines members from the coordinator with progress from `shares`. */
function storeOf(node: Node, shares: Shares): GroupStore {
  const coordinators = new CoordinatorTopic<GroupMachine>(node, GROUP_TOPIC);
  const submit = async (command: GroupCommand & { readonly group: string }, origin: Origin): Promise<void> => {
    const { group } = command;
    if (group.length > ORDINARY_LENGTH)
      throw new VarveError('INVALID_ARGUMENT', `the name of a share group has at most ${ORDINARY_LENGTH} characters`);
    await coordinators.ensure().catch(({ message }: Error) => {
      throw new VarveError('TIMEOUT', message);
    });
    const answer = await coordinators.handle(await coordinators.locate(group)).submitChange(command, origin);
    if (answer === Errors.NOT_COORDINATOR) throw coordinatorsAdded();
    if (answer === Errors.NON_EMPTY_GROUP)
      throw new VarveError('GROUP_IN_USE', `share group "${group}" has members: stop its consumers first`);
    if (answer !== Errors.NONE && command.type === 'share-create')
      throw new VarveError('INVALID_ARGUMENT', `"${group}" is a Kafka consumer group: choose another name`);
  };
  const registered = async (index: number): Promise<string[]> =>
    (await coordinators.handle(index).ask({ isListing: true, isShare: true })) as string[];
  const store = shares.store();
  return {
    ...store,
    async names() {
      const started = await store.names();
      const lists = await Promise.all(coordinators.indexes.map(registered));
      return [...new Set([...started, ...lists.flat()])];
    },
    async commit(group, offsets, origin: Origin = NO_CLIENT) {
      await submit({ type: 'share-create', group }, origin);
      await store.commit(group, offsets, origin);
    },
    async delete(group, origin: Origin = NO_CLIENT) {
      // The group may be in a partition that this node does not know yet.
      await node.cluster.sync();
      if (coordinators.exists && (await registered(await coordinators.locate(group))).includes(group))
        await submit({ type: 'delete-group', group }, origin);
      await store.delete(group, origin);
    },
  };
}
