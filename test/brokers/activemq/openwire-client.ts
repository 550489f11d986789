/** An OpenWire client on the project's codec. Tests with the Java client are in test/clients/activemq. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { AckType, decodeFrame, encodeFrame } from '../../../src/brokers/activemq/openwire/commands.js';
import { DataWriter } from '../../../src/brokers/activemq/openwire/data.js';
import { encodeProperties } from '../../../src/brokers/activemq/openwire/properties.js';
import { until } from '../../cluster/harness.js';
import { destroyAfterTest } from '../shared/destroy-after-test.js';
import { onFrames } from '../shared/frames.js';

export const queue = (name: string) => ({ type: 'queue', name });
export const topic = (name: string) => ({ type: 'topic', name });
export const textOf = ({ message }) => message.content.toString();

export function frameOf(command, version = 12): Buffer {
  const writer = new DataWriter();
  encodeFrame(writer, command, version);
  return writer.take();
}

let connections = 0;

export class OpenWireClient {
  readonly socket: Socket;
  readonly id: string;
  /** All received commands except responses. */
  readonly received = [];
  readonly closed: Promise<unknown>;
  readonly #answers = new Map();
  #count = 0;

  /** Opens the socket without sending anything. */
  constructor(port: number, id = `ID:test-${++connections}`) {
    this.id = id;
    this.socket = connect({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {});
    this.closed = new Promise((resolve) => this.socket.once('close', resolve));
    destroyAfterTest(this.socket);
    onFrames(this.socket, (frame) => {
      const command = decodeFrame(frame, 12);
      if (command.type.endsWith('Response')) this.#answers.get(command.correlationId)?.(command.exception);
      else this.received.push(command);
    });
  }

  static async connect(port: number, { id, ...info } = {}): Promise<OpenWireClient> {
    const client = new OpenWireClient(port, id);
    await once(client.socket, 'connect');
    client.write({ type: 'WireFormatInfo', version: 12 });
    await client.request({ type: 'ConnectionInfo', connectionId: { type: 'ConnectionId', value: client.id }, ...info });
    return client;
  }

  write(command): void {
    this.socket.write(frameOf(command));
  }

  /** Rejects with the exception's class and message, or with "closed". */
  async request(command): Promise<void> {
    const commandId = ++this.#count;
    const answer = new Promise((resolve) => this.#answers.set(commandId, resolve));
    this.write({ ...command, commandId, responseRequired: true });
    const exception = await Promise.race([answer, this.closed.then(() => 'closed')]);
    if (exception === 'closed') throw new Error('closed');
    if (exception !== undefined) throw new Error(`${exception.className}: ${exception.message}`);
  }

  message(destination, text: string, { properties = {}, sequence = ++this.#count, ...fields } = {}) {
    const producerId = { type: 'ProducerId', connectionId: this.id, sessionId: 1, value: 1 };
    return {
      type: 'BytesMessage',
      producerId,
      destination,
      messageId: { type: 'MessageId', producerId, producerSequenceId: sequence },
      persistent: true,
      content: Buffer.from(text),
      properties: encodeProperties({ properties }),
      ...fields,
    };
  }

  send(destination, text: string, fields?): Promise<void> {
    return this.request(this.message(destination, text, fields));
  }

  async consume(destination, fields = {}) {
    const consumerId = { type: 'ConsumerId', connectionId: this.id, sessionId: 1, value: ++this.#count };
    await this.request({ type: 'ConsumerInfo', consumerId, destination, prefetchSize: 100, ...fields });
    const all = () => this.received.filter((command) => command.consumerId?.value === consumerId.value);
    let taken = 0;
    return {
      consumerId,
      all,
      take: async (count: number) => {
        await until(`${count} messages have come`, () => all().length >= taken + count);
        taken += count;
        return all().slice(taken - count, taken);
      },
      ack: (dispatches, more = {}) =>
        this.request({
          type: 'MessageAck',
          consumerId,
          ackType: AckType.Standard,
          firstMessageId: dispatches[0].message.messageId,
          lastMessageId: dispatches.at(-1).message.messageId,
          messageCount: dispatches.length,
          ...more,
        }),
    };
  }

  async begin() {
    const transactionId = { type: 'LocalTransactionId', value: ++this.#count };
    await this.request({ type: 'TransactionInfo', transactionId, operation: 0 });
    return { transactionId, commit: () => this.request({ type: 'TransactionInfo', transactionId, operation: 2 }) };
  }

  /** Closes the connection, and resolves when the broker has requeued its unacknowledged messages. */
  close(): Promise<void> {
    const objectId = { type: 'ConnectionId', value: this.id };
    return this.request({ type: 'RemoveInfo', objectId, lastDeliveredSequenceId: -2 });
  }
}
