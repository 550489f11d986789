/**
 * RocketMQ's gRPC clients: producers of normal, FIFO, delayed and transactional messages, which never repeat a send, and a group of
 * simple and push consumers that acknowledge, retry, abandon and dead-letter them. What must hold:
 *
 * - An acknowledged or committed message is consumed, or is a dead letter. One that was rolled back is never delivered.
 * - No message is delivered after its acknowledgement was confirmed, twice with one attempt number, or while it is invisible.
 * - A FIFO message is not delivered while the one before it in its message group is unfinished, unless both come together.
 */
import { NO_CLIENT } from '../../src/concurrency/change-origin.js';
import { toTime, type Wire } from '../../src/brokers/rocketmq/grpc/schema.js';
import { Code } from '../../src/brokers/rocketmq/grpc/status.js';
import { rocketmqMachines } from '../../src/brokers/rocketmq/listener.js';
import type { ListenerOptions } from '../../src/listener/listener.js';
import type { Node } from '../../src/main.js';
import { openQueues } from '../../src/queue/main.js';
import { check, unlessOutage } from './model-client.js';
import { GrpcClient, listenWithoutHttp2 } from './rocketmq-grpc-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const ROUTE = ['QueryRoute', 'RouteRequest', 'RouteResponse'] as const;
const HEARTBEAT = ['Heartbeat', 'Empty', 'Response'] as const;
const SEND = ['SendMessage', 'SendRequest', 'SendResponse'] as const;
const END = ['EndTransaction', 'EndRequest', 'Response'] as const;
const RECEIVE = ['ReceiveMessage', 'ReceiveRequest', 'ReceiveResponse'] as const;
const ACK = ['AckMessage', 'AckRequest', 'AckResponse'] as const;
const CHANGE = ['ChangeInvisibleDuration', 'InvisibleRequest', 'InvisibleResponse'] as const;
const FORWARD = ['ForwardMessageToDeadLetterQueue', 'DeadLetterRequest', 'Response'] as const;

const [topic, group, deadLetters] = [{ name: 'orders' }, { name: 'billing' }, { name: '%DLQ%billing' }];
const endpoints = { addresses: [{ host: 'n1', port: 1 }] };
const Resolution = { Commit: 1, Rollback: 2 };
const TRANSACTIONAL = 4;
const INVISIBLE_MS = 5000;
const CHECK_MS = 1000;
const POLL_MS = 4000;
/** Timing tolerance. A node's clock may be 1 s off the cluster's time, and machine clocks start up to 0.5 s apart. */
const CLOCK_ERROR_MS = 2600;
const COUNTED = ['consumed', 'redelivered', 'in order', 'check-backs', 'dead letters'];

type Choice = 'ack' | 'retry' | 'forget' | 'dead';
const CHOICES: readonly Choice[] = ['retry', 'retry', 'forget', 'dead', ...Array<Choice>(8).fill('ack')];

/** What the checker knows about a sent message. Times are simulated time, free of clock skew. */
interface Sent {
  /** The message was acknowledged or committed, so it must be delivered. */
  isOwed?: boolean;
  isForbidden?: boolean;
  /** The previous acknowledged message of its message group. */
  readonly previous?: string | undefined;
  readonly attempts: Set<number>;
  /** The latest delivery, while it is unsettled. */
  hold?: { readonly attempt: number; readonly until: number } | undefined;
  /** A consumer has asked to acknowledge the message. */
  isConsumed?: boolean;
  confirmedAt?: number;
  isDead?: boolean;
}

async function send(client: GrpcClient, text: string, system: Wire<'System'> = {}): Promise<Wire<'Sent'>> {
  const messages = [{ topic, body: Buffer.from(text), system: { ...system, messageId: text } }];
  return (await client.call(SEND, { messages }))[0]!.entries![0]!;
}

async function receive(client: GrpcClient, more: Wire<'ReceiveRequest'> = {}): Promise<Wire<'System'>[]> {
  const request = { group, queue: { topic }, batchSize: 4, invisible: toTime(INVISIBLE_MS), wait: toTime(POLL_MS) };
  const options = { expected: [Code.MessageNotFound], waitMs: POLL_MS };
  const responses = await client.call(RECEIVE, { ...request, ...more }, options);
  return responses.flatMap(({ message }) => message?.system ?? []);
}

/** @returns whether the acknowledgement was confirmed */
async function acknowledge(
  client: GrpcClient,
  { receipt }: Wire<'System'>,
  where = { group, topic },
): Promise<boolean> {
  const [response] = await client.call(ACK, { ...where, entries: [{ receipt }] }, { expected: [Code.InvalidReceipt] });
  return response!.status!.code === Code.Ok;
}

export const rocketmqGrpcWorkload: WorkloadFactory = (world) => new RocketmqGrpcWorkload(world);

class RocketmqGrpcWorkload implements Workload {
  readonly nodeOptions = { machines: rocketmqMachines };
  readonly #world: World;
  readonly #sent = new Map<string, Sent>();
  /** Messages overtaken by a later one of their group, which must be dead letters. */
  readonly #passed = new Set<string>();
  #isDrained = false;

  constructor(world: World) {
    this.#world = world;
    for (const what of COUNTED) world.count(what, 0);
  }

  async listen(node: Node, options: ListenerOptions): Promise<void> {
    // Ignore errors here: the listener shares this queue engine and reports its failure.
    openQueues(node, { shards: 1 }).catch(() => {});
    const checks = { transactionTimeoutMs: CHECK_MS, transactionCheckIntervalMs: CHECK_MS, transactionCheckMax: 1000 };
    const { broker } = await listenWithoutHttp2(node, { ...options, ...checks, autoCreateTopics: true });
    // With the default of 16 retries, no message would run out of attempts.
    broker.groups.configure(group.name, { isOrdered: false, maxRetries: 2 }, NO_CLIENT).catch(() => {});
  }

  async run(): Promise<void> {
    const admin = this.#client('admin');
    for (const each of [topic, deadLetters])
      await admin.model.retry(() => admin.call(ROUTE, { topic: each, endpoints }));
    const produce = async (): Promise<void> => {
      await Promise.all([this.#send('a'), this.#send('b'), this.#transact()]);
      // Wait long enough to catch a wrong delivery of an acknowledged or rolled-back message.
      do await admin.model.sleep(INVISIBLE_MS + CHECK_MS);
      while (this.#owed().length > 0);
      this.#isDrained = true;
    };
    await Promise.all([produce(), this.#consume('simple'), this.#consume('push'), this.#readDeadLetters()]);
  }

  waitsFor(): string {
    const passed = [...this.#passed].filter((id) => !this.#sent.get(id)!.isDead);
    return `[${this.#owed().slice(0, 10)}], of which [${passed}] were overtaken, or an answer (${this.#world.outages})`;
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#client('probe', healthyIds);
    const { model } = client;
    const text = `probe-${this.#world.now}`;
    await model.retry(() => send(client, text));
    for (let isDone = false; !isDone; ) {
      for (const got of await model.retry(() => receive(client, { invisible: toTime(1000) })))
        if (await model.retry(() => acknowledge(client, got))) isDone ||= got.messageId === text;
    }
  }

  #client(name: string, nodeIds = this.#world.nodeIds, settings?: Wire<'Settings'>): GrpcClient {
    return new GrpcClient(this.#world.client(name), nodeIds, settings);
  }

  #owed(): string[] {
    const isOwed = ([id, { isOwed, confirmedAt, isDead }]: [string, Sent]): boolean =>
      !isDead && (this.#passed.has(id) || (isOwed === true && confirmedAt === undefined));
    return [...this.#sent].filter(isOwed).map(([id]) => id);
  }

  #expect(id: string, known: Partial<Sent> = {}): Sent {
    this.#sent.set(id, { ...known, attempts: new Set() });
    this.#world.sending();
    return this.#sent.get(id)!;
  }

  async #send(name: string): Promise<void> {
    const client = this.#client(name);
    const { random, environment } = client.model;
    let previous: string | undefined;
    for (let count = 0; !this.#world.isStopped; await client.model.sleep(random.chance(0.5) ? 0 : random.below(3000))) {
      const id = `${name}-${count++}`;
      const deliverAt = toTime(environment.now() + 2000);
      const system = random.pick<Wire<'System'>>([{}, { deliverAt }, { messageGroup: name }, { messageGroup: name }]);
      const sent = this.#expect(id, { previous: system.messageGroup && previous });
      if ((await send(client, id, system).catch(unlessOutage)) === undefined) continue;
      // A timed message may never become due if the clocks are set back.
      sent.isOwed = system.deliverAt === undefined;
      if (system.messageGroup !== undefined) previous = id;
      this.#world.count('acknowledged');
    }
  }

  async #transact(): Promise<void> {
    const client = this.#client('half', undefined, { clientType: 1, publishing: { topics: [topic] } });
    const { model } = client;
    const end = (id: string, transactionId: string | undefined): Promise<unknown> => {
      const resolution = this.#sent.get(id)!.isForbidden ? Resolution.Rollback : Resolution.Commit;
      return client.call(END, { topic, transactionId, resolution }).catch(unlessOutage);
    };
    const answerChecks = async (): Promise<void> => {
      await model.sleep(model.random.below(3000));
      await client.call(HEARTBEAT, {}).catch(unlessOutage);
      for (const { check: asked } of client.commands.splice(0)) {
        if (asked === undefined) continue;
        this.#world.count('check-backs');
        await end(asked.message!.system!.messageId!, asked.transactionId);
      }
    };
    for (let count = 0; !this.#world.isStopped; await answerChecks()) {
      const id = `half-${count++}`;
      const sent = this.#expect(id, { isForbidden: true });
      const receipt = await send(client, id, { type: TRANSACTIONAL }).catch(unlessOutage);
      if (receipt === undefined) continue;
      if (model.random.chance(0.6)) Object.assign(sent, { isForbidden: false, isOwed: true });
      if (model.random.chance(0.6)) await end(id, receipt.transactionId);
    }
    const stay = async (): Promise<void> => {
      while (!this.#isDrained) await answerChecks();
    };
    stay().catch((error) => this.#world.fail(error));
  }

  async #consume(name: 'simple' | 'push'): Promise<void> {
    const client = this.#client(name);
    while (!this.#isDrained) {
      let askedAt = 0;
      const batch = await client.model.retry(() => {
        askedAt = this.#world.now;
        return receive(client, { isRenewed: name === 'push' });
      });
      for (const [i, got] of batch.entries()) this.#observe(got, batch.slice(0, i), askedAt);
      // Sometimes switch nodes before acknowledging: a receipt handle must be valid on every node.
      if (client.model.random.chance(0.1)) client.disconnect();
      // After a failure, the rest of a message group must not be consumed.
      const failed = new Set<string | undefined>();
      for (const got of batch) {
        const mayConsume = got.messageGroup === undefined || !failed.has(got.messageGroup);
        const choice = mayConsume ? client.model.random.pick(CHOICES) : 'retry';
        if (!(await client.model.retry(() => this.#process(client, got, choice)))) failed.add(got.messageGroup);
      }
    }
  }

  #observe({ messageId: id = '', attempt = 0 }: Wire<'System'>, before: Wire<'System'>[], askedAt: number): void {
    const { now, haveClocksJumped } = this.#world;
    const sent = this.#sent.get(id);
    check(sent !== undefined && !sent.isForbidden, `phantom: ${id} was delivered, but not sent or not committed`);
    check(askedAt <= (sent.confirmedAt ?? askedAt), `${id} was delivered after its acknowledgement was confirmed`);
    check(!sent.attempts.has(attempt), `attempt ${attempt} of ${id} was delivered twice`);
    const { hold, previous } = sent;
    if (hold === undefined || hold.attempt < attempt) {
      const earlyMs = Math.round((hold?.until ?? 0) - now);
      check(earlyMs <= CLOCK_ERROR_MS || haveClocksJumped, `${id} was delivered ${earlyMs} ms before it was visible`);
      sent.hold = { attempt, until: askedAt + INVISIBLE_MS };
    }
    sent.attempts.add(attempt);
    if (attempt > 1) this.#world.count('redelivered');
    if (previous === undefined || before.some(({ messageId }) => messageId === previous)) return;
    if (this.#sent.get(previous)!.isConsumed) this.#world.count('in order');
    else this.#passed.add(previous);
  }

  /** @returns whether the message is finished */
  async #process(client: GrpcClient, got: Wire<'System'>, choice: Choice): Promise<boolean> {
    const { receipt, messageId } = got;
    const sent = this.#sent.get(messageId!)!;
    const isPush = client.model.name === 'push';
    if (choice === 'forget' && !isPush) return false;
    if (sent.hold?.attempt === got.attempt) sent.hold = undefined;
    this.#world.sending();
    if (choice === 'retry') {
      await client.call(CHANGE, { group, topic, receipt, invisible: toTime(500) }, { expected: [Code.InvalidReceipt] });
      return false;
    }
    if (choice === 'dead') {
      await client.call(FORWARD, { group, topic, receipt });
      return false;
    }
    sent.isConsumed = true;
    if (!(await acknowledge(client, got))) return false;
    sent.confirmedAt ??= this.#world.now;
    this.#world.count('consumed');
    return true;
  }

  /** Reads the dead-letter topic as the same consumer group, which has no attempt limit on its own dead letters. */
  async #readDeadLetters(): Promise<void> {
    const client = this.#client('dead');
    while (!this.#isDrained) {
      for (const got of await client.model.retry(() => receive(client, { queue: { topic: deadLetters } }))) {
        const sent = this.#sent.get(got.messageId!);
        check(sent !== undefined && !sent.isForbidden, `phantom: ${got.messageId} is a dead letter`);
        sent.isDead = true;
        this.#world.count('dead letters');
        await client.model.retry(() => acknowledge(client, got, { group, topic: deadLetters }));
      }
    }
  }
}
