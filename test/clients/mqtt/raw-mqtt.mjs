/** An MQTT client that sends the packets that it is given, and shows all that it gets. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { generate, parser } from 'mqtt-packet';

export class RawMqtt {
  #packets = [];
  #waiters = [];
  #lastId = 0;

  /** Sends a CONNECT with these fields, by default of MQTT 5, and waits for `connack`. */
  static async open(address, fields = {}) {
    const [host, port] = address.split(':');
    const client = new RawMqtt(connect({ host, port, noDelay: true }), fields.protocolVersion ?? 5);
    await once(client.socket, 'connect');
    client.connack = await client.ask({ cmd: 'connect', protocolVersion: 5, clientId: '', ...fields });
    return client;
  }

  constructor(socket, protocolVersion) {
    this.socket = socket;
    this.options = { protocolVersion };
    const add = (packet) => {
      this.#packets.push(packet);
      for (const wake of this.#waiters.splice(0)) wake();
    };
    const packets = parser(this.options).on('packet', add);
    socket.on('data', (bytes) => packets.parse(bytes));
    socket.on('error', () => {});
    this.closed = new Promise((resolve) => socket.on('close', () => resolve(add({ cmd: 'closed' }))));
  }

  send(packet) {
    this.socket.write(Buffer.isBuffer(packet) ? packet : generate(packet, this.options));
  }

  /** The next packet, optionally of the given kinds. After the last one it returns `{ cmd: 'closed' }`. */
  async next(...kinds) {
    for (;;) {
      const at = this.#packets.findIndex(({ cmd }) => kinds.length === 0 || [...kinds, 'closed'].includes(cmd));
      if (at >= 0) return this.#packets[at].cmd === 'closed' ? this.#packets[at] : this.#packets.splice(at, 1)[0];
      await new Promise((resolve) => this.#waiters.push(resolve));
    }
  }

  /** Sends a packet, and waits for the next packet other than a PUBLISH. */
  ask(packet) {
    this.send(Buffer.isBuffer(packet) ? packet : { messageId: ++this.#lastId, ...packet });
    return this.next('connack', 'puback', 'pubrec', 'pubcomp', 'suback', 'unsuback', 'pingresp', 'disconnect');
  }

  publish(topic, payload, fields = {}) {
    return this.ask({ cmd: 'publish', topic, payload, qos: 1, ...fields });
  }

  /** @returns the granted QoS or the reason code */
  async subscribe(topic, options = {}, properties = undefined) {
    const answer = await this.ask({ cmd: 'subscribe', subscriptions: [{ topic, qos: 1, ...options }], properties });
    return answer.granted?.[0] ?? answer;
  }

  /** Receives and acknowledges the next message. */
  async receive() {
    const packet = await this.next('publish');
    if (packet.qos === 1) this.send({ cmd: 'puback', messageId: packet.messageId, reasonCode: 0 });
    return { ...packet, payload: packet.payload?.toString() };
  }

  /** Receives the messages that come before the one with this payload. */
  async receiveUntil(last) {
    const messages = [];
    for (let each = await this.receive(); each.payload !== last; each = await this.receive()) {
      if (each.cmd === 'closed') throw new Error(`closed before "${last}"`);
      messages.push(each);
    }
    return messages;
  }

  /** Resolves when the broker has closed the connection. */
  disconnect(fields = {}) {
    this.send({ cmd: 'disconnect', reasonCode: 0, ...fields });
    return this.closed;
  }
}
