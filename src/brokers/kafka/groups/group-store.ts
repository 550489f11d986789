/** Kafka's groups for `varve group` and the lag metric. Any node serves these calls, by forwarding them to the coordinators. */
import { NO_CLIENT, type Origin } from '../../../concurrency/change-origin.js';
import { type GroupOffset, type GroupStore, type MachineHandle, type Node, VarveError } from '../../../main.js';
import { CoordinatorTopic, coordinatorsAdded, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { storedTopic } from '../../../topic-access/stored-topic.js';
import { mayBeShortName, shortName } from '../coordinator/short-names.js';
import { fitsString, MAX_STRING_BYTES } from '../protocol/reader.js';
import { Errors } from '../protocol/errors.js';
import { COPIED_EPOCH, type GroupCommand } from './machine/commands.js';
import type { GroupMachine, OffsetRow } from './machine/group-machine.js';

export class KafkaGroupStore implements GroupStore {
  readonly protocol = 'kafka';
  readonly #node: Node;
  readonly #topic: CoordinatorTopic<GroupMachine>;

  constructor(node: Node) {
    this.#node = node;
    this.#topic = new CoordinatorTopic(node, GROUP_TOPIC);
  }

  async names(): Promise<string[]> {
    if (!this.#topic.exists) await this.#node.cluster.sync();
    const lists = this.#topic.indexes.map((index) => this.#topic.handle(index).ask({ isListing: true }));
    return (await Promise.all(lists))
      .flat()
      .map((id) => (fitsString(id as string) ? (id as string) : shortName(id as string)));
  }

  async offsets(group: string): Promise<GroupOffset[]> {
    const rows = await (await this.#handle(group))?.ask({ group: await this.#storedId(group) });
    await this.#node.cluster.sync();
    return this.#named((rows ?? []) as OffsetRow[]);
  }

  async commit(group: string, offsets: readonly GroupOffset[], origin = NO_CLIENT): Promise<void> {
    if (!fitsString(group)) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `the name of a Kafka group has at most ${MAX_STRING_BYTES} bytes: choose a shorter one`,
      );
    }
    await this.#topic.ensure().catch(({ message }: Error) => {
      throw new VarveError('TIMEOUT', message);
    });
    await this.#node.cluster.sync();
    const topics = offsets.map(({ topic, partition, offset, metadata = '', isCopied }) => {
      return {
        topic,
        topicId: this.#node.partition(topic, partition).topicId,
        partitions: [[partition, offset, isCopied ? COPIED_EPOCH : -1, metadata] as const],
      };
    });
    await this.#submit(
      group,
      {
        type: 'commit',
        group: await this.#storedId(group),
        memberId: '',
        instanceId: null,
        epoch: -1,
        topics,
      },
      origin,
    );
  }

  async delete(group: string, origin = NO_CLIENT): Promise<void> {
    await this.#submit(group, { type: 'delete-group', group: await this.#storedId(group) }, origin);
  }

  *led(): Iterable<[string, GroupOffset[]]> {
    for (const index of this.#topic.led) {
      const { local } = this.#topic.handle(index);
      if (local?.isLeading !== true) continue;
      for (const group of local.machine.groups.keys())
        if (local.machine.share(group) === undefined)
          yield [shortName(group), this.#named(local.machine.offsetRows(group))];
    }
  }

  async #handle(group: string): Promise<MachineHandle<GroupMachine> | undefined> {
    // The group may be in a partition that this node does not know yet.
    await this.#node.cluster.sync();
    return this.#topic.exists ? this.#topic.handle(await this.#topic.locate(group)) : undefined;
  }

  async #storedId(name: string): Promise<string> {
    if (!mayBeShortName(name)) return name;
    const ids = ((await (await this.#handle(name))?.ask({ standsFor: name })) ?? []) as string[];
    return ids.includes(name) ? name : (ids.find((id) => shortName(id) === name) ?? name);
  }

  async #submit(group: string, command: GroupCommand, origin: Origin): Promise<void> {
    const answer = await (await this.#handle(group))?.submitChange(command, origin);
    if (answer === Errors.NOT_COORDINATOR) throw coordinatorsAdded();
    if (answer === Errors.GROUP_ID_NOT_FOUND && command.type === 'commit')
      throw new VarveError('INVALID_ARGUMENT', `"${group}" is a share group: use the protocol "kafka-share"`);
    if (answer !== Errors.NON_EMPTY_GROUP && answer !== Errors.UNKNOWN_MEMBER_ID) return;
    throw new VarveError('GROUP_IN_USE', `Kafka group "${group}" has members: stop its consumers first`);
  }

  /** Converts stored offsets, skipping deleted topics and invalid numbers, which Kafka lets clients commit. */
  #named(rows: readonly OffsetRow[]): GroupOffset[] {
    return rows.flatMap(([topic, topicId, partition, offset, metadata, leaderEpoch]) => {
      const exists = storedTopic(this.#node.cluster.view, { topic, topicId }) !== undefined;
      return exists && Number.isSafeInteger(offset) && offset >= 0
        ? [
            {
              topic,
              partition,
              offset,
              ...(metadata && { metadata }),
              ...(leaderEpoch === COPIED_EPOCH && { isCopied: true }),
            },
          ]
        : [];
    });
  }
}
