/** `varve doctor --token-file`: verifies a token with a node's settings. No finding quotes the token. */
import { decodeJwt } from 'jose';
import { NodeSecurity } from '../../access/node-security.js';
import { claimOf, claimPathsOf } from '../../access/token-claims.js';
import { issuersOf, type TokenOptions } from '../../access/token-options.js';
import { isToken } from '../../access/tokens.js';
import { Admin } from '../../client/admin/admin.js';
import { systemEnvironment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { decodeText, readTextFile } from '../../input/text-file.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { tcpTransport } from '../../rpc/transport.js';
import { shown } from '../../errors/shown.js';
import type { Target } from './cluster-checks.js';
import type { LocalNode } from './config-checks.js';
import { type Finding, failure, ok, warning } from './findings.js';

const INPUT_BYTES_MAX = 1024 * 1024;

/** @param path a file, or `-` for standard input @throws VarveError INVALID_CONFIG */
export async function readToken(path: string): Promise<string> {
  // The path is not quoted in an error if the token itself was given in its place.
  if (isToken(path)) throw new VarveError('INVALID_CONFIG', '--token-file takes a path, or - for standard input');
  if (path !== '-') return readTextFile(path, { maxBytes: INPUT_BYTES_MAX }).trim();
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of process.stdin) {
    bytes += chunk.length;
    if (bytes > INPUT_BYTES_MAX) throw new VarveError('INVALID_CONFIG', 'standard input is too long for a token');
    chunks.push(chunk);
  }
  return decodeText(Buffer.concat(chunks), 'standard input').trim();
}

/** @param cluster whom to ask for the stored users; undefined to check without them */
export async function checkToken(token: string, node: LocalNode, cluster?: Target): Promise<Finding[]> {
  const { file, options } = node;
  if (options.tokens === undefined) return [failure('token', `${file} accepts no tokens`, 'Add a "tokens" section.')];
  if (!isToken(token)) {
    const advice = 'Give the access token alone. If it is opaque, have the issuer use JWTs for this audience.';
    return [failure('token', 'the input is not a signed JWT', advice)];
  }
  const findings: Finding[] = [];
  const onEvent = ({ event, details }: NodeEvent): void => {
    const message = `${details['message']}`;
    if (event === 'token-keys-unavailable') findings.push(failure('token', message, `Check "tokens" in ${file}.`));
    if (event === 'token-claim-missing')
      findings.push(warning('token', message, 'If this user should have groups, correct the setting or the issuer.'));
  };
  const security = new NodeSecurity({ ...options, onEvent }, tcpTransport, systemEnvironment);
  try {
    const { user, groups, endsAt } = await security.tokens!.verify(token);
    const stored = cluster === undefined ? [] : await storedUsers(cluster, findings);
    if (security.fileUsers?.has(user) || stored.includes(user)) {
      const message = `the token is refused, since ${shown(user)} is the name of a user with a password`;
      return [failure('token', message, 'Remove that user, or give the issuer a prefix.')];
    }
    const names = [`User:${user}`, ...groups.map((group) => `Group:${group}`)].join(', ');
    const seconds = Math.floor((endsAt - systemEnvironment.monotonic()) / 1000);
    return [ok('token', `${file} accepts the token as ${names}, for another ${seconds} s`), ...findings];
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    return [...findings, failure('token', error.message, comparison(token, options.tokens))];
  } finally {
    security.stop();
  }
}

async function storedUsers({ brokers, tls }: Target, findings: Finding[]): Promise<string[]> {
  const admin = new Admin({ brokers, ...(tls && { tls }) });
  try {
    // Unlike other requests, the one for metadata fails at once if no node answers.
    await admin.metadata();
    return (await admin.describeAccess()).users.map(({ name }) => name);
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    const message = `the cluster did not list its users: ${error.message}`;
    findings.push(warning('token', message, 'The token is refused if a stored user has its name.'));
    return [];
  } finally {
    await admin.close();
  }
}

/** Sets what a refused token claims beside what the settings expect. */
function comparison(token: string, settings: TokenOptions): string {
  let claims: ReturnType<typeof decodeJwt>;
  try {
    claims = decodeJwt(token);
  } catch {
    return 'Check that the token was copied whole.';
  }
  const issuers = issuersOf(settings);
  const own = issuers.find(({ issuer }) => issuer === claims.iss);
  if (own === undefined)
    return `Its issuer is ${shown(claims.iss)}; expected ${issuers.map(({ issuer }) => issuer).join(' or ')}.`;
  const { audience, audienceClaim = 'aud' } = own;
  const found = `Its ${audienceClaim} is ${shown(claimOf(claims, audienceClaim))}`;
  return `${found}; expected ${[audience].flat().join(' or ')}. It has the claims ${claimPathsOf(claims)}.`;
}
