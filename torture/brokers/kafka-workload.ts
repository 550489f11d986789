/**
 * An exactly-once pipeline. Idempotent producers write `input`. The members of a group copy it to `output` and to a compacted
 * `changelog`, in transactions with their offsets. They abort, stall, crash, send late writes and fence each other.
 */
import assert from 'node:assert/strict';
import { kafkaMachines, listenKafka } from '../../src/brokers/kafka/listener.js';
import { ConsumerGroupDescribe, OffsetCommit } from '../../src/brokers/kafka/protocol/apis/groups.js';
import type { ErrorName } from '../../src/brokers/kafka/protocol/errors.js';
import type { ListenerOptions } from '../../src/listener/listener.js';
import type { Node, NodeOptions } from '../../src/main.js';
import { expecting, KafkaClient, KafkaProducer, type Message, Refused, type TopicPartition } from './kafka-client.js';
import { ClassicMember, ConsumerMember, type Member, SESSION_MS } from './kafka-members.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const PARTITIONS = [0, 1];
const WORKERS = ['a', 'b', 'c'];
const PIPELINE = { groupId: 'pipeline', topic: 'input', partitions: PARTITIONS.length };
const CHANGELOG: TopicPartition = ['changelog', 0];
const RESULTS: readonly TopicPartition[] = [...PARTITIONS.map((each) => ['output', each] as const), CHANGELOG];
const TRANSACTION_MS = 6000;
/** An upper bound on the difference between the nodes' clocks, unless one has jumped. */
const SKEW_MS = 1000;
/** All nodes share one rack, so that the output is also read from followers. */
const RACK = 'a';
const POLL_MS = 700;
const FENCED: readonly ErrorName[] = [
  'PRODUCER_FENCED',
  'INVALID_PRODUCER_EPOCH',
  'INVALID_TXN_STATE',
  'TRANSACTION_ABORTABLE',
];
const EVICTED: readonly ErrorName[] = [
  ...(['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'FENCED_INSTANCE_ID'] as const),
  ...(['FENCED_MEMBER_EPOCH', 'STALE_MEMBER_EPOCH', 'UNRELEASED_INSTANCE_ID'] as const),
];
const COUNTS = [
  'commits',
  'aborts',
  'late writes',
  'timeouts',
  'fenced producers',
  'evictions',
  'compacted changelogs',
];

/** How far a transaction has come, as its producer sees it. */
type Progress = 'open' | 'committing' | 'committed';

class KafkaWorkload implements Workload {
  readonly nodeOptions: Partial<NodeOptions>;
  readonly #world: World;
  readonly #Member: typeof ClassicMember | typeof ConsumerMember;
  /** Acknowledged inputs by partition and offset, and the outputs read so far. */
  readonly #inputs = PARTITIONS.map(() => new Map<number, Message>());
  readonly #outputs = PARTITIONS.map((): Message[] => []);
  /** By partition, the highest offset whose commit was acknowledged. */
  readonly #committed = PARTITIONS.map(() => 0);
  /** Each transaction's progress, indexed by the transaction number that is included in its record values. */
  readonly #transactions: Progress[] = [];
  readonly #restored = new Set<string>();
  readonly #identities = new Set<string>();
  readonly #members = new Set<Member>();
  #phase: 'input' | 'output' | 'end of the transactions' = 'input';
  #haveClocksJumped = false;
  #leftOpen: { client: KafkaClient; producer: KafkaProducer } | undefined;

  constructor(world: World) {
    this.#world = world;
    for (const what of COUNTS) world.count(what, 0);
    this.#Member = world.random.pick([ClassicMember, ConsumerMember]);
    const offsets = world.random.pick(['dense', 'sparse'] as const);
    const topic = { partitions: PARTITIONS.length, offsets, segmentBytes: 1024 * 1024, flush: 'sync' } as const;
    const compacted = {
      cleanup: 'compact',
      segmentMs: 1500,
      deleteRetentionMs: 500,
      minCleanableDirtyRatio: 0,
    } as const;
    const changelog = { ...topic, ...compacted, name: CHANGELOG[0], partitions: 1 };
    this.nodeOptions = {
      machines: kafkaMachines,
      rack: RACK,
      topics: [{ ...topic, name: 'input' }, { ...topic, name: 'output' }, changelog],
    };
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    return listenKafka(node, {
      ...options,
      groupMinSessionTimeoutMs: SESSION_MS,
      consumerSessionTimeoutMs: SESSION_MS,
    });
  }

  waitsFor(): string {
    return `the ${this.#phase} (last errors: ${this.#world.outages})`;
  }

  async run(): Promise<void> {
    const reader = this.#client('reader');
    const sleep = (ms: number): Promise<void> => reader.process.sleep(ms);
    const conduct = async (): Promise<void> => {
      await Promise.all(['p', 'q'].map((name) => this.#produce(this.#client(name))));
      this.#phase = 'output';
      while (PARTITIONS.some((p) => this.#outputs[p]!.length < this.#inputs[p]!.size)) await sleep(200);
      this.#phase = 'end of the transactions';
    };
    const restore = async (): Promise<void> => {
      for (; this.#isWorking; await sleep(3000)) await this.#restore(reader);
    };
    const watchClocks = async (): Promise<void> => {
      for (; !this.#world.isStopped; await sleep(100)) this.#haveClocksJumped ||= this.#world.haveClocksJumped;
    };
    const working = Promise.all(WORKERS.map((name) => this.#work(this.#client(name))));
    const reading = PARTITIONS.map((partition) => this.#readOutput(reader, partition, working));
    await Promise.all([conduct(), restore(), watchClocks(), working, ...reading]);
    await this.#checkEnd(reader);
  }

  /** The first probe leaves a transaction open, so that the second must write its markers to a just-frozen leader. */
  async probe(healthyIds: readonly number[]): Promise<void> {
    const isFirst = this.#leftOpen === undefined;
    const client = this.#leftOpen?.client ?? this.#client('probe');
    client.nodeIds = healthyIds;
    await this.#leftOpen?.producer.end(true);
    const groupId = `probe-${healthyIds.length}`;
    const [producer, member] = [
      new KafkaProducer(client, groupId),
      new this.#Member(client, { ...PIPELINE, groupId }, null),
    ];
    const write = (route: TopicPartition): Promise<number> => producer.write(route, [{ key: groupId, value: '' }]);
    await Promise.all([producer.init(900_000), member.heartbeat()]);
    const offsets = await Promise.all(RESULTS.map(write));
    await producer.commitOffsets(member.commitOf(['input', 0], 1));
    await producer.end(true);
    for (const [i, route] of RESULTS.entries())
      while ((await client.read(route, offsets[i]!, POLL_MS)).messages.length === 0);
    await member.committed(0);
    if (isFirst) await Promise.all(RESULTS.map(write));
    this.#leftOpen = { client, producer };
  }

  get #isWorking(): boolean {
    return this.#phase !== 'end of the transactions';
  }

  #client(name: string): KafkaClient {
    return new KafkaClient(this.#world.client(name), this.#world.nodeIds);
  }

  async #produce(client: KafkaClient): Promise<void> {
    const { random, name } = client.process;
    const producer = new KafkaProducer(client, null);
    await producer.init(0);
    for (let count = 0; !this.#world.isStopped; await client.process.sleep(random.below(1200))) {
      const partition = random.pick(PARTITIONS);
      const next = (): Message => ({ key: `${partition}.${random.below(3)}`, value: `${name}${count++}` });
      const messages = Array.from({ length: 1 + random.below(2) }, next);
      this.#world.sending();
      const offset = await producer.write(['input', partition], messages);
      for (const [i, message] of messages.entries()) {
        assert(
          !this.#inputs[partition]!.has(offset + i),
          `offset ${offset + i} of input-${partition} was acknowledged twice`,
        );
        this.#inputs[partition]!.set(offset + i, message);
      }
      this.#world.count('acknowledged', messages.length);
    }
  }

  /** Runs producer instances in sequence. Some take the transactional id of another worker. */
  async #work(client: KafkaClient): Promise<void> {
    const { random, name } = client.process;
    const instanceId = random.chance(0.3) ? name : null;
    for (; this.#isWorking; await client.process.sleep(random.below(500))) {
      const producer = new KafkaProducer(client, random.chance(0.8) ? name : random.pick(WORKERS));
      const member = new this.#Member(client, PIPELINE, instanceId);
      this.#members.add(member);
      const refused = await this.#consume(client, producer, member).catch(expecting('PRODUCER_FENCED', ...EVICTED));
      this.#members.delete(member);
      if (refused === undefined) continue;
      this.#world.note(`${name}: ${refused.message}`);
      this.#world.count(refused.error === 'PRODUCER_FENCED' ? 'fenced producers' : 'evictions');
      if (refused.error === 'PRODUCER_FENCED') continue;
      if (!['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION'].includes(refused.error) || member.epoch === 0) continue;
      const commit = client.call(member.coordinator, OffsetCommit, 9, member.commitOf(['input', 0], 0));
      const outcome = await commit.catch(expecting('REBALANCE_IN_PROGRESS', ...EVICTED));
      assert(outcome instanceof Refused, `${name} has committed an offset after its eviction`);
    }
  }

  async #consume(client: KafkaClient, producer: KafkaProducer, member: Member): Promise<void> {
    await this.#init(producer);
    while (this.#isWorking && !client.process.random.chance(0.02)) {
      const before = [...member.owned.keys()];
      await member.heartbeat();
      if (member instanceof ConsumerMember) await this.#checkHandover(client, member, before);
      if (member.owned.size === 0) await client.process.sleep(POLL_MS);
      for (const [partition, known] of member.owned) {
        const acknowledged = this.#committed[partition]!;
        const position = known ?? (await member.committed(partition));
        assert(
          known !== undefined || position >= acknowledged,
          `offset ${acknowledged} was committed, but ${position} is read`,
        );
        const { messages, next } = await client.read(['input', partition], position, POLL_MS / member.owned.size);
        member.owned.set(partition, next);
        if (messages.length > 0 && !(await this.#transact(client, producer, member, partition, messages))) return;
      }
    }
    this.#members.delete(member);
    if (member.epoch > 0) await member.leave();
  }

  /** Runs one transaction. @returns false if the producer instance simulated a crash */
  async #transact(
    client: KafkaClient,
    producer: KafkaProducer,
    member: Member,
    partition: number,
    read: readonly Message[],
  ): Promise<boolean> {
    const [world, { random }] = [this.#world, client.process];
    const [startedAt, { unanswered }, next] = [world.now, client, member.owned.get(partition)!];
    const number = this.#transactions.push('open') - 1;
    const messages = read.map(({ key, value }) => ({ key, value: `${value}@${number}` }));
    const fate = random.chance(0.75)
      ? 'commit'
      : random.pick(['abort', 'abort', 'late write', 'late write', 'stall', 'crash']);
    member.owned.set(partition, undefined);
    try {
      await producer.write(['output', partition], messages);
      await client.process.sleep(random.below(fate === 'stall' ? 2 * SESSION_MS : 600));
      if (fate === 'late write') {
        world.count('late writes');
        void producer
          .write(CHANGELOG, messages)
          .catch(expecting(...FENCED))
          .catch((error) => world.fail(error));
        await client.process.sleep(random.next() * 10);
      } else {
        await producer.write(CHANGELOG, messages);
        await producer.commitOffsets(member.commitOf(['input', partition], next));
      }
      if (fate === 'crash') return false;
      const commits = fate === 'commit' || fate === 'stall';
      if (commits) this.#transactions[number] = 'committing';
      world.sending();
      await producer.end(commits);
      world.count(commits ? 'commits' : 'aborts');
      if (commits) {
        this.#transactions[number] = 'committed';
        this.#committed[partition] = Math.max(this.#committed[partition]!, next);
        member.owned.set(partition, next);
      }
      // With transaction version 1, only a new epoch keeps a late request out of the next transaction.
      if (!producer.bumpsEpoch && (fate === 'late write' || client.unanswered > unanswered)) await this.#init(producer);
    } catch (error) {
      const refused = expecting(...FENCED, ...EVICTED)(error);
      const ageMs = world.now - startedAt;
      // `init` throws if another instance has fenced this one. So if it returns, the coordinator has aborted the transaction.
      await this.#init(producer);
      if (EVICTED.includes(refused.error)) return true;
      world.count('timeouts');
      const mayExpire = ageMs > TRANSACTION_MS - SKEW_MS || this.#haveClocksJumped || world.haveClocksJumped;
      assert(mayExpire, `a transaction was aborted after ${ageMs} of ${TRANSACTION_MS} ms: ${refused.message}`);
    }
    return true;
  }

  async #init(producer: KafkaProducer): Promise<void> {
    await producer.init(TRANSACTION_MS);
    const identity = JSON.stringify(producer.identity);
    assert(!this.#identities.has(identity), `two producers are ${identity}`);
    this.#identities.add(identity);
  }

  /** Checks that a partition is not reassigned while another member still consumes it (KIP-848). */
  async #checkHandover(client: KafkaClient, member: Member, before: readonly number[]): Promise<void> {
    for (const partition of [...member.owned.keys()].filter((each) => !before.includes(each))) {
      const owners = [...this.#members]
        .filter(({ owned }) => owned.has(partition))
        .map((each) => `${each.memberId} ${each.epoch}`);
      if (owners.length === 1) continue;
      const { groups } = await client.call(member.coordinator, ConsumerGroupDescribe, 1, {
        groupIds: [PIPELINE.groupId],
      });
      const current = groups[0]!.members.filter(({ memberId, memberEpoch }) =>
        owners.includes(`${memberId} ${memberEpoch}`),
      );
      assert(current.length <= 1, `two members consume partition ${partition}: ${owners}`);
    }
  }

  /** Reads an output partition, and ends when no transaction is open. */
  async #readOutput(client: KafkaClient, partition: number, working: Promise<unknown>): Promise<void> {
    let isComplete = false;
    working.then(
      () => (isComplete = true),
      () => {},
    );
    for (let position = 0; ; ) {
      const isLast = isComplete;
      const { messages, next, isAtEnd } = await client.read(['output', partition], position, isLast ? 200 : 2000, RACK);
      for (const { key, value } of messages) {
        const [input, number] = value.split('@');
        assert(this.#transactions[Number(number)] !== 'open', `the output shows ${value}, which was never committed`);
        assert(
          !this.#outputs[partition]!.some((each) => each.value.startsWith(`${input}@`)),
          `the output has ${input} twice`,
        );
        this.#outputs[partition]!.push({ key, value });
      }
      if (isLast && isAtEnd) return;
      position = next;
    }
  }

  /** Reads the changelog from its start, as a stream processor does to restore its state. */
  async #restore(client: KafkaClient): Promise<{ state: Map<string, string>; records: number; isAtEnd: boolean }> {
    const state = new Map<string, string>();
    for (let position = 0, records = 0; ; ) {
      const { messages, next, isAtEnd } = await client.read(CHANGELOG, position, 0);
      for (const { key, value } of messages) this.#restored.add(state.set(key, value).get(key)!);
      records += messages.length;
      if (isAtEnd || next === position) return { state, records, isAtEnd };
      position = next;
    }
  }

  async #checkEnd(client: KafkaClient): Promise<void> {
    const member = new this.#Member(client, PIPELINE, null);
    for (const partition of PARTITIONS) {
      const inputs = [...this.#inputs[partition]!].sort(([a], [b]) => a - b);
      const copied = this.#outputs[partition]!.map(({ value }) => value.split('@')[0]);
      assert.deepEqual(
        copied,
        inputs.map(([, { value }]) => value),
        `output-${partition} is not the input`,
      );
      assert((await member.committed(partition)) > (inputs.at(-1)?.[0] ?? -1), 'the last offset is not committed');
    }
    let changelog = await this.#restore(client);
    for (; !changelog.isAtEnd; changelog = await this.#restore(client)) await client.process.sleep(500);
    const outputs = this.#outputs.flat();
    assert.deepEqual(changelog.state, new Map(outputs.map(({ key, value }) => [key, value])));
    if (changelog.records < outputs.length) this.#world.count('compacted changelogs');
    for (const value of this.#restored)
      assert(
        outputs.some((each) => each.value === value),
        `only the changelog has ${value}`,
      );
    for (const [number, progress] of this.#transactions.entries()) {
      const isShown = outputs.some(({ value }) => value.endsWith(`@${number}`));
      assert(isShown || progress !== 'committed', `transaction ${number} was committed, but is not in the output`);
    }
  }
}

export const kafkaWorkload: WorkloadFactory = (world) => new KafkaWorkload(world);
