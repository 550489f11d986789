/** The JMS workload over OpenWire, with the ids and reconnections of the Java client's `failover:` transport. */
import { listenOpenWire } from '../../src/brokers/activemq/listener.js';
import {
  AckType,
  type Draft,
  decodeFrame,
  encodeFrame,
  LENGTH_BYTES,
  TransactionOperation,
  VERSIONS,
} from '../../src/brokers/activemq/openwire/commands.js';
import { DataWriter } from '../../src/brokers/activemq/openwire/data.js';
import { encodeProperties } from '../../src/brokers/activemq/openwire/properties.js';
import { HEARTBEAT_MS, JmsSession, type Outgoing, type Subscription } from './jms-session.js';
import { JmsWorkload } from './jms-workload.js';
import type { WorkloadFactory } from './workloads.js';

export const openWireWorkload: WorkloadFactory = (world) =>
  new JmsWorkload(world, {
    listen: listenOpenWire,
    hasFailover: true,
    frameLength: (bytes) => (bytes.length < LENGTH_BYTES ? 0 : LENGTH_BYTES + bytes.readInt32BE()),
    create: (client, connection) => new OpenWireSession(client, connection),
  });

class OpenWireSession extends JmsSession {
  readonly #owner = { connectionId: `ID:${this.client.name}`, sessionId: 1 };
  readonly #id = { type: 'ConnectionId', value: this.#owner.connectionId } as const;
  /** The broker's sequence number of each dispatch. Dispatches that are still in the inbox have not been seen. */
  readonly #sequences: number[] = [];

  connect(clientId: string | undefined): Buffer {
    const properties = encodeProperties({ properties: { MaxInactivityDuration: BigInt(HEARTBEAT_MS) } });
    return Buffer.concat([
      encode({ type: 'WireFormatInfo', version: VERSIONS.max, properties }),
      this.#command({ type: 'ConnectionInfo', connectionId: this.#id, clientId, faultTolerant: true }),
    ]);
  }

  subscribe(value: number, { destination, durableName, isExclusive }: Subscription, prefetchSize: number): Buffer {
    const consumerId = { type: 'ConsumerId', ...this.#owner, value } as const;
    const options = { prefetchSize, subscriptionName: durableName, exclusive: isExclusive };
    return this.#command({ type: 'ConsumerInfo', consumerId, destination, ...options });
  }

  send({ destination, text, sequence, delayMs, expiration }: Outgoing, transaction?: number): Buffer {
    const producerId = { type: 'ProducerId', ...this.#owner, value: 1 } as const;
    return this.#command({
      ...{ type: 'BytesMessage', producerId, destination, expiration, persistent: true, content: Buffer.from(text) },
      messageId: { type: 'MessageId', producerId, producerSequenceId: sequence },
      transactionId: transactionIdOf(transaction),
      properties: encodeProperties({ properties: delayMs === undefined ? {} : { AMQ_SCHEDULED_DELAY: delayMs } }),
    });
  }

  transact(name: keyof typeof TransactionOperation, transaction: number): Buffer {
    const operation = TransactionOperation[name];
    return this.#command({ type: 'TransactionInfo', transactionId: transactionIdOf(transaction), operation });
  }

  disconnect(): Buffer {
    const lastDeliveredSequenceId = this.#sequences.at(-1 - this.inbox.length) ?? -1;
    return this.#command({ type: 'RemoveInfo', objectId: this.#id, lastDeliveredSequenceId });
  }

  protected heartbeat(): Buffer {
    return encode({ type: 'KeepAliveInfo' });
  }

  protected onFrame(frame: Buffer): void {
    const command = decodeFrame(frame, VERSIONS.max);
    if (command.type === 'Response') this.answered(command.correlationId);
    if (command.type === 'ExceptionResponse') this.answered(command.correlationId, command.exception!.message);
    if (command.type !== 'MessageDispatch') return;
    // Like the Java client, this one takes the redelivery count from the MessageDispatch command, not from the message inside it.
    const { consumerId, redeliveryCounter } = command;
    const { messageId: lastMessageId, content } = command.message!;
    const ack = { type: 'MessageAck', consumerId, lastMessageId, messageCount: 1 } as const;
    this.#sequences.push(lastMessageId!.brokerSequenceId);
    this.inbox.push({
      ...{ consumer: consumerId!.value, text: `${content}`, isRedelivered: redeliveryCounter > 0 },
      ack: (id) => this.#command({ ...ack, ackType: AckType.Standard, transactionId: transactionIdOf(id) }),
      reject: () => this.#command({ ...ack, ackType: AckType.Poison }),
    });
  }

  #command(command: Draft): Buffer {
    return encode({ ...command, commandId: ++this.lastId, responseRequired: true } as Draft);
  }
}

function transactionIdOf(value: number | undefined): Draft<'LocalTransactionId'> | undefined {
  return value === undefined ? undefined : { type: 'LocalTransactionId', value };
}

function encode(command: Draft): Buffer {
  const writer = new DataWriter(256);
  encodeFrame(writer, command, VERSIONS.max);
  return writer.take();
}
