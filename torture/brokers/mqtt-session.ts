/** A model MQTT 5 client: one connection, which is closed when an answer is overdue. */
import type { IConnectPacket, IPublishPacket, Packet } from 'mqtt-packet';
import { decode, encode, packetBytes, Reason } from '../../src/brokers/mqtt/packets.js';
import { RunError } from '../outcome/outcome.js';
import { BROKER_PORT, type ModelClient, type ModelConnection } from './model-client.js';

export const ANSWER_MS = 4000;
/** Reason codes expected under faults. */
const OUTAGES: readonly number[] = [
  Reason.serverUnavailable,
  Reason.serverBusy,
  Reason.shuttingDown,
  Reason.sessionTakenOver,
  Reason.keepAliveTimeout,
];

export class MqttSession {
  readonly connection: ModelConnection;
  isResumed = false;
  readonly #inbox: IPublishPacket[] = [];
  #lastId = 0;

  private constructor(connection: ModelConnection) {
    this.connection = connection;
  }

  /** @throws Outage */
  static async open(
    client: ModelClient,
    nodeIds: readonly number[],
    fields: Partial<IConnectPacket>,
    port = BROKER_PORT,
  ): Promise<MqttSession> {
    const session = new MqttSession(await client.connect(client.random.pick(nodeIds), packetBytes, port));
    const connack = await session.ask({ cmd: 'connect', protocolVersion: 5, clientId: client.name, ...fields });
    session.isResumed = connack.cmd === 'connack' && connack.sessionPresent;
    return session;
  }

  send(packet: Packet): void {
    this.connection.write(encode(packet, 5));
  }

  ask(packet: Packet): Promise<Packet> {
    this.send(packet);
    return this.answer();
  }

  /** The next packet other than PUBLISH. */
  async answer(): Promise<Packet> {
    for (;;) {
      const packet = this.#read(await this.connection.next(ANSWER_MS));
      if (packet !== undefined) return packet;
    }
  }

  publish(topic: string, payload: string, retain = false): void {
    this.send({ cmd: 'publish', topic, payload, qos: 1, retain, dup: false, messageId: ++this.#lastId });
  }

  subscribe(topic: string): Promise<Packet> {
    return this.ask({ cmd: 'subscribe', messageId: ++this.#lastId, subscriptions: [{ topic, qos: 1 }] });
  }

  unsubscribe(topic: string): Promise<Packet> {
    return this.ask({ cmd: 'unsubscribe', messageId: ++this.#lastId, unsubscriptions: [topic] });
  }

  async receive(timeoutMs: number): Promise<IPublishPacket | undefined> {
    const frame = this.#inbox.length > 0 ? undefined : await this.connection.poll(timeoutMs);
    if (frame !== undefined) this.#read(frame);
    return this.#inbox.shift();
  }

  #read(frame: Buffer): Packet | undefined {
    const packet = decode(frame, 5);
    if (packet.cmd === 'publish') return void this.#inbox.push(packet);
    const { reasonCode = 0, properties } = packet as { reasonCode?: number; properties?: { reasonString?: string } };
    if (OUTAGES.includes(reasonCode)) throw this.connection.close(properties?.reasonString);
    if (reasonCode < Reason.unspecified) return packet;
    throw new RunError('correctness', `${packet.cmd} with reason ${reasonCode}: ${properties?.reasonString}`);
  }
}
