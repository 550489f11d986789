/**
 * Framing, in both directions.
 *
 *     frame          = type:u8 channel:u16 size:u32 payload 0xCE
 *     header payload = class:u16 weight:u16 bodySize:u64 properties
 *
 * A message is a method frame, a header frame and as many body frames as the receiver's frame size requires.
 */
import { EMPTY } from '../../../listener/bytes.js';
import type { FramedBody } from '../../../listener/output.js';
import { Reader, Writer } from '../../../exchange/format/bytes.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { type Arguments, type MethodName, writeMethod } from './methods.js';

export const PROTOCOL_HEADER: Buffer = Buffer.from('AMQP\x00\x00\x09\x01', 'latin1');
export const FrameType = { METHOD: 1, HEADER: 2, BODY: 3, HEARTBEAT: 8 } as const;

const PREFIX_BYTES = 7;
export const OVERHEAD_BYTES = PREFIX_BYTES + 1;
/** A message's frames are handled as one if together they are at most this long. This is the smallest `frameMax`, so they always fit. */
const JOINED_BYTES = 4096;
const FRAME_END = 0xce;
const BASIC_CLASS = 60;
const PUBLISH_METHOD = 40;
const DELIVER_ID = (BASIC_CLASS << 16) | 60;

export interface Frame {
  readonly type: number;
  readonly channel: number;
  readonly payload: Buffer;
}

/** The whole length of the frame that starts with these bytes; 0 if they are too few to tell. */
export function frameBytes(head: Buffer, start = 0): number {
  if (head.length < start + PREFIX_BYTES) return 0;
  const low = (head[start + 4]! << 16) | (head[start + 5]! << 8) | head[start + 6]!;
  return head[start + 3]! * 2 ** 24 + low + OVERHEAD_BYTES;
}

/** Like `frameBytes`, but the three frames of a small message count as one if they have all arrived. */
export function messageBytes(head: Buffer): number {
  const header = frameBytes(head);
  if (head[0] !== FrameType.METHOD || header >= head.length || head[header] !== FrameType.HEADER) return header;
  const body = header + frameBytes(head, header);
  if (body >= head.length || head[body] !== FrameType.BODY) return header;
  const end = body + frameBytes(head, body);
  return end > body && end <= Math.min(head.length, JOINED_BYTES) ? end : header;
}

/** Whether the frame is a `basic.publish`, or too little of it has arrived to tell. */
export function mayPublish(head: Buffer): boolean {
  if (head[0] !== FrameType.METHOD) return false;
  return head.length < PREFIX_BYTES + 4 || head.readUInt32BE(PREFIX_BYTES) === ((BASIC_CLASS << 16) | PUBLISH_METHOD);
}

/** @throws AmqpError FRAME_ERROR */
export function decodeFrame(bytes: Buffer, start = 0): Frame {
  const end = start + frameBytes(bytes, start) - 1;
  if (bytes[end] !== FRAME_END) throw new AmqpError('FRAME_ERROR', `invalid frame end marker ${bytes[end]}`);
  return {
    type: bytes[start]!,
    channel: (bytes[start + 1]! << 8) | bytes[start + 2]!,
    payload: bytes.subarray(start + PREFIX_BYTES, end),
  };
}

/** @throws AmqpError FRAME_ERROR, or UNEXPECTED_FRAME for a class other than `basic` */
export function decodeContentHeader(payload: Buffer): { bodySize: number; properties: Buffer } {
  const reader = new Reader(payload);
  const classId = reader.uint16();
  if (classId !== BASIC_CLASS || reader.uint16() !== 0) {
    const detail = `expected content header for class ${BASIC_CLASS}, got one for class ${classId} instead`;
    throw new AmqpError('UNEXPECTED_FRAME', detail);
  }
  return { bodySize: reader.uint64(), properties: payload.subarray(reader.offset) };
}

/** Splits a non-empty body into frames without copying it. */
export function framedBody(channel: number, body: Buffer, frameMax: number): FramedBody {
  const step = frameMax - OVERHEAD_BYTES;
  const endAndPrefix = (size: number): Buffer =>
    new Writer(OVERHEAD_BYTES).int8(FRAME_END).int8(FrameType.BODY).int16(channel).int32(size).take();
  function* pieces(): Iterator<Buffer> {
    const beforeFull = endAndPrefix(step);
    for (let start = 0; start < body.length; start += step) {
      const payload = body.subarray(start, start + step);
      const before = payload.length === step ? beforeFull : endAndPrefix(payload.length);
      yield start === 0 ? before.subarray(1) : before;
      yield payload;
    }
    yield beforeFull.subarray(0, 1);
  }
  return { body, pieces: pieces(), bytes: body.length + Math.ceil(body.length / step) * OVERHEAD_BYTES };
}

/** Collects outgoing frames in one buffer. */
export class FrameWriter {
  frameMax: number;
  readonly #writer = new Writer(64 * 1024);

  constructor(frameMax: number) {
    this.frameMax = frameMax;
  }

  get length(): number {
    return this.#writer.length;
  }

  take(): Buffer {
    return this.#writer.take();
  }

  method<N extends MethodName>(channel: number, name: N, values: Partial<Arguments<N>>): void {
    const mark = this.#writer.int8(FrameType.METHOD).int16(channel).beginSize();
    if (name === 'basic.deliver') this.#deliver(values as Arguments<'basic.deliver'>);
    else writeMethod(this.#writer, name, values);
    this.#writer.endSize(mark).int8(FRAME_END);
  }

  /** Writes a content header frame. It cannot be split, so it may exceed `frameMax`, as in RabbitMQ. */
  header(channel: number, properties: Uint8Array, bodySize: number): void {
    const writer = this.#writer;
    const mark = writer.int8(FrameType.HEADER).int16(channel).beginSize();
    writer.int16(BASIC_CLASS).int16(0).int64(bodySize).bytes(properties).endSize(mark).int8(FRAME_END);
  }

  /** Writes the content header and a copy of the body. An empty body has no frame. */
  content(channel: number, properties: Uint8Array, body: Uint8Array): void {
    this.header(channel, properties, body.length);
    const step = this.frameMax - OVERHEAD_BYTES;
    for (let start = 0; start < body.length; start += step) {
      this.#frame(FrameType.BODY, channel, body.length <= step ? body : body.subarray(start, start + step));
    }
  }

  heartbeat(): void {
    this.#frame(FrameType.HEARTBEAT, 0, EMPTY);
  }

  /** A fast path for `basic.deliver`, with all arguments given. It bypasses the schema table, whose lookups cost more than the writing. */
  #deliver({ consumerTag, deliveryTag, redelivered, exchange, routingKey }: Arguments<'basic.deliver'>): void {
    this.#writer.int32(DELIVER_ID).shortString(consumerTag).int64(deliveryTag).int8(Number(redelivered));
    this.#writer.shortString(exchange).shortString(routingKey, 'latin1');
  }

  #frame(type: number, channel: number, payload: Uint8Array): void {
    this.#writer.int8(type).int16(channel).longString(payload).int8(FRAME_END);
  }
}
