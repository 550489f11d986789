/**
 * OpenWire's structures in the loose encoding, versions 9 to 12, without the value cache and stack traces.
 *
 *   frame       i32 length | u8 type | fields
 *   string      u8 present | u16 length | modified UTF-8          bytes    u8 present | i32 length | bytes
 *   structure   u8 present | u8 type | fields                     array    u8 present | i16 count | structures
 *   exception   u8 present | string class | string message
 *
 * A list of names in the table is a structure of one of these types. An absent value is undefined.
 */
import { DataReader, type DataWriter, malformed } from './data.js';

export const VERSIONS = { min: 9, max: 12 } as const;
export const LENGTH_BYTES = 4;

const COMMAND = { commandId: 'int', responseRequired: 'boolean' } as const;
const DESTINATION = ['queue', 'topic', 'temp-queue', 'temp-topic'] as const;
const TRANSACTION = ['LocalTransactionId', 'XATransactionId'] as const;
const MESSAGES = [
  'Message',
  'BytesMessage',
  'MapMessage',
  'ObjectMessage',
  'StreamMessage',
  'TextMessage',
  'BlobMessage',
] as const;
const MESSAGE = {
  ...COMMAND,
  producerId: ['ProducerId'],
  destination: DESTINATION,
  transactionId: TRANSACTION,
  originalDestination: DESTINATION,
  messageId: ['MessageId'],
  originalTransactionId: TRANSACTION,
  groupId: 'string',
  groupSequence: 'int',
  correlationId: 'string',
  persistent: 'boolean',
  expiration: 'long',
  priority: 'byte',
  replyTo: DESTINATION,
  timestamp: 'long',
  jmsType: 'string',
  content: 'bytes',
  properties: 'bytes',
  dataStructure: ['DestinationInfo'],
  targetConsumerId: ['ConsumerId'],
  compressed: 'boolean',
  redeliveryCounter: 'int',
  brokerPath: 'array',
  arrival: 'long',
  userId: 'string',
  receivedByBridge: 'boolean',
  droppable: 'boolean',
  cluster: 'array',
  brokerInTime: 'long',
  brokerOutTime: 'long',
  groupFirstForConsumer: 'boolean',
} as const;

/** OpenWire's types by name: each type's number, and its fields in order. */
// biome-ignore format: a table
const STRUCTURES = {
  WireFormatInfo: [1, { magic: 'magic', version: 'int', properties: 'bytes' }],
  BrokerInfo: [2, {
    ...COMMAND, brokerId: ['BrokerId'], brokerUrl: 'string', peers: 'array', brokerName: 'string', slave: 'boolean',
    master: 'boolean', faultTolerant: 'boolean', duplex: 'boolean', network: 'boolean', connectionId: 'long',
    uploadUrl: 'string', networkProperties: 'string',
  }],
  ConnectionInfo: [3, {
    ...COMMAND, connectionId: ['ConnectionId'], clientId: 'string', password: 'string', userName: 'string',
    brokerPath: 'array', brokerMasterConnector: 'boolean', manageable: 'boolean', clientMaster: 'boolean',
    faultTolerant: 'boolean', failoverReconnect: 'boolean', clientIp: 'string',
  }],
  SessionInfo: [4, { ...COMMAND, sessionId: ['SessionId'] }],
  ConsumerInfo: [5, {
    ...COMMAND, consumerId: ['ConsumerId'], browser: 'boolean', destination: DESTINATION, prefetchSize: 'int',
    maximumPendingMessageLimit: 'int', dispatchAsync: 'boolean', selector: 'string', clientId: 'string',
    subscriptionName: 'string', noLocal: 'boolean', exclusive: 'boolean', retroactive: 'boolean', priority: 'byte',
    brokerPath: 'array', additionalPredicate: [], networkSubscription: 'boolean', optimizedAcknowledge: 'boolean',
    noRangeAcks: 'boolean', networkConsumerPath: 'array',
  }],
  ProducerInfo: [6, {
    ...COMMAND, producerId: ['ProducerId'], destination: DESTINATION, brokerPath: 'array', dispatchAsync: 'boolean',
    windowSize: 'int',
  }],
  TransactionInfo: [7, { ...COMMAND, connectionId: ['ConnectionId'], transactionId: TRANSACTION, operation: 'byte' }],
  DestinationInfo: [8, {
    ...COMMAND, connectionId: ['ConnectionId'], destination: DESTINATION, operation: 'byte', timeout: 'long',
    brokerPath: 'array',
  }],
  RemoveSubscriptionInfo: [9, { ...COMMAND, connectionId: ['ConnectionId'], subscriptionName: 'string', clientId: 'string' }],
  KeepAliveInfo: [10, COMMAND],
  ShutdownInfo: [11, COMMAND],
  RemoveInfo: [12, {
    ...COMMAND, objectId: ['ConnectionId', 'SessionId', 'ConsumerId', 'ProducerId'], lastDeliveredSequenceId: 'long',
  }],
  FlushCommand: [15, COMMAND],
  ConnectionError: [16, { ...COMMAND, exception: 'exception', connectionId: ['ConnectionId'] }],
  ConsumerControl: [17, {
    ...COMMAND, destination: DESTINATION, close: 'boolean', consumerId: ['ConsumerId'], prefetch: 'int',
    flush: 'boolean', start: 'boolean', stop: 'boolean',
  }],
  ConnectionControl: [18, {
    ...COMMAND, close: 'boolean', exit: 'boolean', faultTolerant: 'boolean', resume: 'boolean', suspend: 'boolean',
    connectedBrokers: 'string', reconnectTo: 'string', rebalance: 'boolean', token: 'bytes',
  }],
  ProducerAck: [19, { ...COMMAND, producerId: ['ProducerId'], size: 'int' }],
  MessagePull: [20, {
    ...COMMAND, consumerId: ['ConsumerId'], destination: DESTINATION, timeout: 'long', correlationId: 'string',
    messageId: ['MessageId'],
  }],
  MessageDispatch: [21, {
    ...COMMAND, consumerId: ['ConsumerId'], destination: DESTINATION, message: MESSAGES, redeliveryCounter: 'int',
  }],
  MessageAck: [22, {
    ...COMMAND, destination: DESTINATION, transactionId: TRANSACTION, consumerId: ['ConsumerId'], ackType: 'byte',
    firstMessageId: ['MessageId'], lastMessageId: ['MessageId'], messageCount: 'int', poisonCause: 'exception',
  }],
  Message: [23, MESSAGE],
  BytesMessage: [24, MESSAGE],
  MapMessage: [25, MESSAGE],
  ObjectMessage: [26, MESSAGE],
  StreamMessage: [27, MESSAGE],
  TextMessage: [28, MESSAGE],
  BlobMessage: [29, { ...MESSAGE, url: 'string', mimeType: 'string', deletedByBroker: 'boolean' }],
  Response: [30, { ...COMMAND, correlationId: 'int' }],
  ExceptionResponse: [31, { ...COMMAND, correlationId: 'int', exception: 'exception' }],
  queue: [100, { name: 'string' }],
  topic: [101, { name: 'string' }],
  'temp-queue': [102, { name: 'string' }],
  'temp-topic': [103, { name: 'string' }],
  MessageId: [110, { textView: 'string', producerId: ['ProducerId'], producerSequenceId: 'long', brokerSequenceId: 'long' }],
  LocalTransactionId: [111, { value: 'long', connectionId: ['ConnectionId'] }],
  XATransactionId: [112, { formatId: 'int', globalId: 'bytes', branchQualifier: 'bytes' }],
  ConnectionId: [120, { value: 'string' }],
  SessionId: [121, { connectionId: 'string', value: 'long' }],
  ConsumerId: [122, { connectionId: 'string', sessionId: 'long', value: 'long' }],
  ProducerId: [123, { connectionId: 'string', value: 'long', sessionId: 'long' }],
  BrokerId: [124, { value: 'string' }],
} as const;

/** The fields that OpenWire version 9 lacks. */
const SINCE_10 = /Message\.groupFirstForConsumer$|^MessageId\.textView$|^ConsumerInfo\.clientId$/;
/** The element types of arrays. No structure can contain itself, so nesting is bounded. */
const ITEMS = ['BrokerId', 'ConsumerId'] as const;
const INTEGERS = { byte: 'int8', int: 'int32', long: 'int64' } as const;
const MAGIC = Buffer.from('ActiveMQ');

export const AckType = {
  Delivered: 0,
  Poison: 1,
  Standard: 2,
  Redelivered: 3,
  Individual: 4,
  Unmatched: 5,
  Expired: 6,
};
export const TransactionOperation = { Begin: 0, Commit: 2, Rollback: 4 };
export const DestinationOperation = { Add: 0, Remove: 1 };

export interface JavaException {
  readonly className: string | undefined;
  readonly message: string | undefined;
}

interface Values {
  boolean: boolean;
  byte: number;
  int: number;
  long: number;
  magic: undefined;
  string: string | undefined;
  bytes: Buffer | undefined;
  exception: JavaException | undefined;
  /** Arrays are skipped when read, and written as absent. */
  array: undefined;
}

export type StructureName = keyof typeof STRUCTURES;
export type MessageName = (typeof MESSAGES)[number];
type Fields<N extends StructureName> = (typeof STRUCTURES)[N][1];

export type Structure<N extends StructureName = StructureName> = N extends StructureName
  ? { readonly type: N } & {
      readonly [F in keyof Fields<N>]: Fields<N>[F] extends readonly (infer Nested extends StructureName)[]
        ? Structure<Nested> | undefined
        : Values[Fields<N>[F] & keyof Values];
    }
  : never;

/** A structure to encode. Fields that are left out are absent, false or 0. */
export type Draft<N extends StructureName = StructureName> = N extends StructureName
  ? { readonly type: N } & {
      readonly [F in keyof Fields<N>]?:
        | (Fields<N>[F] extends readonly (infer Nested extends StructureName)[]
            ? Draft<Nested>
            : Values[Fields<N>[F] & keyof Values])
        | undefined;
    }
  : never;

type Kind = keyof Values | readonly StructureName[];

interface Layout {
  readonly name: StructureName;
  readonly code: number;
  readonly fields: readonly { readonly name: string; readonly kind: Kind; readonly since: number }[];
  /** An empty structure that is copied for each decoded one, so that all objects of a type have one shape. */
  readonly blank: Record<string, unknown>;
}

const BY_NAME = new Map<string, Layout>();
const BY_CODE: (Layout | undefined)[] = [];
for (const [name, [code, kinds]] of Object.entries(STRUCTURES)) {
  const fields = Object.entries<Kind>(kinds).map(([field, kind]) => ({
    name: field,
    kind,
    since: SINCE_10.test(`${name}.${field}`) ? 10 : 0,
  }));
  const blank = Object.fromEntries([['type', name], ...fields.map((field) => [field.name, undefined])]);
  BY_CODE[code] = { name: name as StructureName, code, fields, blank };
  BY_NAME.set(name, BY_CODE[code]);
}

/** @param type a name, or the number of a known type */
export function layoutOf(type: StructureName | number): Layout {
  return (typeof type === 'number' ? BY_CODE[type] : BY_NAME.get(type))!;
}

/** Buffers in the result are views of the frame. @throws VarveError PROTOCOL_ERROR */
export function decodeFrame(frame: Buffer, version: number): Structure {
  const reader = new DataReader(frame, LENGTH_BYTES);
  const structure = readStructure(reader, version, undefined);
  if (reader.offset < frame.length) throw malformed(`${frame.length - reader.offset} bytes follow a ${structure.type}`);
  return structure;
}

export function encodeFrame(writer: DataWriter, structure: Draft, version: number): void {
  writer.sized(() => writeStructure(writer, structure, version));
}

function readStructure(reader: DataReader, version: number, allowed: readonly StructureName[] | undefined): Structure {
  const code = reader.uint8();
  const layout = BY_CODE[code];
  if (layout === undefined || allowed?.includes(layout.name) === false) {
    throw malformed(`unexpected type ${code} at offset ${reader.offset - 1}`);
  }
  const structure = { ...layout.blank };
  for (const { name, kind, since } of layout.fields) {
    const value = version < since ? undefined : readValue(reader, kind, version);
    if (value !== undefined) structure[name] = value;
  }
  return structure as unknown as Structure;
}

export function readValue(reader: DataReader, kind: Kind, version: number): unknown {
  if (kind === 'boolean') return reader.boolean();
  if (kind === 'long') return reader.int64();
  if (kind === 'int') return reader.int32();
  if (kind === 'byte') return reader.int8();
  if (kind === 'magic') {
    if (reader.view(MAGIC.length).equals(MAGIC)) return undefined;
    throw malformed('the handshake does not begin with "ActiveMQ"');
  }
  if (!reader.boolean()) return undefined;
  if (kind === 'string') return reader.utf();
  if (kind === 'bytes') return reader.view(reader.int32());
  if (kind === 'exception') {
    return { className: readValue(reader, 'string', version), message: readValue(reader, 'string', version) };
  }
  if (kind !== 'array') return readStructure(reader, version, kind);
  for (let count = reader.int16(); count > 0; count--) readValue(reader, ITEMS, version);
  return undefined;
}

function writeStructure(writer: DataWriter, structure: Draft, version: number): void {
  const { code, fields } = layoutOf(structure.type);
  writer.int8(code);
  for (const { name, kind, since } of fields) {
    if (version >= since) writeValue(writer, kind, (structure as Record<string, unknown>)[name], version);
  }
}

function writeValue(writer: DataWriter, kind: Kind, value: unknown, version: number): unknown {
  if (kind === 'boolean') return writer.boolean(value === true);
  if (kind === 'long' || kind === 'int' || kind === 'byte')
    return writer[INTEGERS[kind]]((value as number | undefined) ?? 0);
  if (kind === 'magic') return writer.bytes(MAGIC);
  writer.boolean(value !== undefined);
  if (value === undefined) return undefined;
  if (kind === 'string') return writer.utf(value as string);
  if (kind === 'bytes') return writer.int32((value as Buffer).length).bytes(value as Buffer);
  if (kind !== 'exception') return writeStructure(writer, value as Draft, version);
  writeValue(writer, 'string', (value as JavaException).className, version);
  return writeValue(writer, 'string', (value as JavaException).message, version);
}
