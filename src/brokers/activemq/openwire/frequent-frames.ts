/**
 * Hand-written codecs for the frames that are exchanged for every message. The table of commands.ts remains their
 * definition, and a test compares the two. With the table alone, a node takes about 20 % more CPU per message (paired
 * runs with the Java client, persistent messages of 1 KiB).
 */
import {
  type Draft,
  decodeFrame,
  LENGTH_BYTES,
  layoutOf,
  type MessageName,
  readValue,
  type Structure,
} from './commands.js';
import { DataReader, type DataWriter } from './data.js';

const Code = { Dispatch: 21, Ack: 22, LastMessage: 28, Response: 30, MessageId: 110, Consumer: 122, Producer: 123 };
const RESPONSE_BYTES = 10;
const DESTINATIONS = ['queue', 'topic', 'temp-queue', 'temp-topic'] as const;
const FIRST_DESTINATION = 100;
const TRANSACTIONS = ['LocalTransactionId', 'XATransactionId'] as const;
const CONSUMER = ['ConsumerId'] as const;
const PRODUCER = ['ProducerId'] as const;
const MESSAGE_ID = ['MessageId'] as const;
const ADVISORY = ['DestinationInfo'] as const;

type Destination = (typeof DESTINATIONS)[number];

/** Decodes a frame with the same result as `decodeFrame`. */
export function decodeCommand(frame: Buffer, version: number): Structure {
  const code = frame[LENGTH_BYTES] ?? 0;
  if (code < Code.Ack || code > Code.LastMessage) return decodeFrame(frame, version);
  const reader = new DataReader(frame, LENGTH_BYTES + 1);
  const command = code === Code.Ack ? readAck(reader, version) : readMessage(reader, code, version);
  return reader.offset === frame.length ? command : decodeFrame(frame, version);
}

/** Encodes a `Response` with the same result as `encodeFrame`. */
export function encodeResponse(writer: DataWriter, correlationId: number): void {
  writer.int32(RESPONSE_BYTES).int8(Code.Response).zeros(5).int32(correlationId);
}

/** As `encodeFrame` of a `MessageDispatch`, for a message with the fields that `toWire` sets. */
export function encodeDispatch(
  writer: DataWriter,
  consumerId: Draft<'ConsumerId'> | undefined,
  message: Draft<MessageName>,
  version: number,
): void {
  const { destination, messageId, redeliveryCounter = 0 } = message;
  writer.sized(() => {
    writer.int8(Code.Dispatch).zeros(5);
    if (begin(writer, consumerId, Code.Consumer)) {
      writeString(writer, consumerId.connectionId);
      writer.int64(consumerId.sessionId ?? 0).int64(consumerId.value ?? 0);
    }
    writeDestination(writer, destination);
    writer.int8(1).int8(layoutOf(message.type).code).zeros(5);
    writeProducer(writer, message.producerId);
    writeDestination(writer, destination);
    // Write the transaction field as absent, both here and after the message id.
    writer.zeros(1);
    writeDestination(writer, message.originalDestination);
    if (begin(writer, messageId, Code.MessageId)) {
      if (version >= 10) writeString(writer, messageId.textView);
      writeProducer(writer, messageId.producerId);
      writer.int64(messageId.producerSequenceId ?? 0).int64(messageId.brokerSequenceId ?? 0);
    }
    writer.zeros(1);
    writeString(writer, message.groupId);
    writer.int32(message.groupSequence ?? 0);
    writeString(writer, message.correlationId);
    writer
      .boolean(message.persistent === true)
      .int64(message.expiration ?? 0)
      .int8(message.priority ?? 0);
    writeDestination(writer, message.replyTo);
    writer.int64(message.timestamp ?? 0);
    writeString(writer, message.jmsType);
    writeBytes(writer, message.content);
    writeBytes(writer, message.properties);
    writer
      .zeros(2)
      .boolean(message.compressed === true)
      .int32(redeliveryCounter);
    // The zeros are the fields from `brokerPath` to the end of the message.
    writer.zeros(version >= 10 ? 30 : 29).int32(redeliveryCounter);
  });
}

function readMessage(reader: DataReader, code: number, version: number): Structure<MessageName> {
  return {
    type: layoutOf(code).name as Exclude<MessageName, 'BlobMessage'>,
    commandId: reader.int32(),
    responseRequired: reader.boolean(),
    producerId: readProducer(reader, version),
    destination: readDestination(reader, version),
    transactionId: readValue(reader, TRANSACTIONS, version),
    originalDestination: readDestination(reader, version),
    messageId: readMessageId(reader, version),
    originalTransactionId: readValue(reader, TRANSACTIONS, version),
    groupId: readString(reader),
    groupSequence: reader.int32(),
    correlationId: readString(reader),
    persistent: reader.boolean(),
    expiration: reader.int64(),
    priority: reader.int8(),
    replyTo: readDestination(reader, version),
    timestamp: reader.int64(),
    jmsType: readString(reader),
    content: reader.boolean() ? reader.view(reader.int32()) : undefined,
    properties: reader.boolean() ? reader.view(reader.int32()) : undefined,
    dataStructure: readValue(reader, ADVISORY, version),
    targetConsumerId: readValue(reader, CONSUMER, version),
    compressed: reader.boolean(),
    redeliveryCounter: reader.int32(),
    brokerPath: readValue(reader, 'array', version),
    arrival: reader.int64(),
    userId: readString(reader),
    receivedByBridge: reader.boolean(),
    droppable: reader.boolean(),
    cluster: readValue(reader, 'array', version),
    brokerInTime: reader.int64(),
    brokerOutTime: reader.int64(),
    groupFirstForConsumer: version >= 10 ? reader.boolean() : undefined,
  } as Structure<MessageName>;
}

function readAck(reader: DataReader, version: number): Structure<'MessageAck'> {
  return {
    type: 'MessageAck',
    commandId: reader.int32(),
    responseRequired: reader.boolean(),
    destination: readDestination(reader, version),
    transactionId: readValue(reader, TRANSACTIONS, version),
    consumerId: follows(reader, Code.Consumer)
      ? { type: 'ConsumerId', connectionId: readString(reader), sessionId: reader.int64(), value: reader.int64() }
      : readValue(reader, CONSUMER, version),
    ackType: reader.int8(),
    firstMessageId: readMessageId(reader, version),
    lastMessageId: readMessageId(reader, version),
    messageCount: reader.int32(),
    poisonCause: readValue(reader, 'exception', version),
  } as Structure<'MessageAck'>;
}

/** Skips the start of a structure of this type, if one is next. The table-driven decoder reads or refuses anything else. */
function follows(reader: DataReader, code: number): boolean {
  const isNext = reader.buffer[reader.offset] === 1 && reader.buffer[reader.offset + 1] === code;
  if (isNext) reader.offset += 2;
  return isNext;
}

function readString(reader: DataReader): string | undefined {
  return reader.boolean() ? reader.utf() : undefined;
}

function readDestination(reader: DataReader, version: number): unknown {
  const code = reader.buffer[reader.offset + 1] ?? 0;
  const type = code >= FIRST_DESTINATION ? DESTINATIONS[code - FIRST_DESTINATION] : undefined;
  if (type !== undefined && follows(reader, code)) return { type, name: readString(reader) };
  return readValue(reader, DESTINATIONS, version);
}

function readProducer(reader: DataReader, version: number): unknown {
  if (!follows(reader, Code.Producer)) return readValue(reader, PRODUCER, version);
  return { type: 'ProducerId', connectionId: readString(reader), value: reader.int64(), sessionId: reader.int64() };
}

function readMessageId(reader: DataReader, version: number): unknown {
  if (!follows(reader, Code.MessageId)) return readValue(reader, MESSAGE_ID, version);
  return {
    type: 'MessageId',
    textView: version >= 10 ? readString(reader) : undefined,
    producerId: readProducer(reader, version),
    producerSequenceId: reader.int64(),
    brokerSequenceId: reader.int64(),
  };
}

/** Writes whether a structure is present, and if so its type. */
function begin<T>(writer: DataWriter, structure: T | undefined, code: number): structure is T {
  if (structure === undefined) writer.int8(0);
  else writer.int8(1).int8(code);
  return structure !== undefined;
}

function writeString(writer: DataWriter, text: string | undefined): void {
  if (text === undefined) writer.int8(0);
  else writer.int8(1).utf(text);
}

function writeBytes(writer: DataWriter, bytes: Buffer | undefined): void {
  if (bytes === undefined) writer.int8(0);
  else writer.int8(1).int32(bytes.length).bytes(bytes);
}

function writeDestination(writer: DataWriter, destination: Draft<Destination> | undefined): void {
  const code = destination === undefined ? 0 : FIRST_DESTINATION + DESTINATIONS.indexOf(destination.type);
  if (begin(writer, destination, code)) writeString(writer, destination.name);
}

function writeProducer(writer: DataWriter, id: Draft<'ProducerId'> | undefined): void {
  if (!begin(writer, id, Code.Producer)) return;
  writeString(writer, id.connectionId);
  writer.int64(id.value ?? 0).int64(id.sessionId ?? 0);
}
