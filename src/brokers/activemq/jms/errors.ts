/** Refusals that a client is told in its own protocol. The connection can go on. */

/** Named after the exceptions of JMS. */
export type JmsErrorKind =
  | 'DestinationDoesNotExist'
  | 'General'
  | 'IllegalState'
  | 'InvalidClientID'
  | 'InvalidDestination'
  | 'InvalidSelector'
  | 'MessageFormat'
  | 'ResourceAllocation'
  | 'Security'
  | 'TransactionRolledBack';

export class JmsError extends Error {
  readonly kind: JmsErrorKind;

  constructor(kind: JmsErrorKind, message: string) {
    super(message);
    this.kind = kind;
  }
}

export function hasCode(error: unknown, ...codes: readonly string[]): error is Error {
  return error instanceof Error && codes.includes((error as { code?: string }).code ?? '');
}
