/** An MQTT client that shows each packet as it arrives, and can withhold its acknowledgements. */
import { Duplex } from 'node:stream';
import mqttPacket from 'mqtt-packet';

/** A connection in memory. Each write arrives whole, one turn later, so that every run splits the packets alike. */
function connectTo(broker) {
  const ends = [1, 0].map(
    (other) =>
      new Duplex({
        allowHalfOpen: false,
        read() {},
        write(bytes, _, done) {
          setImmediate(() => ends[other].push(bytes));
          done();
        },
        destroy(error, done) {
          setImmediate(() => ends[other].push(null));
          done(error);
        },
      }),
  );
  broker.handle(ends[1]);
  return ends[0];
}

export class MqttClient {
  /** The commands that it does not send. */
  withheld = [];
  socket;
  #waiting = new Map();
  #lastId = 0;

  constructor(broker, onPacket) {
    const parser = mqttPacket.parser().on('packet', (packet) => {
      const { cmd, qos, messageId } = packet;
      onPacket(packet);
      const answer = { publish: [undefined, 'puback', 'pubrec'][qos], pubrec: 'pubrel', pubrel: 'pubcomp' }[cmd];
      if (answer === undefined) this.#waiting.get(messageId ?? cmd)?.(packet);
      else if (!this.withheld.includes(answer)) this.#write([{ cmd: answer, messageId }]);
      else if (cmd === 'pubrec') this.#waiting.get(messageId)?.(packet);
    });
    this.socket = connectTo(broker)
      .on('data', (bytes) => parser.parse(bytes))
      .on('error', () => {})
      .on('close', () => {
        for (const done of this.#waiting.values()) done();
      });
  }

  /** Sends the packets in one write, and resolves with their final answers, or when the connection closes. */
  async send(...packets) {
    if (this.socket.destroyed) return [];
    const numbered = packets.map((packet) => ({ messageId: ++this.#lastId, ...packet }));
    this.#write(numbered);
    const answerTo = ({ cmd, qos, messageId }) =>
      qos !== 0 &&
      new Promise((done) => this.#waiting.set({ connect: 'connack', pingreq: 'pingresp' }[cmd] ?? messageId, done));
    return Promise.all(numbered.map(answerTo));
  }

  #write(packets) {
    this.socket.write(Buffer.concat(packets.map((packet) => mqttPacket.generate(packet))));
  }
}
