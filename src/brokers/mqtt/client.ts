/** A client's identity and rights: the checks of a CONNECT, and RabbitMQ's permissions for MQTT as ACLs. */
import type { IConnectPacket } from 'mqtt-packet';
import { type Node, type Operation, qualifyName, type VarveError } from '../../main.js';
import type { BrokerConnection } from '../../listener/kit.js';
import type { Claim, Will } from './machine.js';
import { messageOf, pack } from './messages.js';
import type { Receiver } from './send-window.js';
import { type Decoded, Reason, MqttError } from './packets.js';
import { EXCHANGE } from './topics.js';

/** The client id limit, which keeps the name of the session's queue within AMQP's 255 bytes. */
const MAX_CLIENT_ID_BYTES = 233;
const DEFAULT_VHOST = '/';

export class Client implements Receiver {
  readonly transport: BrokerConnection;
  /** Ends the connection. */
  readonly fail: (error: unknown) => void;
  readonly id: string;
  readonly vhost: string;
  /** The name of the session's queue, which also identifies the client in the replicated state. */
  readonly key: string;
  readonly version: number;
  readonly receiveMaximum: number;
  readonly maxPacketBytes: number;
  readonly #node: Node;

  /** @throws MqttError */
  constructor(node: Node, transport: BrokerConnection, packet: IConnectPacket, fail: (error: unknown) => void) {
    const { clientId, protocolVersion, clean, username = '', properties = {} } = packet;
    const { receiveMaximum = 65_535, maximumPacketSize = Infinity, authenticationMethod } = properties;
    if (Buffer.byteLength(clientId) > MAX_CLIENT_ID_BYTES || (clientId === '' && !clean && protocolVersion !== 5)) {
      const expected = `up to ${MAX_CLIENT_ID_BYTES} bytes, and at least one for a persistent session`;
      throw new MqttError(Reason.invalidClientId, `invalid client id: expected ${expected}`);
    }
    if (authenticationMethod !== undefined)
      throw new MqttError(Reason.badAuthenticationMethod, 'enhanced authentication is not supported: send a password');
    if (receiveMaximum === 0 || maximumPacketSize === 0)
      throw new MqttError(Reason.protocolError, 'Receive Maximum and Maximum Packet Size must not be 0');
    const prefix = username.slice(0, Math.max(0, username.lastIndexOf(':')));
    this.#node = node;
    this.transport = transport;
    this.fail = fail;
    this.id = clientId || `varve-${node.environment.randomBytes(16).toString('base64url')}`;
    this.vhost = prefix !== '' && node.access.virtualHost(prefix) !== undefined ? prefix : DEFAULT_VHOST;
    // The queue is named as in RabbitMQ, so that RabbitMQ's permissions and policies apply.
    this.key = qualifyName(this.vhost, `mqtt-subscription-${this.id}qos1`);
    this.version = protocolVersion!;
    this.receiveMaximum = receiveMaximum;
    this.maxPacketBytes = maximumPacketSize;
    [transport.name, transport.vhost] = [this.id, this.vhost];
  }

  /** A user name may be `vhost:user`. A listener without users ignores it. @throws MqttError */
  async logIn({ username = '', password }: IConnectPacket): Promise<void> {
    const { transport, vhost } = this;
    const refusal = (): MqttError =>
      new MqttError(Reason.badLogin, 'wrong or missing user name or password', 'AUTHENTICATION_FAILED');
    if ((username !== '' || transport.isToken(password?.toString())) && transport.mechanisms.length > 0) {
      const user = username.startsWith(`${vhost}:`) ? username.slice(vhost.length + 1) : username;
      await transport.login(user, password?.toString() ?? '').catch((error: VarveError) => {
        if (error.code !== 'AUTHENTICATION_FAILED') throw error;
        const isToken = transport.isToken(password?.toString());
        throw isToken ? new MqttError(Reason.badLogin, error.message, error.code) : refusal();
      });
    }
    if (!transport.isAuthenticated) throw refusal();
    this.checkVirtualHost();
  }

  /** @throws MqttError */
  checkVirtualHost(): void {
    const { vhost, transport } = this;
    const exists = vhost === DEFAULT_VHOST || this.#node.access.virtualHost(vhost) !== undefined;
    if (exists && transport.access.mayOpen(vhost)) return;
    transport.access.denied('any', { type: 'queue', name: qualifyName(vhost, '*') });
    throw new MqttError(Reason.notAuthorized, `no access to virtual host ${JSON.stringify(vhost)}`, 'NOT_AUTHORIZED');
  }

  /** @throws MqttError */
  willOf({ will, userProperties }: IConnectPacket & Decoded): Will | undefined {
    if (will === undefined) return undefined;
    if (will.qos! > 2 || (will.qos === 2 && this.version === 5))
      throw new MqttError(Reason.qosNotSupported, 'the QoS of a will must be 0 or 1');
    const message = messageOf(will, userProperties);
    this.require('produce', 'exchange');
    return {
      vhost: this.vhost,
      clientId: this.id,
      packet: pack(message),
      delayMs: 1000 * (will.properties?.willDelayInterval ?? 0),
      principal: this.transport.access.principal,
    };
  }

  /** The user's claim to the client id. Only a user who may publish or subscribe can own it, so that others cannot lock clients out. */
  claimOf(isClean: boolean): Claim {
    const { access, identity } = this.transport;
    return {
      user: identity.user ?? access.names[0] ?? '',
      mayTake: this.#allows(isClean ? 'admin' : 'consume', 'queue'),
      mayOwn: this.#allows('produce', 'exchange') || this.#allows('consume', 'queue'),
    };
  }

  get mayPublish(): boolean {
    return this.#allows('produce', 'exchange');
  }

  /** Whether the client may still publish. It also works after the connection was closed because its user was removed. */
  mayStillPublish(): boolean {
    const { access } = this.transport;
    if (!this.#node.access.isCurrent) return true;
    return this.#may('produce', 'exchange') && !this.#node.security.accessOfPrincipal(access.principal).isRevoked;
  }

  mayUse(queue: string, operation: Operation): boolean {
    return this.transport.access.allows(operation, { type: 'queue', name: queue });
  }

  /** Whether the client has the rights to declare a queue, bind it and consume from it. */
  maySubscribe(): boolean {
    const onQueue = (['admin', 'produce', 'consume'] as const).every((operation) => this.#may(operation, 'queue'));
    return onQueue && this.#may('consume', 'exchange');
  }

  /**
   * Checks that the client may be sent a message of its subscriptions. These outlast a right on the exchange, as bindings do, but not a
   * deny rule. @throws MqttError
   */
  requireDelivery(): void {
    this.require('consume', 'queue');
    if (this.transport.access.isDenied('consume', { type: 'exchange', name: this.#nameOf('exchange') }))
      this.require('consume', 'exchange');
  }

  /** @throws MqttError */
  require(operation: Operation, type: 'exchange' | 'queue'): void {
    if (this.#may(operation, type)) return;
    const message = `no right to ${operation} on ${type} ${JSON.stringify(this.#nameOf(type))}`;
    throw new MqttError(Reason.notAuthorized, message, 'NOT_AUTHORIZED');
  }

  #nameOf(type: 'exchange' | 'queue'): string {
    return type === 'queue' ? this.key : qualifyName(this.vhost, EXCHANGE);
  }

  #allows(operation: Operation, type: 'exchange' | 'queue'): boolean {
    return this.transport.access.allows(operation, { type, name: this.#nameOf(type) });
  }

  /** Like `#allows`, but also logs a denial. */
  #may(operation: Operation, type: 'exchange' | 'queue'): boolean {
    if (this.#allows(operation, type)) return true;
    this.transport.access.denied(operation, { type, name: this.#nameOf(type) });
    return false;
  }
}
