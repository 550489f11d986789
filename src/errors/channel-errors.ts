/** The refusal of a channel that has no handler. Clients and nodes of 0.8.0 know it by its code and text, so neither can change. */
import { VarveError } from './errors.js';

const NOT_SERVED = 'is not served';

export function notServed(channel: string): VarveError {
  return new VarveError('CONNECTION_LOST', `${channel} ${NOT_SERVED}`);
}

export function isNotServed({ code, message }: VarveError): boolean {
  return code === 'CONNECTION_LOST' && message.includes(NOT_SERVED);
}
