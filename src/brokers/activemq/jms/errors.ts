/** JMS errors, which are reported to the client in its own protocol and leave the connection open. */
import type { RequestBudget } from '../../../listener/request-budget.js';

/** Kinds of errors, named after JMS exceptions. */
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

export function unsupported(what: string, kind: JmsErrorKind = 'General'): JmsError {
  return new JmsError(kind, `${what} is not supported`);
}

/** Like `budget.charge`, but fails with a JMS error. @throws JmsError ResourceAllocation */
export function charge(budget: RequestBudget, bytes: number, what: string): void {
  try {
    budget.charge(bytes, what);
  } catch (error) {
    throw new JmsError('ResourceAllocation', (error as Error).message);
  }
}

export function hasCode(error: unknown, ...codes: readonly string[]): error is Error {
  return error instanceof Error && codes.includes((error as { code?: string }).code ?? '');
}
