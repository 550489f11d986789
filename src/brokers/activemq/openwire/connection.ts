/**
 * One OpenWire socket: the handshake, the login, keep-alives, and the answers to commands.
 *
 * The broker offers neither tight encoding nor the value cache, so every client falls back to what commands.ts reads. A command
 * that is refused gets an exception. One whose outcome is unknown closes the socket: a `failover:` client then repeats it elsewhere.
 */
import type { Origin } from '../../../concurrency/change-origin.js';
import { kindOf } from './request-kinds.js';
import { type Environment, type Node, type Timer, VarveError } from '../../../main.js';
import type { QuotaKind } from '../../../listener/client-quota.js';
import type { BrokerConnection, FrameHandler } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { Client } from '../jms/client.js';
import { JmsError, unsupported } from '../jms/errors.js';
import { logIn, noQuorum, QUORUM_WAIT_MS } from '../jms/login.js';
import { type Draft, encodeFrame, type JavaException, LENGTH_BYTES, type Structure, VERSIONS } from './commands.js';
import { DataWriter, malformed } from './data.js';
import { decodeCommand, encodeDispatch, encodeResponse } from './frequent-frames.js';
import { decodeProperties, encodeProperties } from './properties.js';
import { Session } from './session.js';

/** The frame size limit. Clients apply it to what they receive too, and the largest text grows by half in Java's encoding. */
export const MAX_FRAME_BYTES = 32 * 2 ** 20;
/** ActiveMQ's default inactivity timeout. The client's value applies if it is lower; 0 disables the timeout. */
const MAX_INACTIVITY_MS = 30_000;
const MIN_TICK_MS = 50;
const TICKS = 3;
const FLUSH_BYTES = 48 * 1024;
/** The type code of `WireFormatInfo`, the handshake command. */
const HANDSHAKE = 1;
/** The type codes of messages, from `Message` to `BlobMessage`. */
const MESSAGE_TYPES = { first: 23, last: 29 };

export class OpenWireConnection implements FrameHandler {
  readonly #node: Node;
  readonly #environment: Environment;
  readonly #transport: BrokerConnection;
  readonly #onFinishing: (work: Promise<void>) => void;
  readonly #writer = new DataWriter();
  /** The negotiated OpenWire version; 0 until the handshake. */
  #version = 0;
  #session: Session | undefined;
  #isLoggingIn = false;
  #isFlushDue = false;
  #hasSent = false;
  #silentTicks = 0;
  #timer: Timer;

  /** @param onFinishing receives the work that continues after the socket has closed */
  constructor(node: Node, transport: BrokerConnection, onFinishing: (work: Promise<void>) => void) {
    this.#node = node;
    this.#environment = node.environment;
    this.#transport = transport;
    this.#onFinishing = onFinishing;
    this.#timer = node.environment.after(MAX_INACTIVITY_MS, () => this.#close('no OpenWire handshake in time'));
    this.#timer.unref();
  }

  frameBytes(head: Buffer): number {
    if (head.length <= LENGTH_BYTES) return 0;
    if (this.#version === 0 && head[LENGTH_BYTES] !== HANDSHAKE) throw malformed('the client speaks another protocol');
    const length = head.readInt32BE(0);
    // Suspend the inactivity check during a partial frame, which has a deadline of its own.
    this.#silentTicks = LENGTH_BYTES + length > head.length ? -Infinity : 0;
    return length > 0 ? LENGTH_BYTES + length : -1;
  }

  quotaOf(head: Buffer): QuotaKind | undefined {
    const type = head[LENGTH_BYTES] ?? 0;
    return type >= MESSAGE_TYPES.first && type <= MESSAGE_TYPES.last ? 'produce' : undefined;
  }

  onFrame(frame: Buffer, budget: RequestBudget): unknown {
    this.#silentTicks = 0;
    if (this.quotaOf(frame) !== undefined) this.#transport.quota.count('produce', frame.length);
    const command = decodeCommand(frame, this.#version);
    if (this.#version === 0 && command.type === 'WireFormatInfo') return this.#negotiate(command);
    if (!('commandId' in command)) throw malformed(`${command.type} is not a command`);
    const { commandId, responseRequired } = command;
    const answer = (): void => {
      if (responseRequired) this.#send({ type: 'Response', correlationId: commandId });
    };
    const refuse = (error: unknown): void => this.#refuse(error, responseRequired ? commandId : undefined);
    try {
      const work = this.#handle(command, budget);
      return work === undefined ? answer() : work.then(answer, refuse);
    } catch (error) {
      return refuse(error);
    }
  }

  onOversized(bytes: number): void {
    if (this.#version === 0) return;
    this.#refuse(new JmsError('General', `a frame of ${bytes} bytes is too large`), undefined);
    this.#flush();
  }

  onShutdown(): void {
    this.#session?.client.interrupt();
    this.#flush();
  }

  /** A `failover:` client reconnects unnoticed unless it gets an exception, so only reasons that would recur are sent. */
  onAbort({ code, message }: VarveError): void {
    if (this.#version !== 0 && (code === 'AUTHENTICATION_FAILED' || code === 'PROTOCOL_ERROR'))
      this.#refuse(new JmsError(code === 'PROTOCOL_ERROR' ? 'General' : 'Security', message), undefined);
    this.#flush();
  }

  onClose(): void {
    this.#environment.cancel(this.#timer);
    if (this.#session !== undefined) this.#onFinishing(this.#session.close());
  }

  #handle(command: Structure, budget: RequestBudget): Promise<unknown> | undefined {
    const origin = this.#transport.originOfRequest(kindOf(command));
    switch (command.type) {
      case 'KeepAliveInfo':
        return void (command.responseRequired && this.#send({ type: 'KeepAliveInfo' }));
      // A failover client sends ConnectionControl and Response when it reconnects.
      case 'ConnectionControl':
        if (command.close || command.exit || command.suspend || command.resume || command.rebalance) {
          throw unsupported('controlling the broker with ConnectionControl');
        }
        return undefined;
      case 'Response':
        return undefined;
      case 'ShutdownInfo':
        return void this.#close();
      case 'ConnectionInfo':
        return this.#connect(command, origin);
      case 'BrokerInfo':
        throw new VarveError('PROTOCOL_ERROR', 'networks of brokers are not supported');
    }
    if (this.#session === undefined) throw new JmsError('IllegalState', 'the connection has not been opened');
    const work = this.#session.handle(command, budget, origin);
    if (command.type !== 'RemoveInfo' || command.objectId?.type !== 'ConnectionId') return work;
    return work!.then(() => (this.#session = undefined));
  }

  #negotiate({ version, properties }: Structure<'WireFormatInfo'>): void {
    if (version < VERSIONS.min) {
      throw new VarveError('PROTOCOL_ERROR', `OpenWire version ${version} is too old: use ${VERSIONS.min} or later`);
    }
    const asked = Number(decodeProperties(properties).properties['MaxInactivityDuration'] ?? 0);
    const options = {
      TcpNoDelayEnabled: true,
      MaxInactivityDuration: BigInt(MAX_INACTIVITY_MS),
      MaxInactivityDurationInitalDelay: 10_000n,
      MaxFrameSize: BigInt(MAX_FRAME_BYTES - LENGTH_BYTES),
      ProviderName: 'Varve',
    };
    this.#version = Math.min(version, VERSIONS.max);
    this.#send({
      type: 'WireFormatInfo',
      version: VERSIONS.max,
      properties: encodeProperties({ properties: options }),
    });
    const { clusterId, nodeId } = this.#node.options;
    const brokerId = { type: 'BrokerId', value: `ID:${clusterId}-${nodeId}` } as const;
    this.#send({ type: 'BrokerInfo', brokerId, brokerName: clusterId });
    this.#environment.cancel(this.#timer);
    if (!(asked > 0)) return;
    const tickMs = Math.max(Math.min(asked, MAX_INACTIVITY_MS) / TICKS, MIN_TICK_MS);
    // Defer the tick, so that input that arrived while the event loop was blocked is read first.
    this.#timer = this.#environment.every(tickMs, () => this.#environment.nextTurn(() => this.#tick()));
    this.#timer.unref();
  }

  #tick(): void {
    if (!this.#hasSent) this.#send({ type: 'KeepAliveInfo' });
    this.#hasSent = false;
    if (this.#isLoggingIn || this.#session?.client.isPaused || this.#session?.isBusy) this.#silentTicks = 0;
    // As in ActiveMQ, a client may be silent for up to twice its inactivity timeout.
    if (++this.#silentTicks > 2 * TICKS)
      this.#close(new VarveError('TIMEOUT', 'the client has been silent for too long'));
  }

  async #connect(info: Structure<'ConnectionInfo'>, origin: Origin): Promise<void> {
    if (this.#session !== undefined) throw new JmsError('IllegalState', 'a socket carries one connection');
    if (info.brokerMasterConnector) throw unsupported('a connection of another broker');
    const transport = this.#transport;
    let deadline: Timer | undefined;
    this.#isLoggingIn = true;
    transport.pause();
    let client: Client | undefined;
    try {
      const router = await logIn(this.#node, transport, info.userName, info.password, () => {
        deadline = this.#environment.after(QUORUM_WAIT_MS, () => this.#close(noQuorum()));
      });
      // If the socket has closed, the client may have reconnected elsewhere; do not replace that connection.
      if (transport.closed) return;
      const { connectionId, clientId, faultTolerant } = info;
      // A failover client keeps its ids when it reconnects, and `claimId` then closes its previous socket.
      transport.quota.seat = faultTolerant ? JSON.stringify(['openwire', connectionId?.value, clientId]) : undefined;
      client = new Client(router, transport, {
        connectionId: connectionId?.value,
        clientId,
        onLost: (error) => this.#close(error),
      });
      // A generated client id is unique and need not be reserved, but a failover client must take it over from its previous socket.
      if (faultTolerant || clientId?.startsWith('ID:') === false) await client.claimId(origin, info.failoverReconnect);
      if (transport.closed) return await client.close();
      this.#session = new Session(
        client,
        this.#send,
        faultTolerant ? (transport.user ?? '') : undefined,
        info.failoverReconnect,
      );
    } catch (error) {
      await client?.close();
      // A reconnecting client does not wait for the response, so closing is the only way to report the failure.
      if (info.failoverReconnect) this.#close(error);
      else if (!transport.isAuthenticated || ['Security', 'ResourceAllocation'].includes((error as JmsError).kind))
        this.#environment.nextTurn(() => this.#close(refusalOf(error)));
      throw error;
    } finally {
      this.#environment.cancel(deadline);
      this.#isLoggingIn = false;
      this.#environment.nextTurn(() => transport.resume());
    }
  }

  /** @param commandId undefined if the client does not wait for a response; the error then goes to its exception listener */
  #refuse(error: unknown, commandId: number | undefined): void {
    if (!(error instanceof JmsError)) {
      this.#close(error);
      return;
    }
    const exception = exceptionOf(error);
    if (commandId === undefined) this.#send({ type: 'ConnectionError', exception });
    else this.#send({ type: 'ExceptionResponse', correlationId: commandId, exception });
  }

  #close(reason?: unknown): void {
    this.#flush();
    this.#transport.close(reason instanceof JmsError ? reason.message : reason);
  }

  readonly #send = (command: Draft): void => {
    if (this.#transport.closed) return;
    const before = this.#writer.length;
    if (command.type === 'Response') encodeResponse(this.#writer, command.correlationId ?? 0);
    else if (command.type === 'MessageDispatch' && command.message !== undefined && !command.message.dataStructure) {
      encodeDispatch(this.#writer, command.consumerId, command.message, this.#version);
    } else encodeFrame(this.#writer, command, this.#version);
    if (command.type === 'MessageDispatch') this.#transport.quota.count('consume', this.#writer.length - before);
    if (this.#writer.length >= FLUSH_BYTES) this.#flush();
    else if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      (this.#environment.afterPromises ?? this.#environment.nextTurn)(this.#flush);
    }
  };

  readonly #flush = (): void => {
    this.#isFlushDue = false;
    if (this.#writer.length === 0) return;
    this.#hasSent = true;
    this.#transport.write(this.#writer.takeParts());
  };
}

/** The reason to log for a refused connection. */
function refusalOf(error: unknown): unknown {
  if (!(error instanceof JmsError)) return error;
  return new VarveError(error.kind === 'ResourceAllocation' ? 'OVERLOADED' : 'AUTHENTICATION_FAILED', error.message);
}

/** Clients of ActiveMQ 6 read `javax` as `jakarta`. */
function exceptionOf({ kind, message }: JmsError): JavaException {
  if (kind === 'Security') return { className: 'java.lang.SecurityException', message };
  if (kind === 'DestinationDoesNotExist') {
    // The Java exception's constructor takes only the destination, and builds the message from it.
    const destination = message.replace(/^The destination | does not exist\.$/g, '');
    return { className: 'org.apache.activemq.DestinationDoesNotExistException', message: destination };
  }
  return { className: `javax.jms.${kind === 'General' ? 'JMS' : kind}Exception`, message };
}
