/** One client connection in Kafka's protocol, with TLS and SASL, on the listener's codec. It uses versions that Kafka has had since 2.1. */
import { createHash, createHmac, pbkdf2Sync, randomBytes } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { ApiVersions } from '../brokers/kafka/protocol/apis/cluster.js';
import { SaslAuthenticate, SaslHandshake } from '../brokers/kafka/protocol/apis/security.js';
import { Errors } from '../brokers/kafka/protocol/errors.js';
import { decodeResponse, encodeRequest, LENGTH_BYTES } from '../brokers/kafka/protocol/frames.js';
import type { Api, Decoded, Encodable } from '../brokers/kafka/protocol/schema.js';
import { VarveError } from '../errors/errors.js';
import { formatAddress, type HostAndPort } from '../input/address.js';
import { type InPlaceSocket, inPlaceSocket } from '../rpc/in-place-socket.js';

export const SASL_MECHANISMS = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER'] as const;
export const TIMEOUT_MS = 30_000;
/** Above Kafka's default limit on a request, so that any record fits. */
const MAX_FRAME_BYTES = 128 * 2 ** 20;
/** Apache Kafka has served AlterReplicaLogDirs since 1.0. Systems with a storage engine of their own have no use for it. */
const ALTER_REPLICA_LOG_DIRS = 34;
const MAX_SCRAM_ITERATIONS = 1_000_000;
/** Kafka refuses a second re-authentication within this time. */
const MIN_RENEWAL_INTERVAL_MS = 1000;

interface PasswordLogin {
  readonly mechanism: string;
  readonly username: string;
  readonly password: string;
}

interface TokenLogin {
  readonly mechanism: 'OAUTHBEARER';
  token(): Promise<string>;
  /** SASL extensions (KIP-342), each as `name=value`. */
  readonly extensions: readonly string[];
}

export interface KafkaSecurity {
  readonly tls?: ConnectionOptions | undefined;
  readonly sasl?: PasswordLogin | TokenLogin | undefined;
  readonly clientId?: string | undefined;
  /** Where the user sets TLS and SASL, for error messages. */
  readonly loginFlags?: string;
}

type Written = (error?: Error | null) => void;

interface Outcome {
  readonly errorCode: number;
  readonly errorMessage?: string | null;
}

export function errorName(errorCode: number): string {
  return Object.entries(Errors).find(([, code]) => code === errorCode)?.[0] ?? `error ${errorCode}`;
}

export function errorOf(what: string, { errorCode, errorMessage }: Outcome): VarveError | null {
  if (errorCode === 0) return null;
  const name = errorName(errorCode);
  const code = name.endsWith('AUTHORIZATION_FAILED') ? 'NOT_AUTHORIZED' : 'PROTOCOL_ERROR';
  return new VarveError(code, `cannot ${what}: ${name}${errorMessage ? ` (${errorMessage})` : ''}`);
}

export function checked<T extends Outcome>(what: string, outcome: T | undefined): T {
  const error = errorOf(what, outcome ?? { errorCode: Errors.UNKNOWN_SERVER_ERROR });
  if (error !== null) throw error;
  return outcome!;
}

export class KafkaConnection {
  readonly #socket: Socket;
  readonly #clientId: string;
  readonly #pending = new Map<number, { resolve(frame: Buffer): void; reject(error: Error): void }>();
  readonly #login: KafkaSecurity['sasl'];
  /** When the SASL session is due for renewal, by `performance.now()`. */
  #renewAtMs = Number.POSITIVE_INFINITY;
  /** The requests that wait while the session is renewed, in their order; undefined at other times. */
  #held: (() => void)[] | undefined;
  #correlationId = 0;
  readonly #length: Buffer = Buffer.alloc(LENGTH_BYTES);
  /** What is being received: a response's length, and then the whole response. */
  #frame: Buffer = this.#length;
  #filled = 0;
  #maxVersions = new Map<number, number>();
  /** The keys of the APIs that the broker serves. */
  apiKeys: readonly number[] = [];
  failure: VarveError | undefined;
  /** Called for each response in which the broker says that a quota delays this client. */
  onThrottle: ((ms: number) => void) | undefined;

  private constructor(
    { host, port }: HostAndPort,
    { tls, sasl, clientId, loginFlags = 'the --tls and --sasl flags or --command-config' }: KafkaSecurity,
  ) {
    this.#clientId = clientId ?? 'varve-bench';
    this.#login = sasl;
    const socket: InPlaceSocket = tls
      ? connectTls({ host, port, ...tls, ...(isIP(host) === 0 && { servername: host }) })
      : inPlaceSocket().connect({ host, port });
    socket.nextRead = () => (this.#frame === this.#length ? undefined : this.#frame.subarray(this.#filled));
    this.#socket = socket.setNoDelay().setTimeout(TIMEOUT_MS + 5000);
    let reason = 'the broker closed the connection';
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('timeout', () => socket.destroy(new Error('no response')));
    socket.on('error', (error: NodeJS.ErrnoException & { reason?: string }) => {
      reason = error.reason ?? (error.message || `${error.code}`);
    });
    socket.on('close', () => {
      const hint = this.#correlationId <= 2 ? `; check the address, and ${loginFlags}` : '';
      this.failure ??= new VarveError('CONNECTION_LOST', `${formatAddress({ host, port })}: ${reason}${hint}`);
      for (const { reject } of this.#pending.values()) reject(this.failure);
    });
  }

  /** @param signal closes the connection, also while it is being opened */
  static async open(address: HostAndPort, security: KafkaSecurity, signal?: AbortSignal): Promise<KafkaConnection> {
    // A broker gives a new connection little time to log in, so any wait for the token's endpoint comes first.
    if (security.sasl !== undefined && 'token' in security.sasl) await security.sasl.token();
    const connection = new KafkaConnection(address, security);
    if (signal !== undefined) addAbortSignal(signal, connection.#socket);
    try {
      const { apiKeys } = await connection.request(ApiVersions, 0, {});
      connection.#maxVersions = new Map(apiKeys.map(({ apiKey, maxVersion }) => [apiKey, maxVersion]));
      connection.apiKeys = [...connection.#maxVersions.keys()];
      if (security.sasl !== undefined) await connection.#logIn(security.sasl);
      return connection;
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  get isApacheKafka(): boolean {
    return this.#maxVersions.has(ALTER_REPLICA_LOG_DIRS);
  }

  /** The version in this range that is nearest to the broker's newest. */
  versionOf({ key }: Api, min: number, max: number): number {
    return Math.max(min, Math.min(max, this.#maxVersions.get(key) ?? min));
  }

  request<A extends Api>(api: A, version: number, body: Encodable<A['request']>): Promise<Decoded<A['response']>> {
    return new Promise((resolve) => this.#inSession(() => resolve(this.#requestNow(api, version, body))));
  }

  /** Sends a request that has no response. @param written called once the kernel has the request */
  write<A extends Api>(api: A, version: number, body: Encodable<A['request']>, written?: Written): void {
    this.#inSession(() => this.#writeNow(api, version, body, written));
  }

  close(): void {
    this.#socket.destroy();
  }

  /**
   * Sends at once, or after logging in again. A broker closes a connection that sends anything else during a login, or after the end of
   * its session (KIP-368).
   */
  #inSession(send: () => void): void {
    if (this.#held === undefined && performance.now() >= this.#renewAtMs) void this.#renewSession();
    if (this.#held === undefined) send();
    else this.#held.push(send);
  }

  /** Never rejects. If the login fails, the connection and the held requests fail with its error. */
  async #renewSession(): Promise<void> {
    const held: (() => void)[] = [];
    this.#held = held;
    await this.#logIn(this.#login!).catch((error: VarveError) => {
      this.failure ??= error;
      this.close();
    });
    this.#held = undefined;
    for (const send of held) send();
  }

  async #requestNow<A extends Api>(
    api: A,
    version: number,
    body: Encodable<A['request']>,
  ): Promise<Decoded<A['response']>> {
    if (this.failure !== undefined) throw this.failure;
    const frame = new Promise<Buffer>((resolve, reject) => this.#pending.set(this.#correlationId, { resolve, reject }));
    this.#writeNow(api, version, body);
    const response = decodeResponse(api, version, await frame);
    const { throttleTimeMs = 0 } = response as { throttleTimeMs?: number };
    if (throttleTimeMs > 0) this.onThrottle?.(throttleTimeMs);
    return response;
  }

  #writeNow<A extends Api>(api: A, version: number, body: Encodable<A['request']>, written?: Written): void {
    const parts = encodeRequest(api, { version, correlationId: this.#correlationId++, clientId: this.#clientId }, body);
    this.#socket.cork();
    for (const [i, part] of parts.entries()) this.#socket.write(part, i === parts.length - 1 ? written : undefined);
    this.#socket.uncork();
  }

  #receive(chunk: Buffer): void {
    for (let at = 0; at < chunk.length; ) {
      const frame = this.#frame;
      const isInPlace = chunk.buffer === frame.buffer && chunk.byteOffset === frame.byteOffset + this.#filled;
      const bytes = isInPlace ? chunk.length : chunk.copy(frame, this.#filled, at);
      at += bytes;
      this.#filled += bytes;
      if (this.#filled < frame.length) return;
      if (frame === this.#length) {
        const length = frame.readUInt32BE(0);
        if (length < 4 || length > MAX_FRAME_BYTES)
          return void this.#socket.destroy(new Error("the response is not in Kafka's protocol"));
        this.#frame = Buffer.allocUnsafe(LENGTH_BYTES + length);
        frame.copy(this.#frame);
      } else {
        const correlationId = frame.readInt32BE(LENGTH_BYTES);
        this.#pending.get(correlationId)?.resolve(frame);
        this.#pending.delete(correlationId);
        this.#frame = this.#length;
        this.#filled = 0;
      }
    }
  }

  async #logIn(login: PasswordLogin | TokenLogin): Promise<void> {
    const { mechanism } = login;
    const { errorCode, mechanisms } = await this.#requestNow(SaslHandshake, 1, { mechanism });
    checked(`log in with ${mechanism}`, {
      errorCode,
      errorMessage: `the broker offers ${mechanisms.join(', ') || 'no SASL'}`,
    });
    return 'token' in login ? this.#presentToken(login) : this.#provePassword(login);
  }

  /** The last response of a login tells the session's lifetime. Half of it is left for requests that the broker has not read yet. */
  async #exchange(what: string, text: string): Promise<string> {
    const version = this.versionOf(SaslAuthenticate, 0, 1);
    const response = await this.#requestNow(SaslAuthenticate, version, { authBytes: Buffer.from(text) });
    const { authBytes, sessionLifetimeMs } = checked(what, response);
    this.#renewAtMs =
      sessionLifetimeMs > 0
        ? performance.now() + Math.max(MIN_RENEWAL_INTERVAL_MS, sessionLifetimeMs / 2)
        : Number.POSITIVE_INFINITY;
    return `${authBytes}`;
  }

  /** Authenticates with SASL OAUTHBEARER (RFC 7628), in which any challenge from the server is a refusal. */
  async #presentToken({ token, extensions }: TokenLogin): Promise<void> {
    const message = ['n,,', `auth=Bearer ${(await token()).trim()}`, ...extensions, '\x01'].join('\x01');
    const refusal = await this.#exchange('log in with the token', message);
    if (refusal !== '') throw new VarveError('AUTHENTICATION_FAILED', `the broker refused the token: ${refusal}`);
  }

  /** Authenticates with SASL PLAIN (RFC 4616) or SCRAM (RFC 5802). */
  async #provePassword({ mechanism, username, password }: PasswordLogin): Promise<void> {
    const exchange = (text: string): Promise<string> => this.#exchange(`log in as ${username}`, text);
    if (mechanism === 'PLAIN') return void (await exchange(`\0${username}\0${password}`));

    const bits = Number(mechanism.slice(-3));
    const hmac = (key: Buffer, text: string): Buffer => createHmac(`sha${bits}`, key).update(text).digest();
    const unproven = new VarveError('PROTOCOL_ERROR', `the broker's ${mechanism} response is invalid`);
    const nonce = randomBytes(18).toString('hex');
    const first = `n=${username.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${nonce}`;
    const challenge = await exchange(`n,,${first}`);
    const [, bothNonces, salt, iterations] = /^r=([^,]+),s=([^,]+),i=([1-9]\d*)/.exec(challenge) ?? [];
    if (!bothNonces?.startsWith(nonce) || Number(iterations) > MAX_SCRAM_ITERATIONS) throw unproven;
    const salted = pbkdf2Sync(password, Buffer.from(salt!, 'base64'), Number(iterations), bits / 8, `sha${bits}`);
    const last = `c=biws,r=${bothNonces}`;
    const transcript = `${first},${challenge},${last}`;
    const key = hmac(salted, 'Client Key');
    const signature = hmac(createHash(`sha${bits}`).update(key).digest(), transcript);
    const proof = Buffer.from(key.map((byte, i) => byte ^ signature[i]!)).toString('base64');
    const [verifier] = (await exchange(`${last},p=${proof}`)).split(',');
    if (verifier !== `v=${hmac(hmac(salted, 'Server Key'), transcript).toString('base64')}`) throw unproven;
  }
}
