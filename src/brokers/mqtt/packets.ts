/** Encodes and decodes MQTT packets with `mqtt-packet`, and adds the specification's checks that it lacks. */
import { isUtf8 } from 'node:buffer';
import codec, { type Packet } from 'mqtt-packet';
import { VarveError } from '../../main.js';

/** MQTT 5's reason codes (§2.4). */
export const Reason = {
  success: 0x00,
  disconnectWithWill: 0x04,
  noMatchingSubscribers: 0x10,
  noSubscriptionExisted: 0x11,
  unspecified: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  implementationSpecific: 0x83,
  unsupportedVersion: 0x84,
  invalidClientId: 0x85,
  badLogin: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverBusy: 0x89,
  shuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  invalidFilter: 0x8f,
  invalidTopic: 0x90,
  invalidTopicAlias: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
  qosNotSupported: 0x9b,
  sharedSubscriptionsNotSupported: 0x9e,
} as const;

/** The size limit of any packet but a PUBLISH. */
const MAX_HEAD_BYTES = 256 * 1024;
const MAX_PROPERTIES = 1024;
/** The memory charged for a decoded user property or filter, however short. */
const ITEM_BYTES = 256;
const PUBLISH_TYPE = 3;

/** An error that ends a connection. Clients of MQTT 5 are told the reason and the message. */
export class MqttError extends VarveError {
  readonly reason: number;

  constructor(reason: number, message: string, code: VarveError['code'] = 'PROTOCOL_ERROR') {
    super(code, message);
    this.reason = reason;
  }
}

export function takenOver(): MqttError {
  return new MqttError(Reason.sessionTakenOver, 'another connection has taken this client id', 'CLOSED');
}

export type UserProperty = readonly [name: string, value: string];

/** A packet with its user properties in wire order, which `mqtt-packet` loses. For a CONNECT with a will, these are the will's. */
export type Decoded = Packet & { readonly userProperties: readonly UserProperty[] };

/** The members of `mqtt-packet`'s parser that `StrictParser` uses or overrides. */
declare class Parser {
  _list: { slice(start: number, end: number): Buffer };
  _pos: number;
  _stateCounter: number;
  settings: object;
  parser(settings: object): this;
  parse(bytes: Buffer): number;
  emit(event: string, value: unknown): void;
  _parseString(): string | null;
  _parseByType(type: string): unknown;
  _parseProperties(): object;
}

// The codec's cache of all 16-bit numbers is disabled, because it takes 8 MiB.
codec.writeToStream.cacheNumbers = false;

class StrictParser extends (codec.parser().constructor as typeof Parser) {
  #decoded: Packet | undefined;
  /** The user properties of the last property list that was parsed. */
  #userProperties: UserProperty[] = [];
  #properties = 0;

  /** Keeps nothing of the packet, unless it throws. The parser must not be used again then. */
  decode(bytes: Buffer, settings: object): Decoded {
    this.settings = settings;
    const unread = this.parse(bytes);
    const packet = this.#decoded;
    const userProperties = this.#userProperties;
    if (packet === undefined) throw malformed('it is cut off');
    if (unread > 0 || this._stateCounter !== 0) throw malformed('other bytes follow it');
    // The codec has replaced its settings if this was a CONNECT.
    this.settings = settings;
    this.#decoded = undefined;
    this.#userProperties = [];
    this.#properties = 0;
    return Object.assign(packet, { userProperties });
  }

  override emit(event: string, value: unknown): void {
    if (event === 'packet') this.#decoded = value as Packet;
    const { message } = value as Error;
    if (event === 'error')
      throw message === 'Invalid protocol version'
        ? new MqttError(Reason.unsupportedVersion, 'supported versions of MQTT are 3.1, 3.1.1 and 5')
        : malformed(message);
  }

  override _parseString(): string {
    const start = this._pos + 2;
    const text = super._parseString();
    if (text === null) throw malformed('a string is cut off');
    if (text.includes('\0') || (text.includes('\ufffd') && !isUtf8(this._list.slice(start, this._pos))))
      throw malformed('a string is not UTF-8, or contains NUL');
    return text;
  }

  override _parseProperties(): object {
    this.#userProperties = [];
    const properties = super._parseProperties();
    if (Object.values(properties).some(Array.isArray)) throw malformed('a property is repeated');
    return properties;
  }

  override _parseByType(type: string): unknown {
    if (++this.#properties > MAX_PROPERTIES) throw malformed(`more than ${MAX_PROPERTIES} properties`);
    const value = super._parseByType(type);
    if (value === null || value === undefined || value === -1) throw malformed('a property is cut off');
    if (type === 'pair') this.#userProperties.push(Object.values(value) as [string, string]);
    return value;
  }
}

/** All connections share a parser, since creating one takes longer than parsing a packet. */
let idleParser: StrictParser | undefined;

function malformed(why: string): MqttError {
  return new MqttError(Reason.malformedPacket, `malformed packet: ${why}`);
}

/** The length of the packet that starts the bytes; 0 if more are needed to tell. @throws MqttError */
export function packetBytes(head: Buffer): number {
  for (let at = 1, length = 0; at < head.length; at++) {
    length += (head[at]! & 0x7f) * 128 ** (at - 1);
    if (head[at]! < 0x80) {
      if (length <= MAX_HEAD_BYTES || head[0]! >> 4 === PUBLISH_TYPE) return at + 1 + length;
      throw new MqttError(
        Reason.packetTooLarge,
        `only a PUBLISH may exceed ${MAX_HEAD_BYTES} bytes`,
        'FRAME_TOO_LARGE',
      );
    }
    if (at === 4) throw malformed('its length has more than four bytes');
  }
  return 0;
}

/** Decodes one whole packet. A payload is a view of the bytes. @throws MqttError */
export function decode(bytes: Buffer, protocolVersion: number, bridgeMode = false): Decoded {
  const parser = idleParser ?? new StrictParser().parser({});
  idleParser = undefined;
  const packet = parser.decode(bytes, { protocolVersion, bridgeMode });
  idleParser = parser;
  if (packet.messageId !== undefined && packet.messageId <= 0) throw malformed('it has no packet identifier');
  return packet;
}

/** The memory of a decoded packet besides its bytes. */
export function expandedBytes(packet: Decoded): number {
  const filters =
    packet.cmd === 'subscribe'
      ? packet.subscriptions
      : packet.cmd === 'unsubscribe'
        ? packet.unsubscriptions
        : undefined;
  return ITEM_BYTES * (packet.userProperties.length + (filters?.length ?? 0));
}

export function encode(packet: Packet, protocolVersion: number): Buffer {
  return codec.generate(packet, { protocolVersion });
}

/** Copies a packet, adding `bytes` that are sent after it to its Remaining Length (§1.5.5). */
export function lengthened(packet: Buffer, bytes: number): Buffer {
  const rest = packet.subarray(packet.findIndex((byte, at) => at > 0 && byte < 0x80) + 1);
  const head = [packet[0]!];
  for (let left = rest.length + bytes; left > 0; left >>= 7) head.push(left < 0x80 ? left : 0x80 | (left & 0x7f));
  return Buffer.concat([Buffer.from(head), rest]);
}
