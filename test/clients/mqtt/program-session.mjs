/**
 * Performs the steps of a generated program, and writes down what its clients see. MQTT orders only the messages of one topic and QoS, so
 * each such stream is compared by itself.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RawMqtt } from './raw-mqtt.mjs';

export class ProgramSession {
  #addresses;
  #name;
  #clients = [];
  #streams = new Map();

  constructor(addresses, name) {
    this.#addresses = addresses;
    this.#name = name;
  }

  async perform({ op, client: number, ...fields }, { waitMs }) {
    if (op === 'kill') return this.close();
    if (op === 'connect') return this.#connect(number, fields);
    const { client, unacknowledged } = this.#clients[number];
    const topic = `${this.#name}/${fields.topic}`;
    const answer = async (packet) => {
      const { cmd, granted = [] } = await client.ask(packet);
      this.#add(`${number}`, [cmd, ...granted].join(' '));
    };
    // Nothing tells when the broker has noticed a broken connection, and has published its will.
    if (op === 'drop') {
      client.socket.destroy();
      return sleep(waitMs);
    }
    if (op === 'disconnect') return client.disconnect();
    if (op === 'subscribe') return answer({ cmd: op, subscriptions: [{ ...fields, topic }] });
    if (op === 'unsubscribe') return answer({ cmd: op, unsubscriptions: [topic] });
    if (op === 'publish' && fields.qos === 1) return answer({ cmd: op, ...fields, topic });
    if (op === 'publish') client.send({ cmd: op, ...fields, topic });
    else for (const messageId of unacknowledged.splice(0)) client.send({ cmd: 'puback', messageId, reasonCode: 0 });
    return client.ask({ cmd: 'pingreq' });
  }

  look() {
    return Array.from(this.#streams, ([stream, events]) => `${stream}: ${events.join(', ')}`)
      .sort()
      .join('; ');
  }

  forget() {
    this.#streams.clear();
  }

  close() {
    for (const each of this.#clients) each?.client.socket.destroy();
  }

  #add(stream, event) {
    this.#streams.set(stream, [...(this.#streams.get(stream) ?? []), event]);
  }

  async #connect(number, { version, isClean, isKept, acknowledges, will }) {
    const fields = {
      protocolVersion: version,
      clientId: `${this.#name}-${number}`,
      clean: isClean,
      will: will && { ...will, topic: `${this.#name}/${will.topic}` },
      properties: { sessionExpiryInterval: isKept ? 3600 : 0 },
    };
    const earlier = this.#clients[number];
    let client;
    for (const address of this.#addresses) client ??= await RawMqtt.open(address, fields).catch(() => undefined);
    const { cmd, reasonCode, returnCode, sessionPresent } = client.connack;
    const isRefused = cmd !== 'connack' || (reasonCode ?? returnCode) !== 0;
    if (!isRefused) await earlier?.client.closed;
    this.#add(`${number}`, isRefused ? 'refused' : sessionPresent ? 'session present' : 'no session');
    this.#clients[number] = { client, unacknowledged: [] };
    void this.#receive(number, acknowledges);
  }

  async #receive(number, acknowledges) {
    const { client, unacknowledged } = this.#clients[number];
    for (let packet = await client.next('publish'); packet.cmd === 'publish'; packet = await client.next('publish')) {
      const { topic, payload, qos, retain, dup, messageId } = packet;
      const event = `${payload.length === 0 ? 'empty' : payload}${retain ? ' retained' : ''}${dup ? ' dup' : ''}`;
      this.#add(`${number} ${topic.slice(this.#name.length + 1)} qos${qos}`, event);
      if (qos === 1 && acknowledges) client.send({ cmd: 'puback', messageId, reasonCode: 0 });
      else if (qos === 1) unacknowledged.push(messageId);
    }
  }
}
