/** Reply codes, and the error that closes a channel or a connection with one. */

export const REPLY_CODES = {
  NO_ROUTE: 312,
  CONNECTION_FORCED: 320,
  ACCESS_REFUSED: 403,
  NOT_FOUND: 404,
  RESOURCE_LOCKED: 405,
  PRECONDITION_FAILED: 406,
  FRAME_ERROR: 501,
  COMMAND_INVALID: 503,
  CHANNEL_ERROR: 504,
  UNEXPECTED_FRAME: 505,
  RESOURCE_ERROR: 506,
  NOT_ALLOWED: 530,
  NOT_IMPLEMENTED: 540,
  INTERNAL_ERROR: 541,
} as const;

export type ReplyName = keyof typeof REPLY_CODES;

/** The message is the reply text, in RabbitMQ's form `NAME - detail`: clients match on it. */
export class AmqpError extends Error {
  readonly code: number;

  constructor(name: ReplyName, detail: string, options?: { cause?: unknown }) {
    super(`${name} - ${detail}`, options);
    this.name = 'AmqpError';
    this.code = REPLY_CODES[name];
  }

  /** The specification's hard errors close the connection; soft errors close only the channel. */
  get isHard(): boolean {
    return this.code >= 500 || this.code === REPLY_CODES.CONNECTION_FORCED;
  }
}

/** A queue or an exchange exists, and differs from its declaration. */
export class InequivalentError extends AmqpError {
  constructor(detail: string) {
    super('PRECONDITION_FAILED', detail);
  }
}

/** Names a queue or an exchange in a reply text. */
export function describe(kind: 'queue' | 'exchange', vhost: string, name: string): string {
  return `${kind} '${name}' in vhost '${vhost}'`;
}

export function notFound(kind: 'queue' | 'exchange', vhost: string, name: string): AmqpError {
  return new AmqpError('NOT_FOUND', `no ${describe(kind, vhost, name)}`);
}
