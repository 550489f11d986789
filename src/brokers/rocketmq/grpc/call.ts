/** A gRPC call as the transport and the methods see it. */
import type { ClientAccess } from '../../../main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { Client } from '../server/client.js';
import { checkName } from '../storage/names.js';
import type { Name, Wire } from './schema.js';
import { Code, withCode } from './status.js';

/** The destination of a call's responses. Its methods do nothing once the call is over. */
export interface Reply {
  /** @param body the rest of the message, if it is a large body that the caller has charged to `LargeBodies` */
  write(message: Buffer, body?: Buffer): void;
  end(): void;
}

/** The callbacks through which the transport drives a gRPC call. None of them throws. */
export interface Call {
  onMessage(message: Buffer): void;
  /** Called when the client has sent its last message. */
  onEnd(): void;
  /** Ends the call with the gRPC status for this error. */
  fail(error: unknown): void;
  /** Called when the call is over, whether or not it was answered. */
  cancel(): void;
  /** Called when the stream has closed before all responses were sent. */
  onLost(): void;
}

/** One user of a connection. The clients of a process may share a connection, and each call has credentials of its own. */
export class Caller extends Client {
  readonly #access: ClientAccess;

  constructor(transport: BrokerConnection, access: ClientAccess) {
    super(transport, 0);
    this.#access = access;
  }

  override get access(): ClientAccess {
    return this.#access;
  }

  /** Like `topic`, for a gRPC resource. @throws CallError, RemotingError */
  topicIn(operation: 'produce' | 'consume' | undefined, resource: Wire<'Resource'> | undefined): string {
    return this.topic(
      operation,
      withCode(Code.IllegalTopic, () => checkName('topic', resource?.name)),
    );
  }

  /** Like `group`, for a gRPC resource. @throws CallError, RemotingError */
  groupIn(resource: Wire<'Resource'> | undefined): string {
    return this.group(withCode(Code.IllegalGroup, () => checkName('group', resource?.name)));
  }
}

/** The context that a gRPC method gets with its request. */
export interface CallContext<Response extends Name = Name> {
  readonly caller: Caller;
  readonly clientId: string;
  readonly budget: RequestBudget;
  /** The call's deadline, by the monotonic clock. */
  readonly deadline: number;
  /** Aborted when the call is over. */
  readonly signal: AbortSignal;
  /** Sends one message of a streaming response. */
  write(response: Wire<Response>): void;
  /** Registers `undo` to run if the client does not receive all responses, even after the method has returned. */
  ifLost(undo: () => void): void;
}
