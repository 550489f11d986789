/**
 * Plain, delayed and transactional producers, and a consumer group that sends some messages back. Producers never repeat a send, so
 * any duplicate is the broker's fault. What must hold:
 *
 * - An acknowledged send is at its offset, once, and after the earlier sends of its connection.
 * - A pull's `maxOffset` is beyond every message that was acknowledged or delivered before it began.
 * - A half message is delivered once if committed and otherwise never, whether its producer decides at once or in a transaction check.
 * - Timers and retries fire, and not early, unless most clocks have jumped. A message that fails too often is a dead letter.
 * - A group's offset is the last that it committed, or one whose commit got no answer. A queue's lock has one holder.
 */
import { listenRocketmq, rocketmqMachines } from '../../src/brokers/rocketmq/listener.js';
import { Request, Status } from '../../src/brokers/rocketmq/protocol/codes.js';
import type { Command } from '../../src/brokers/rocketmq/protocol/command.js';
import { SysFlag } from '../../src/brokers/rocketmq/protocol/message.js';
import type { ListenerOptions } from '../../src/listener/listener.js';
import type { Node } from '../../src/main.js';
import { openQueues } from '../../src/queue/main.js';
import { check, Outage } from './model-client.js';
import { type Delivered, deliveredIn, type Fields, RocketmqClient } from './rocketmq-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

type Queue = { readonly topic: string; readonly queueId: number };

const GROUP = 'billing';
const PRODUCERS = 'bank';
const QUEUES: readonly Queue[] = [0, 1].map((queueId) => ({ topic: 'orders', queueId }));
const RETRIES: Queue = { topic: `%RETRY%${GROUP}`, queueId: 0 };
const DEAD_LETTERS: Queue = { topic: `%DLQ%${GROUP}`, queueId: 0 };
const LEVEL_MS = 3000;
const CHECK_MS = 1000;
/** How long RocketMQ's Java client assumes that it still holds a queue lock after acquiring it. */
const LOCK_USED_MS = 30_000;
const POLL_MS = 4000;
/** Timing tolerance. A node's clock may be 1 s off the cluster's time, and machine clocks start up to 0.5 s apart. */
const CLOCK_ERROR_MS = 1600;
const COUNTED = ['timers fired', 'committed', 'rolled back', 'check-backs', 'retried', 'dead letters', 'offsets read'];

/** The checker's record of a message, or of one retry. */
interface Expected {
  readonly queue: Queue;
  /** The most copies that may be stored. */
  copies: number;
  /** The message was acknowledged or committed, so it must be delivered. */
  isOwed?: boolean;
  /** When the message is due, in simulated time without clock skew. */
  dueAt?: number;
  /** The due time is absolute, so setting the clocks back delays it. */
  isDated?: boolean;
  /** Offsets at which the message was acknowledged or delivered. */
  readonly offsets: Set<number>;
  isDelivered?: boolean;
}

const keyOf = ({ text, reconsumeTimes }: Delivered): string => `${text}/${reconsumeTimes}`;

function send(client: RocketmqClient, { topic, queueId }: Queue, text: string, properties: Fields): Promise<Command> {
  const i = Object.entries(properties).map(([name, value]) => `${name}\x01${value}\x02`);
  return client.call(Request.SendV2, { a: PRODUCERS, b: topic, e: queueId, f: 0, g: 0, h: 0, i: i.join('') }, text);
}

/** @returns the fields that identify the half message when its transaction ends */
async function sendHalf(client: RocketmqClient, queue: Queue, text: string): Promise<Fields> {
  const receipt = await send(client, queue, text, { TRAN_MSG: 'true' });
  const commitLogOffset = Number.parseInt(receipt.text('msgId').slice(16), 16);
  return { producerGroup: PRODUCERS, commitLogOffset, tranStateTableOffset: receipt.text('queueOffset') };
}

/** @param more further request fields; by default the pull neither waits nor commits */
async function pull(client: RocketmqClient, queue: Queue, queueOffset: number, more: Fields = {}) {
  const fields = { ...queue, consumerGroup: GROUP, queueOffset, maxMsgNums: 8, sysFlag: 0, ...more };
  const response = await client.call(Request.Pull, fields, '', [Status.PullNotFound, Status.PullRetryImmediately]);
  return { messages: deliveredIn(response), next: response.long('nextBeginOffset'), end: response.long('maxOffset') };
}

function heartbeat(client: RocketmqClient): Promise<Command> {
  const consumerDataSet = [{ groupName: GROUP, subscriptionDataSet: [{ topic: RETRIES.topic }] }];
  return client.call(Request.Heartbeat, {}, JSON.stringify({ clientID: client.model.name, consumerDataSet }));
}

async function lock(client: RocketmqClient, queue: Queue, clientId: string): Promise<boolean> {
  const asked = { consumerGroup: GROUP, clientId, mqSet: [{ ...queue, brokerName: 'varve' }] };
  return JSON.parse(`${(await client.call(Request.Lock, {}, JSON.stringify(asked))).body}`).lockOKMQSet.length > 0;
}

export const rocketmqWorkload: WorkloadFactory = (world) => new RocketmqWorkload(world);

class RocketmqWorkload implements Workload {
  readonly nodeOptions = { machines: rocketmqMachines };
  readonly #world: World;
  readonly #shards: number;
  /** The expected deliveries, by text and number of retries. */
  readonly #expected = new Map<string, Expected>();
  #isDrained = false;

  constructor(world: World) {
    this.#world = world;
    this.#shards = world.random.pick([1, 2]);
    for (const what of COUNTED) world.count(what, 0);
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    // Ignore errors here: the listener shares this queue engine and reports its failure.
    openQueues(node, { shards: this.#shards }).catch(() => {});
    const checks = { transactionTimeoutMs: CHECK_MS, transactionCheckIntervalMs: CHECK_MS, transactionCheckMax: 1000 };
    return listenRocketmq(node, { ...options, ...checks, delayLevels: [`${LEVEL_MS / 1000}s`] }).then((l) => l.ready);
  }

  async run(): Promise<void> {
    const admin = this.#client('admin');
    const topic = { topic: 'orders', readQueueNums: QUEUES.length, writeQueueNums: QUEUES.length, perm: 6 };
    await admin.retry(() => admin.call(Request.CreateTopic, topic));
    const produce = async (): Promise<void> => {
      await Promise.all([this.#sendBursts('a'), this.#sendBursts('b'), this.#sendTimers(), this.#transact()]);
      // Wait long enough to catch a duplicate, or a wrong delivery of a rolled-back message.
      do await admin.model.sleep(LEVEL_MS + CHECK_MS);
      while (this.#owed().some((key) => this.#expected.get(key)!.queue !== DEAD_LETTERS));
      this.#isDrained = true;
    };
    await Promise.all([produce(), ...[...QUEUES, RETRIES].map((queue) => this.#consume(queue))]);
    await this.#audit(admin);
  }

  waitsFor(): string {
    return `the delivery of [${this.#owed().slice(0, 10)}], or an answer (last outages: ${this.#world.outages})`;
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#client('probe', healthyIds);
    const call = (code: number, fields: Fields) => client.retry(() => client.call(code, fields));
    await call(Request.Route, QUEUES[0]!);
    await client.retry(() => heartbeat(client));
    for (const queue of QUEUES) {
      const text = `probe-${this.#world.now}`;
      let offset = (await client.retry(() => send(client, queue, text, {}))).long('queueOffset');
      await client.retry(() => send(client, queue, `${text}-timer`, { TIMER_DELAY_MS: 1 }));
      const half = await client.retry(() => sendHalf(client, queue, `${text}-half`));
      await call(Request.EndTransaction, { ...half, commitOrRollback: SysFlag.Commit });
      for (const missing = new Set([text, `${text}-timer`, `${text}-half`]); missing.size > 0; ) {
        const wait = { sysFlag: 2, suspendTimeoutMillis: POLL_MS };
        const { messages, next } = await client.retry(() => pull(client, queue, offset, wait));
        for (const message of messages) missing.delete(message.text);
        offset = next;
      }
      await call(Request.UpdateOffset, { ...queue, consumerGroup: GROUP, commitOffset: offset });
    }
  }

  #client(name: string, nodeIds = this.#world.nodeIds): RocketmqClient {
    return new RocketmqClient(this.#world.client(name), nodeIds, (error) => this.#world.fail(error));
  }

  #expect(key: string, known: Omit<Expected, 'offsets'>): Expected {
    if (!this.#expected.has(key)) this.#expected.set(key, { ...known, offsets: new Set() });
    return this.#expected.get(key)!;
  }

  #owed(): string[] {
    const isOwed = ({ isOwed, isDelivered, isDated }: Expected): boolean =>
      isOwed === true && !isDelivered && !(isDated && this.#world.haveClocksJumped);
    return [...this.#expected].filter(([, expected]) => isOwed(expected)).map(([key]) => key);
  }

  /** Repeats `step` until the faults end. `text` returns a unique message body. */
  async #produce(client: RocketmqClient, everyMs: number, step: (queue: Queue, text: () => string) => Promise<void>) {
    const { name, random } = client.model;
    let count = 0;
    // The consumer fails a message once for each "!" in its text.
    const text = (): string => `${name}-${count++}${random.chance(0.12) ? random.pick(['!', '!!']) : ''}`;
    while (!this.#world.isStopped) {
      await client.retry(() => {
        this.#world.sending();
        return step(random.pick(QUEUES), text);
      });
      await client.model.sleep(random.below(2 * everyMs));
    }
  }

  #sendBursts(name: string): Promise<void> {
    const client = this.#client(name);
    return this.#produce(client, 1500, async (queue, newText) => {
      const sendOne = async (text: string): Promise<number> => {
        const expected = this.#expect(`${text}/0`, { queue, copies: 1 });
        const offset = (await send(client, queue, text, {})).long('queueOffset');
        expected.isOwed = true;
        expected.offsets.add(offset);
        this.#world.count('acknowledged');
        return offset;
      };
      const sends: Promise<number | undefined>[] = [];
      for (let left = 1 + client.model.random.below(4); left > 0; left--) {
        sends.push(sendOne(newText()).catch((error) => void (error instanceof Outage || this.#world.fail(error))));
        // Sends that arrive together share a batch.
        if (client.model.random.chance(0.6)) await client.model.sleep(client.model.random.below(3));
      }
      const offsets = (await Promise.all(sends)).filter((offset) => offset !== undefined);
      const isOrdered = offsets.every((offset, i) => i === 0 || offset > offsets[i - 1]!);
      check(isOrdered, `reordered: consecutive sends of ${name} got the offsets ${offsets}`);
    });
  }

  #sendTimers(): Promise<void> {
    const client = this.#client('timer');
    const { random, environment } = client.model;
    return this.#produce(client, 1500, async (queue, newText) => {
      const [text, ms] = [newText(), 1 + random.below(8000)];
      const [properties, delayMs] = random.pick<[Fields, number]>([
        [{ DELAY: 1 }, LEVEL_MS],
        [{ TIMER_DELAY_MS: ms }, ms],
        [{ TIMER_DELIVER_MS: Math.ceil(environment.now()) + ms }, ms],
      ]);
      const due = { dueAt: this.#world.now + delayMs, isDated: 'TIMER_DELIVER_MS' in properties };
      const expected = this.#expect(`${text}/0`, { queue, copies: 1, ...due });
      await send(client, queue, text, properties);
      expected.isOwed = true;
    });
  }

  async #transact(): Promise<void> {
    const client = this.#client('half');
    const { random } = client.model;
    /** Transaction outcomes by message text; absent while the send is in flight. */
    const decisions = new Map<string, number>();
    client.onRequest = (request) => {
      this.#world.count('check-backs');
      const commitOrRollback = decisions.get(deliveredIn(request)[0]!.text) ?? 0;
      const fields = { ...(request.fields as Fields), producerGroup: PRODUCERS, commitOrRollback };
      if (random.chance(0.8)) client.notify(Request.EndTransaction, fields);
    };
    await this.#produce(client, 1200, async (queue, newText) => {
      const text = newText();
      const expected = this.#expect(`${text}/0`, { queue, copies: 0 });
      const half = await sendHalf(client, queue, text).finally(() => decisions.set(text, SysFlag.Rollback));
      const isCommit = random.chance(0.6);
      const [decision, contrary] = isCommit ? [SysFlag.Commit, SysFlag.Rollback] : [SysFlag.Rollback, SysFlag.Commit];
      decisions.set(text, decision);
      Object.assign(expected, { copies: Number(isCommit), isOwed: isCommit });
      this.#world.count(isCommit ? 'committed' : 'rolled back');
      if (random.chance(0.4)) return;
      await client.call(Request.EndTransaction, { ...half, commitOrRollback: decision });
      if (random.chance(0.3)) client.notify(Request.EndTransaction, { ...half, commitOrRollback: contrary });
    });
    const body = JSON.stringify({ clientID: 'half', producerDataSet: [{ groupName: PRODUCERS }] });
    const stayRegistered = async (): Promise<void> => {
      for (; !this.#isDrained; await client.model.sleep(POLL_MS))
        await client.retry(() => client.call(Request.Heartbeat, {}, body));
    };
    stayRegistered().catch((error) => this.#world.fail(error));
  }

  /** Consumes a queue. After each outage the consumer joins again, and continues from the group's offset. */
  #consume(queue: Queue): Promise<void> {
    const client = this.#client(`${queue.topic}-${queue.queueId}`);
    const named = { ...queue, consumerGroup: GROUP };
    let [committed, lockedUntil] = [0, 0];
    /** Unanswered commits from earlier connections, which may still arrive. */
    const unanswered: number[] = [];
    return client.retry(async () => {
      await heartbeat(client);
      const isStolen = this.#world.now < lockedUntil && (await lock(client, queue, 'rival'));
      const mayHaveExpired = this.#world.now > lockedUntil || this.#world.haveClocksJumped;
      check(!isStolen || mayHaveExpired, `the lock of ${client.model.name} went to a rival`);
      const askedAt = this.#world.now;
      if (await lock(client, queue, 'holder')) lockedUntil = askedAt + LOCK_USED_MS;
      const found = await client.call(Request.QueryOffset, named, '', [Status.QueryNotFound]);
      let offset = found.long('offset', 0);
      const possible = [committed, ...unanswered];
      check(possible.includes(offset), `${client.model.name} has the offset ${offset}, but committed ${possible}`);
      this.#world.count('offsets read');
      for (const earlier = unanswered.length; !this.#isDrained; ) {
        unanswered.push(offset);
        const flags = { sysFlag: 3, commitOffset: offset, suspendTimeoutMillis: POLL_MS };
        const { messages, next } = await this.#pull(client, queue, offset, flags);
        for (const message of messages) this.#observe(queue, message);
        for (const message of messages) await this.#process(client, message);
        offset = next;
        if (messages.length === 0 || client.model.random.chance(0.7)) continue;
        unanswered.push(offset);
        await client.call(Request.UpdateOffset, { ...named, commitOffset: offset });
        committed = offset;
        unanswered.length = earlier;
      }
    });
  }

  async #pull(client: RocketmqClient, queue: Queue, offset: number, more?: Fields): ReturnType<typeof pull> {
    const known = [...this.#expected.values()].flatMap((each) => (each.queue === queue ? [...each.offsets] : []));
    const page = await pull(client, queue, offset, more);
    const beyond = known.find((each) => each >= page.end);
    check(beyond === undefined, `stale: ${queue.topic} ${queue.queueId} ends at ${page.end}, but has offset ${beyond}`);
    return page;
  }

  async #process(client: RocketmqClient, message: Delivered): Promise<void> {
    const { text, reconsumeTimes, physical } = message;
    if (text.endsWith('!'.repeat(reconsumeTimes + 1))) {
      const fate = reconsumeTimes > 0 ? { queue: DEAD_LETTERS } : { queue: RETRIES, dueAt: this.#world.now + LEVEL_MS };
      const expected = this.#expect(`${text}/${reconsumeTimes + 1}`, { ...fate, copies: 0 });
      expected.copies++;
      await client.call(Request.SendBack, { group: GROUP, offset: `${physical}`, delayLevel: 0, maxReconsumeTimes: 1 });
      expected.isOwed = true;
      this.#world.count(reconsumeTimes > 0 ? 'dead letters' : 'retried');
    }
    this.#expected.get(keyOf(message))!.isDelivered = true;
  }

  #observe(queue: Queue, message: Delivered): void {
    const key = keyOf(message);
    const expected = this.#expected.get(key);
    check(expected?.queue === queue, `phantom: ${key} was not sent to ${queue.topic} ${queue.queueId}`);
    const { offsets, copies, dueAt } = expected;
    if (offsets.size === 0 && dueAt !== undefined) this.#world.count('timers fired');
    offsets.add(message.offset);
    check(copies > 0, `phantom: ${key} was delivered, but not committed`);
    check(offsets.size <= copies, `duplicated or moved: ${key} is at the offsets ${[...offsets]}`);
    const earlyMs = Math.round((dueAt ?? 0) - this.#world.now);
    check(earlyMs <= CLOCK_ERROR_MS || this.#world.haveClocksJumped, `early: ${key} came ${earlyMs} ms too soon`);
  }

  /** Reads every queue from its start. */
  async #audit(client: RocketmqClient): Promise<void> {
    const stored = new Set<string>();
    const hasDeadLetters = [...this.#expected.values()].some(({ queue, isOwed }) => queue === DEAD_LETTERS && isOwed);
    for (const queue of [...QUEUES, RETRIES, ...(hasDeadLetters ? [DEAD_LETTERS] : [])]) {
      for (let page = { messages: [] as Delivered[], next: 0, end: 1 }; page.next < page.end; ) {
        page = await client.retry(() => this.#pull(client, queue, page.next));
        for (const message of page.messages) {
          this.#observe(queue, message);
          stored.add(`${keyOf(message)}@${message.offset}`);
        }
      }
    }
    for (const [key, { queue, offsets, isOwed }] of this.#expected) {
      for (const offset of offsets) check(stored.has(`${key}@${offset}`), `lost: ${key} is not at offset ${offset}`);
      check(queue !== DEAD_LETTERS || !isOwed || offsets.size > 0, `lost: ${key} is not among the dead letters`);
    }
  }
}
