/** The server's side of SCRAM's exchange (RFC 5802, RFC 7677), without channel binding. */
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { type ScramCredential, type ScramMechanism, VarveError } from '../main.js';

export { deriveCredential } from '../main.js';

const HASHES: Readonly<Record<ScramMechanism, string>> = { 'SCRAM-SHA-256': 'sha256', 'SCRAM-SHA-512': 'sha512' };
export const SCRAM_MECHANISMS = Object.keys(HASHES) as readonly ScramMechanism[];
const DEFAULT_ITERATIONS = 4096;
export const SALT_BYTES = 16;

const CLIENT_FIRST = /^([ny],(?:a=([^,]+))?,)(n=([^,]+),r=([\x21-\x2b\x2d-\x7e]+)(?:,.*)?)$/s;
const CLIENT_FINAL = /^(c=([^,]+),r=([^,]+)(?:,.*)?),p=([^,]+)$/s;

/** A credential that looks real to a client, but that no password matches. */
export function unmatchableCredential(mechanism: ScramMechanism, salt: Buffer): ScramCredential {
  const key = createHash(HASHES[mechanism]).update(randomBytes(32)).digest();
  return { iterations: DEFAULT_ITERATIONS, salt, storedKey: key, serverKey: key };
}

export interface ScramChallenge {
  readonly user: string;
  /** The server-first message. */
  readonly message: string;
  /** @returns the server-final message @throws VarveError AUTHENTICATION_FAILED */
  verify(clientFinal: string): string;
}

/** Answers the client-first message. @throws VarveError AUTHENTICATION_FAILED */
export async function scramChallenge(
  mechanism: ScramMechanism,
  clientFirst: string,
  credentialOf: (user: string) => Promise<ScramCredential>,
  serverNonce = randomBytes(24).toString('base64url'),
): Promise<ScramChallenge> {
  const [, header, actAs, bare, escapedUser, clientNonce] = CLIENT_FIRST.exec(clientFirst) ?? [];
  if (header === undefined || escapedUser === undefined) throw failed('malformed SCRAM message');
  if (actAs !== undefined && actAs !== escapedUser) throw failed('the authorization id differs from the user name');
  const user = escapedUser.replace(/=2C|=3D/g, (code) => (code === '=2C' ? ',' : '='));
  const { iterations, salt, storedKey, serverKey } = await credentialOf(user);
  const nonce = `${clientNonce}${serverNonce}`;
  const message = `r=${nonce},s=${salt.toString('base64')},i=${iterations}`;

  const verify = (clientFinal: string): string => {
    const [, withoutProof, binding, echoedNonce, proofText] = CLIENT_FINAL.exec(clientFinal) ?? [];
    // librdkafka before 2.6.1 repeats its own nonce in front of the combined one.
    if (binding !== Buffer.from(header).toString('base64') || !echoedNonce?.endsWith(nonce)) {
      throw failed('malformed SCRAM message');
    }
    const hash = HASHES[mechanism];
    const transcript = `${bare},${message},${withoutProof}`;
    const signature = hmac(hash, storedKey, transcript);
    const proof = Buffer.from(proofText!, 'base64');
    if (proof.length !== signature.length) throw wrongPassword();
    const clientKey = proof.map((byte, i) => byte ^ signature[i]!);
    if (!timingSafeEqual(createHash(hash).update(clientKey).digest(), storedKey)) throw wrongPassword();
    return `v=${hmac(hash, serverKey, transcript).toString('base64')}`;
  };
  return { user, message, verify };
}

export function failed(reason: string): VarveError {
  return new VarveError('AUTHENTICATION_FAILED', `Authentication failed: ${reason}`);
}

/** The error for a wrong password. It is the same as for an unknown user, so that clients cannot find out which users exist. */
export function wrongPassword(): VarveError {
  return failed('invalid user name or password');
}

function hmac(hash: string, key: Buffer, text: string): Buffer {
  return createHmac(hash, key).update(text).digest();
}
