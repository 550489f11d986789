/** A token issuer on loopback, with a discovery document and keys that a test can replace. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { exportJWK, generateKeyPair, type JWK, SignJWT } from 'jose';

export interface SigningKey {
  readonly jwk: JWK;
  readonly privateKey: Parameters<SignJWT['sign']>[0];
}

export async function newKey(kid: string | undefined, alg = 'ES256'): Promise<SigningKey> {
  const { publicKey, privateKey } = await generateKeyPair(alg);
  return { jwk: { ...(await exportJWK(publicKey)), alg, ...(kid !== undefined && { kid }) }, privateKey };
}

export class Issuer {
  url = '';
  /** The published keys. The first one signs tokens. */
  keys: SigningKey[] = [];
  isDown = false;
  /** The answers to the next requests: a status, or a reset connection. */
  failures: (number | 'reset')[] = [];
  /** The number of requests for the keys. */
  fetches = 0;
  /** Every token that the issuer has created. */
  readonly tokens: string[] = [];
  /** The Authorization header of each request for the keys. */
  readonly authorizations: (string | undefined)[] = [];
  /** The URL of the keys in the discovery document, if not the issuer's own. */
  keysUrl: string | undefined;
  readonly #server = createServer(({ url, headers }, response) => {
    if (url === '/moved') return void response.writeHead(302, { location: '/keys' }).end();
    if (url === '/keys') this.fetches = this.authorizations.push(headers.authorization);
    const discovery = { issuer: this.url, jwks_uri: this.keysUrl ?? `${this.url}/keys` };
    const keys = { keys: this.keys.map(({ jwk }) => jwk) };
    const failure = this.failures.shift();
    if (failure === 'reset') return void response.socket!.resetAndDestroy();
    response.statusCode = failure ?? (this.isDown ? 503 : 200);
    response.end(JSON.stringify(url === '/keys' ? keys : discovery));
  });

  static async start(): Promise<Issuer> {
    const issuer = new Issuer();
    issuer.keys = [await newKey('first')];
    await once(issuer.#server.listen(0, '127.0.0.1'), 'listening');
    issuer.url = `http://127.0.0.1:${(issuer.#server.address() as AddressInfo).port}`;
    return issuer;
  }

  /** Issues a token, by default for alice and the audience "varve", valid for an hour. */
  async token(claims: Record<string, unknown> = {}, { jwk, privateKey } = this.keys[0]!): Promise<string> {
    const payload = { iss: this.url, aud: 'varve', sub: 'alice', exp: Date.now() / 1000 + 3600, ...claims };
    const header = { alg: jwk.alg!, ...(jwk.kid !== undefined && { kid: jwk.kid }) };
    const token = await new SignJWT(payload).setProtectedHeader(header).sign(privateKey);
    this.tokens.push(token);
    return token;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}
