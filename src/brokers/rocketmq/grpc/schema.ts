/** The fields of the package apache.rocketmq.v2 that Varve reads or writes, and their codec. Other fields are skipped. */
import protobuf from 'protobufjs/light.js';
import { VarveError } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { CallError, Code } from './status.js';

const STATUS = { status: [1, 'Status'] } as const;

/**
 * The protobuf messages. Each field has its number, its type, and whether it is a list. Enumerations are integers, and a map is a list of
 * pairs.
 */
const MESSAGES = {
  /** A timestamp or a duration. */
  Time: { seconds: [1, 'int64'], nanos: [2, 'int32'] },
  Status: { code: [1, 'int32'], message: [2, 'string'] },
  Resource: { name: [2, 'string'] },
  Pair: { key: [1, 'string'], value: [2, 'string'] },
  Filter: { type: [1, 'int32'], expression: [2, 'string'] },
  Address: { host: [1, 'string'], port: [2, 'int32'] },
  Endpoints: { scheme: [1, 'int32'], addresses: [2, 'Address', 'list'] },
  Broker: { name: [1, 'string'], endpoints: [3, 'Endpoints'] },
  Queue: {
    topic: [1, 'Resource'],
    id: [2, 'int32'],
    permission: [3, 'int32'],
    broker: [4, 'Broker'],
    acceptedTypes: [5, 'int32', 'list'],
  },

  Digest: { type: [1, 'int32'], checksum: [2, 'string'] },
  Origin: { topic: [1, 'string'], messageId: [2, 'string'] },
  System: {
    tag: [1, 'string'],
    keys: [2, 'string', 'list'],
    messageId: [3, 'string'],
    digest: [4, 'Digest'],
    encoding: [5, 'int32'],
    type: [6, 'int32'],
    bornAt: [7, 'Time'],
    bornHost: [8, 'string'],
    storedAt: [9, 'Time'],
    deliverAt: [11, 'Time'],
    receipt: [12, 'string'],
    queueId: [13, 'int32'],
    offset: [14, 'int64'],
    attempt: [16, 'int32'],
    messageGroup: [17, 'string'],
    traceContext: [18, 'string'],
    checkAfter: [19, 'Time'],
    deadLetterOf: [20, 'Origin'],
    liteTopic: [21, 'string'],
    priority: [22, 'int32'],
  },
  Message: { topic: [1, 'Resource'], properties: [2, 'Pair', 'list'], system: [3, 'System'], body: [4, 'bytes'] },

  Exponential: { initial: [1, 'Time'], max: [2, 'Time'], multiplier: [3, 'float'] },
  Delays: { next: [1, 'Time', 'list'] },
  Backoff: { maxAttempts: [1, 'int32'], exponential: [2, 'Exponential'], delays: [3, 'Delays'] },
  Publishing: { topics: [1, 'Resource', 'list'], maxBodyBytes: [2, 'int32'], validatesType: [3, 'bool'] },
  Subscribed: { topic: [1, 'Resource'] },
  Subscription: {
    group: [1, 'Resource'],
    subscribed: [2, 'Subscribed', 'list'],
    isFifo: [3, 'bool'],
    batchSize: [4, 'int32'],
    wait: [5, 'Time'],
  },
  Metric: { isOn: [1, 'bool'] },
  Settings: {
    clientType: [1, 'int32'],
    backoff: [3, 'Backoff'],
    publishing: [5, 'Publishing'],
    subscription: [6, 'Subscription'],
    metric: [8, 'Metric'],
  },
  Check: { message: [1, 'Message'], transactionId: [2, 'string'] },
  Command: { ...STATUS, settings: [2, 'Settings'], check: [5, 'Check'] },

  Empty: {},
  Response: STATUS,
  RouteRequest: { topic: [1, 'Resource'], endpoints: [2, 'Endpoints'] },
  RouteResponse: { ...STATUS, queues: [2, 'Queue', 'list'] },
  AssignmentRequest: { topic: [1, 'Resource'], group: [2, 'Resource'], endpoints: [3, 'Endpoints'] },
  Assignment: { queue: [1, 'Queue'] },
  AssignmentResponse: { ...STATUS, assignments: [2, 'Assignment', 'list'] },
  SendRequest: { messages: [1, 'Message', 'list'] },
  Sent: { ...STATUS, messageId: [2, 'string'], transactionId: [3, 'string'], offset: [4, 'int64'] },
  SendResponse: { ...STATUS, entries: [2, 'Sent', 'list'] },
  EndRequest: { topic: [1, 'Resource'], transactionId: [3, 'string'], resolution: [4, 'int32'] },
  ReceiveRequest: {
    group: [1, 'Resource'],
    queue: [2, 'Queue'],
    filter: [3, 'Filter'],
    batchSize: [4, 'int32'],
    invisible: [5, 'Time'],
    isRenewed: [6, 'bool'],
    wait: [7, 'Time'],
    attemptId: [8, 'string'],
  },
  ReceiveResponse: { ...STATUS, message: [2, 'Message'], deliveredAt: [3, 'Time'] },
  Ack: { messageId: [1, 'string'], receipt: [2, 'string'], status: [3, 'Status'] },
  AckRequest: { group: [1, 'Resource'], topic: [2, 'Resource'], entries: [3, 'Ack', 'list'] },
  AckResponse: { ...STATUS, entries: [2, 'Ack', 'list'] },
  DeadLetterRequest: { group: [1, 'Resource'], topic: [2, 'Resource'], receipt: [3, 'string'] },
  InvisibleRequest: { group: [1, 'Resource'], topic: [2, 'Resource'], receipt: [3, 'string'], invisible: [4, 'Time'] },
  InvisibleResponse: { ...STATUS, receipt: [2, 'string'] },
} as const satisfies Record<string, Record<string, Field>>;

type Field = readonly [number: number, type: string, list?: 'list'];
export type Name = keyof typeof MESSAGES;

interface Scalars {
  int32: number;
  /** A 64-bit integer is decoded as an object: convert it with `Number`. */
  int64: number | { toString(): string };
  float: number;
  bool: boolean;
  string: string;
  bytes: Buffer;
}

type Single<Type> = Type extends Name ? Wire<Type> : Scalars[Type & keyof Scalars];
type Value<F> = F extends readonly [number, infer Type, 'list']
  ? readonly Single<Type>[]
  : F extends Field
    ? Single<F[1]>
    : never;

/** A protobuf message. A field that was not sent is undefined, or an empty list. */
export type Wire<N extends Name> = {
  readonly [F in keyof (typeof MESSAGES)[N]]?: Value<(typeof MESSAGES)[N][F]> | undefined;
};

export const MessageType = { Normal: 1, Fifo: 2, Delay: 3, Transaction: 4, Priority: 6 } as const;

/** Fields are counted only in messages of at least this size; smaller ones cannot have enough to matter. */
const COUNTED_FROM_BYTES = 4096;
const FIELD_BYTES = 128;
const ITEM_BYTES = 16;
const LENGTH_DELIMITED = 2;

const TYPES = compile();

function compile(): Record<Name, protobuf.Type> {
  const fieldOf = ([name, [id, type, list]]: [string, Field]): [string, protobuf.IField] => [
    name,
    list ? { id, type, rule: 'repeated' } : { id, type },
  ];
  // Unlike proto3, proto2 tells a zero from an absent field. The encoding is the same.
  const nested = Object.entries(MESSAGES).map(([name, fields]) => [
    name,
    { edition: 'proto2', fields: Object.fromEntries(Object.entries<Field>(fields).map(fieldOf)) },
  ]);
  const root = protobuf.Root.fromJSON({ nested: Object.fromEntries(nested) }).resolveAll();
  const types = Object.keys(MESSAGES).map((name) => {
    const type = root.lookupType(name);
    for (const field of type.fieldsArray) if (!field.repeated) delete type.ctor.prototype[field.name];
    return [name, type];
  });
  return Object.fromEntries(types);
}

export function encode<N extends Name>(name: N, message: Wire<N>): Buffer {
  return TYPES[name].encode(message).finish() as Buffer;
}

/** Encodes a ReceiveResponse with this message, up to the bytes of its body. */
export function encodeBeforeBody({ body, ...fields }: Wire<'Message'>): Buffer {
  const prefix = ([id]: Field, length: number): Uint8Array =>
    protobuf.Writer.create()
      .uint32((id << 3) | LENGTH_DELIMITED)
      .uint32(length)
      .finish();
  const inner = Buffer.concat([encode('Message', fields), prefix(MESSAGES.Message.body, body!.length)]);
  return Buffer.concat([prefix(MESSAGES.ReceiveResponse.message, inner.length + body!.length), inner]);
}

/** @param budget charged for the decoded objects before they are created @throws CallError, VarveError */
export function decode<N extends Name>(name: N, bytes: Buffer, budget?: RequestBudget): Wire<N> {
  try {
    if (budget !== undefined && bytes.length >= COUNTED_FROM_BYTES)
      chargeFields(TYPES[name], protobuf.Reader.create(bytes), bytes.length, budget);
    return TYPES[name].decode(bytes) as Wire<N>;
  } catch (error) {
    if (error instanceof VarveError) throw error;
    throw new CallError(Code.BadRequest, `the request is not valid protobuf: ${(error as Error).message}`);
  }
}

/** Charges the budget for each field, which may be two bytes on the wire but becomes an object. */
function chargeFields(type: protobuf.Type, reader: protobuf.Reader, end: number, budget: RequestBudget): void {
  while (reader.pos < end) {
    budget.work(1, 'the fields of the request');
    budget.charge(FIELD_BYTES, 'the fields of the request');
    const tag = reader.uint32();
    const field = type.fieldsById[tag >>> 3];
    const isDelimited = (tag & 7) === LENGTH_DELIMITED;
    const start = reader.pos;
    if (field?.resolvedType instanceof protobuf.Type && isDelimited)
      chargeFields(field.resolvedType, reader, reader.uint32() + reader.pos, budget);
    else reader.skipType(tag & 7);
    // Each byte of a packed list of numbers can be an item.
    if (isDelimited && field?.repeated && field.type in protobuf.types.packed) {
      budget.work(reader.pos - start, 'a list in the request');
      budget.charge(ITEM_BYTES * (reader.pos - start), 'a list in the request');
    }
  }
}

export function toTime(ms: number): Wire<'Time'> {
  const seconds = Math.floor(ms / 1000);
  return { seconds, nanos: Math.floor(ms - 1000 * seconds) * 1e6 };
}

export function toMs({ seconds = 0, nanos = 0 }: Wire<'Time'> = {}): number {
  return 1000 * Number(seconds) + Math.floor(nanos / 1e6);
}
