/** The messages of SASL OAUTHBEARER (RFC 7628). */
import { failed } from './scram.js';

export const OAUTHBEARER = 'OAUTHBEARER';
/** The server's answer to a token that it refuses (§3.2.2). */
export const INVALID_TOKEN = '{"status":"invalid_token"}';

/**
 * Reads the client's first message (§3.1), which must not ask for channel binding. Keys other than `auth` are ignored, as the RFC
 * requires.
 * @throws VarveError AUTHENTICATION_FAILED
 */
export function parseOauthBearer(message: string): { token: string; actAs: string | undefined } {
  const [header = '', ...pairs] = message.split('\x01');
  const start = /^[ny],(?:a=([^,]+))?,$/.exec(header);
  const [auth = '', ...others] = pairs.filter((pair) => pair.startsWith('auth='));
  const token = /^auth=bearer +(\S+)$/i.exec(auth)?.[1];
  if (start === null || token === undefined || others.length > 0 || !message.endsWith('\x01\x01'))
    throw failed('malformed SASL OAUTHBEARER message');
  return { token, actAs: start[1]?.replaceAll('=2C', ',').replaceAll('=3D', '=') };
}
