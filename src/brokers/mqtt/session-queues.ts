/**
 * The queues of MQTT sessions. Each belongs to one session, whose id is in its `metadata`. A queue that was declared
 * otherwise, such as by an import of definitions, is adopted by the first session with its client id, and a topology
 * entry records that session's id. Both forms are stored.
 */
import type { VarveError } from '../../main.js';
import type { Queue, QueueEngine, QueueOwner, QueueSettings } from '../../queue/main.js';
import type { ExchangeAccess, QueueBinding } from '../../exchange/exchange-access.js';
import type { Client } from './client.js';
import { Reason, MqttError, takenOver } from './packets.js';
import { EXCHANGE } from './topics.js';

const ADOPTION_PREFIX = 'mqtt/session/';
/** How many messages of an imported queue one transaction moves. */
const MERGE_MESSAGES = 100;
/** After these errors, the rest of an imported queue is merged when the client next connects. */
const MERGE_OBSTACLES = [
  'TRANSACTION_ABORTED',
  'OVERLOADED',
  'DISK_FULL',
  'QUEUE_NOT_EMPTY',
  'QUEUE_IN_USE',
  'UNKNOWN_QUEUE',
];

type Metadata = { readonly mqtt?: number; readonly mqttNode?: number } | null | undefined;

/** The node that the client is connected to, if the queue's session ends with the connection. */
export function directNodeOf({ settings }: Queue): number | undefined {
  return (settings.metadata as Metadata)?.mqttNode;
}

export class SessionQueues {
  readonly #exchanges: ExchangeAccess;
  readonly #engine: QueueEngine;
  readonly #nodeId: number;
  /** The owner of the queues of sessions that end with their connection. */
  readonly #owner: QueueOwner;
  /**
   * The settings of session queues. They give a new connection no message before the old one has released all of its own, which preserves
   * the order.
   */
  readonly #settings: QueueSettings;

  constructor(exchanges: ExchangeAccess, nodeId: number) {
    this.#exchanges = exchanges;
    this.#engine = exchanges.engine;
    this.#nodeId = nodeId;
    this.#owner = this.#engine.owner();
    this.#settings = { ...exchanges.queueSettings({}), singleActiveConsumer: true };
  }

  /** The id of the session that a queue belongs to. */
  sessionOf({ id, settings }: Queue): number | undefined {
    const declaredBy = (settings.metadata as Metadata)?.mqtt;
    return declaredBy ?? (this.#engine.topology.entry(ADOPTION_PREFIX + id)?.value as number | undefined);
  }

  /** Finds a connecting session's queue. A clean start discards an imported session, like any other. */
  async find(client: Client, id: number, isClean: boolean): Promise<Queue | undefined> {
    const name = client.key;
    const { topology } = this.#engine;
    const queue = topology.queue(name);
    if (this.#isImported(queue)) {
      if (!isClean) await this.#adopt(queue!, id);
      else if (client.mayUse(name, 'admin')) await this.delete(queue!);
    }
    let own = queue !== undefined && this.sessionOf(queue) === id ? queue : undefined;
    // RabbitMQ keeps QoS 0 subscriptions in a second queue. Nothing here would drain an imported one.
    const second = topology.queue(name.replace(/1$/, '0'));
    if (!this.#isImported(second) || !client.mayUse(second!.name, 'admin')) return own;
    if (isClean) await this.delete(second!);
    else if (client.mayUse(second!.name, 'consume') && (own !== undefined || client.maySubscribe())) {
      own ??= await this.declare(name, id, false);
      await this.#merge(second!, own).catch((error: VarveError) => {
        if (!MERGE_OBSTACLES.includes(error.code)) throw error;
      });
    }
    return own;
  }

  /** Creates a session's queue, in place of that of an earlier session. @throws MqttError */
  async declare(name: string, id: number, isExclusive: boolean): Promise<Queue> {
    const metadata = {
      ...(this.#settings.metadata as object),
      mqtt: id,
      ...(isExclusive && { mqttNode: this.#nodeId }),
    };
    for (;;) {
      const { queue } = await this.#engine.declare(
        name,
        { ...this.#settings, metadata },
        isExclusive ? this.#owner : undefined,
      );
      if (this.#isImported(queue)) await this.#adopt(queue, id);
      const session = this.sessionOf(queue);
      if (session === id) return queue;
      if (session === undefined)
        throw new MqttError(Reason.implementationSpecific, `queue ${JSON.stringify(name)} is not of MQTT: delete it`);
      if (session > id) throw takenOver();
      await this.delete(queue);
    }
  }

  async delete(queue: Queue): Promise<void> {
    await this.#engine.delete(queue).catch((error: VarveError) => {
      if (error.code !== 'UNKNOWN_QUEUE') throw error;
    });
  }

  /** Moves the subscriptions and messages of an imported queue into a session's, and deletes it once it is empty. */
  async #merge(imported: Queue, own: Queue): Promise<void> {
    const bindings = this.#exchanges.bindings(imported).filter(({ exchange }) => exchange === EXCHANGE);
    const rebind = async (binding: QueueBinding): Promise<unknown> =>
      (await this.#exchanges.bind(own, { ...binding, arguments: { qos: 0 } })) &&
      this.#exchanges.unbind(imported, binding);
    // Move the messages first, so that new ones do not overtake them. The subscriptions move even if that fails, since
    // the client is told that its session is present.
    await this.#moveMessages(imported, own).finally(() => Promise.all(bindings.map(rebind)));
    await this.#moveMessages(imported, own);
    await this.#engine.delete(imported, { ifEmpty: true, ifUnused: true });
  }

  async #moveMessages(from: Queue, to: Queue): Promise<void> {
    const engine = this.#engine;
    for (let left = (await engine.stats(from)).ready; left > 0; ) {
      // Peek to learn how many messages fit into one transaction, since the peek also limits bytes.
      const next = await engine.peek(from, MERGE_MESSAGES);
      const ack = (await Promise.all(next.map(() => engine.get(from)))).flatMap((taken) => taken?.delivery ?? []);
      if (ack.length === 0) return;
      left -= ack.length;
      try {
        await engine.commit({ ack, publish: ack.map(({ message }) => ({ queues: [to], message })) });
      } catch (error) {
        await Promise.all(ack.map((delivery) => delivery.requeue()));
        throw error;
      }
    }
  }

  #isImported(queue: Queue | undefined): boolean {
    if (queue === undefined || queue.owner !== undefined) return false;
    return this.sessionOf(queue) === undefined && !this.#exchanges.isStream(queue);
  }

  async #adopt({ id }: Queue, session: number): Promise<void> {
    await this.#engine.topology.add({ key: ADOPTION_PREFIX + id, value: session, queue: id });
  }
}
