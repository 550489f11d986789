/**
 * Topic churn in a simulated cluster: an administrator repeatedly creates, alters, deletes and writes to topics with
 * the same few names. Each value contains the id of the topic that it was written to.
 *
 * Invariants: A topic holds everything that was acknowledged in it and nothing that was written to another one,
 * whichever nodes missed its creation, deletion or re-creation. In the end all nodes know the same topics and have no
 * other replicas.
 *
 * Some topics start with one replica and a higher target, and must gain their other voters automatically despite
 * faults.
 *
 * The administrator also repairs the Raft groups of these topics and of the controller: a node with a new disk is
 * re-added before another disk may be lost.
 */
import assert from 'node:assert/strict';
import { INTERNAL_LOGS } from '../../src/cluster/node-options.js';
import type { Replica } from '../../src/cluster/replica/replica.js';
import { sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import { includes, isJoint } from '../../src/raft/membership.js';
import type { Member } from '../../src/raft/types.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import {
  type DescribeTopicsReplyHeader,
  type FetchReplyHeader,
  FrameType,
  type ListOffsetsReplyHeader,
  type MetadataReplyHeader,
  type ProduceReplyHeader,
} from '../../src/rpc/protocol.js';
import type { Prng } from '../../harness/prng.js';
import { PASSING, type SimClient } from './sim-clients.js';
import { readRecords } from './sim-history.js';
import type { SimNode } from './sim-node.js';

export interface SimTopicsOptions {
  readonly client: SimClient;
  readonly nodes: readonly SimNode[];
  readonly random: Prng;
  /** The permanent topics. */
  readonly others: readonly string[];
  readonly note: (line: string) => void;
}

interface Topic {
  readonly name: string;
  readonly topicId: string;
  partitions: number;
  /** The values sent to each partition. */
  readonly sent: Set<string>[];
  readonly acknowledged: Set<string>[];
}

const NAMES = ['x', 'y'];
const MAX_PARTITIONS = 3;
/** The replication factor: three replicas leave a majority when one disk is lost. */
const REPLICAS = 3;
const EVERY_MS = 1500;
const SETTLING_MS = 300;
const FETCH_BYTES = 100_000;
const EXPECTED: ReadonlySet<string> = new Set([
  ...PASSING,
  'NOT_ENOUGH_NODES',
  // A node that has not learned of the topic yet returns this error.
  'UNKNOWN_TOPIC',
  'UNKNOWN_PARTITION',
]);

export class SimTopics {
  readonly #options: SimTopicsOptions;
  readonly #topics = new Map<string, Topic>();
  readonly #deleted = new Set<string>();
  /** The ids of the topics in which a voter lost its disk and is not replaced yet. */
  readonly #lacking = new Set<string>();
  #made = 0;
  #values = 0;
  #isSettling = false;
  /** Whether a topic with a single replica is being created. */
  #isMakingSingle = false;
  isIdle = false;
  /** What the check is waiting for after healing, for error messages. */
  waitsFor = 'what is under way';
  readonly happened = {
    'topics made': 0,
    'topics made anew': 0,
    'topics made to grow': 0,
    'topics deleted': 0,
    'topics changed': 0,
    'partitions added': 0,
    'topics read': 0,
    'disks taken in': 0,
  };

  constructor(options: SimTopicsOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#isSettling = true;
  }

  async run(): Promise<void> {
    const { client, random } = this.#options;
    const { environment } = client.context;
    while (!this.#isSettling) {
      await sleep(environment, random.next() * 2 * EVERY_MS);
      this.#repair();
      const topic = this.#topics.get(random.pick(NAMES));
      if (topic === undefined) await this.#make(NAMES.find((name) => !this.#topics.has(name))!);
      else if (random.chance(0.6)) await this.#write(topic);
      else await this.#change(topic);
    }
    this.waitsFor = 'voters that are missing or have lost their disks, or a leader';
    while (!this.mayLoseDisk) {
      await sleep(environment, SETTLING_MS);
      this.#repair();
    }
    for (const topic of this.#topics.values()) {
      this.waitsFor = `what is in ${topic.name}`;
      while (!(await this.#read(topic))) await sleep(environment, SETTLING_MS);
    }
    this.waitsFor = 'nodes that know other topics';
    while (!(await this.#agree())) await sleep(environment, SETTLING_MS);
    this.isIdle = true;
  }

  /** Whether every group has all its voters on their current disks. */
  get mayLoseDisk(): boolean {
    if (this.#isMakingSingle) return false;
    return this.#groups().every((replicas) => {
      const leader = replicas.find(({ isLeader }) => isLeader);
      if (leader === undefined) return false;
      const { configuration, committed } = leader.membership;
      if (configuration.voters.length < Math.min(REPLICAS, this.#options.nodes.length)) return false;
      return committed && !isJoint(configuration) && configuration.voters.every((voter) => this.#isPresent(voter));
    });
  }

  async #make(name: string): Promise<void> {
    const { random } = this.#options;
    const topicId = (++this.#made).toString(16).padStart(32, '0');
    const partitions = 1 + random.below(2);
    const grows = this.#made % 2 === 0 && this.#options.nodes.length >= REPLICAS && this.mayLoseDisk;
    const size = grows ? { replicas: 1, settings: { targetReplicas: REPLICAS } } : { replicas: REPLICAS, settings: {} };
    this.#isMakingSingle = grows;
    const refusal = await this.#command({ type: 'create-topic', name, topicId, partitions, ...size });
    this.#isMakingSingle = false;
    if (refusal !== '') return;
    if (grows) this.happened['topics made to grow']++;
    const sets = (): Set<string>[] => Array.from({ length: MAX_PARTITIONS }, () => new Set());
    this.#topics.set(name, { name, topicId, partitions, sent: sets(), acknowledged: sets() });
    this.#options.note(`topic ${name} is made, ${topicId.slice(-4)}`);
    this.happened['topics made']++;
    if (this.#deleted.size > 0) this.happened['topics made anew']++;
  }

  async #change(topic: Topic): Promise<void> {
    const { random, note } = this.#options;
    const { name, topicId } = topic;
    const what = random.below(4);
    if (what === 0 && topic.partitions < MAX_PARTITIONS) {
      if ((await this.#command({ type: 'add-partitions', topicId, partitions: topic.partitions + 1 })) !== '') return;
      topic.partitions++;
      this.happened['partitions added']++;
    } else if (what === 1) {
      const value = 1000 + random.below(100_000);
      // `segmentMs` is applied in place; `indexIntervalBytes` reopens the logs.
      const settings = value % 2 === 0 ? { segmentMs: value } : { indexIntervalBytes: value };
      await this.#command({ type: 'alter-topic', topicId, settings });
      this.happened['topics changed']++;
    } else {
      if (random.chance(0.5)) await this.#read(topic);
      this.#topics.delete(name);
      this.#deleted.add(topicId);
      await this.#command({ type: 'delete-topic', topicId });
      note(`topic ${name} is deleted, ${topicId.slice(-4)}`);
      this.happened['topics deleted']++;
    }
  }

  /** Retries until the command is applied or refused. @returns the reason for a refusal */
  async #command(command: object): Promise<string> {
    const { client, nodes, random } = this.#options;
    for (;;) {
      try {
        await client.request(random.pick(nodes).id, FrameType.Command, [command]);
        return '';
      } catch (error) {
        const code = this.#passing(error);
        if (code === 'NOT_ENOUGH_NODES') return code;
      }
      await sleep(client.context.environment, random.next() * 500);
      this.#repair();
    }
  }

  /** Sends one batch without retries. It may arrive after the topic was deleted and re-created. */
  async #write(topic: Topic): Promise<void> {
    const { client, random } = this.#options;
    const partition = random.below(topic.partitions);
    const leader = await this.#leaderOf(topic, partition);
    if (leader === 0) return;
    const value = `${topic.topicId.slice(-4)}.${++this.#values}`;
    const builder = new BatchBuilder();
    builder.append(client.context.environment.now(), null, `${value} `);
    const batch = builder.finish();
    topic.sent[partition]!.add(value);
    try {
      const header = [-1, 3000, [[topic.name, partition, batch.length, topic.topicId]]];
      const reply = await client.request(leader, FrameType.Produce, header, [batch]);
      const [code, message] = (reply.header as ProduceReplyHeader)[0][0]!;
      if (code === '') topic.acknowledged[partition]!.add(value);
      else this.#passing(new VarveError(code as VarveError['code'], message));
    } catch (error) {
      this.#passing(error);
    }
  }

  /** @returns false when the topic cannot be read at present */
  async #read(topic: Topic): Promise<boolean> {
    for (let partition = 0; partition < topic.partitions; partition++) {
      const leader = await this.#leaderOf(topic, partition);
      if (leader === 0) return false;
      try {
        const found = await this.#valuesOf(leader, topic, partition);
        const where = `${topic.name}-${partition} of topic ${topic.topicId.slice(-4)}`;
        for (const value of found) assert(topic.sent[partition]!.has(value), `${where} holds ${value}`);
        for (const value of topic.acknowledged[partition]!) assert(found.includes(value), `${where} has lost ${value}`);
      } catch (error) {
        this.#passing(error);
        return false;
      }
    }
    this.happened['topics read']++;
    return true;
  }

  async #valuesOf(leader: number, { name, topicId }: Topic, partition: number): Promise<string[]> {
    const { client } = this.#options;
    const values: string[] = [];
    const { header } = await client.request(leader, FrameType.ListOffsets, [name, partition, -1, topicId]);
    const [end] = header as ListOffsetsReplyHeader;
    for (let offset = 0; offset < end; ) {
      const from = [name, partition, offset, FETCH_BYTES, 1, 0, topicId];
      const reply = await client.request(leader, FrameType.Fetch, from);
      values.push(...readRecords([reply.body], offset).map(([, value]) => value));
      offset = (reply.header as FetchReplyHeader)[2];
    }
    return values;
  }

  /** The id of the partition's leader; 0 if it is unknown. */
  async #leaderOf({ name, topicId }: Topic, partition: number): Promise<number> {
    const { client, nodes, random } = this.#options;
    try {
      const { header } = await client.request(random.pick(nodes).id, FrameType.Metadata, [[name]]);
      const [_name, id, _flush, partitions] = (header as MetadataReplyHeader)[2][0]!;
      return id === topicId ? (partitions[partition]?.[0] ?? 0) : 0;
    } catch (error) {
      this.#passing(error);
      return 0;
    }
  }

  /** Whether all nodes know exactly the current topics, and have no replicas of deleted ones. */
  async #agree(): Promise<boolean> {
    const { client, nodes, others } = this.#options;
    const ids = new Set(Array.from(this.#topics.values(), ({ topicId }) => topicId));
    for (const { id, node } of nodes) {
      try {
        const { header } = await client.request(id, FrameType.DescribeTopics, [null]);
        const [topics] = header as DescribeTopicsReplyHeader;
        const known = topics.filter(([name]) => !others.includes(name)).map(([, topicId]) => topicId);
        assert.deepEqual(new Set(known), ids, `node ${id} knows other topics`);
      } catch (error) {
        this.#passing(error);
        return false;
      }
      const { partitions, unknownPartitions } = node!.status();
      assert.deepEqual(unknownPartitions, [], `node ${id} has what nobody knows`);
      if (partitions.some(({ topic, topicId }) => !others.includes(topic) && !ids.has(topicId))) return false;
    }
    return true;
  }

  #passing(error: unknown): string {
    const code = error instanceof VarveError ? error.code : '';
    if (!EXPECTED.has(code)) throw error;
    return code;
  }

  /** The reachable replicas of each group. */
  #groups(): Replica[][] {
    const running = this.#options.nodes.filter(({ node, machine }) => node !== undefined && !machine.process?.isPaused);
    const names = [...this.#topics.values()].flatMap(({ name, partitions }) =>
      Array.from({ length: partitions }, (_, partition) => [name, partition] as const),
    );
    const internal = INTERNAL_LOGS.map(({ name }) => [name, 0] as const);
    return [...internal, ...names].map(([name, partition]) =>
      running.flatMap(({ node }) => {
        try {
          return node!.replica(name, partition);
        } catch {
          return [];
        }
      }),
    );
  }

  /** Replaces each voter that lost its disk with the same node on its new disk. */
  #repair(): void {
    for (const replicas of this.#groups()) {
      const leader = replicas.find(({ mayRead }) => mayRead);
      if (leader === undefined) continue;
      const { voters } = leader.membership.configuration;
      if (voters.every((voter) => this.#isPresent(voter))) {
        if (this.#lacking.delete(leader.log.topicId)) this.happened['disks taken in']++;
        continue;
      }
      this.#lacking.add(leader.log.topicId);
      try {
        leader.assignment.advance(voters.map((voter) => this.#presentOf(voter)));
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
      }
    }
  }

  #presentOf(member: Member): Member {
    const directory = this.#options.nodes.find(({ id }) => id === member.id)!.directory;
    return directory === '' ? member : { id: member.id, directory };
  }

  #isPresent(member: Member): boolean {
    const directory = this.#options.nodes.find(({ id }) => id === member.id)!.directory;
    return directory !== '' && includes([{ id: member.id, directory }], member);
  }
}
