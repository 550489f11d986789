/**
 * A node's certificates and ACLs. Their files are reread every few seconds and on SIGHUP, so changes need no restart. New
 * certificates apply to new connections only; new ACLs apply to all at once.
 *
 * The users and rules that the cluster stores are a second layer: a right from either counts unless a stored rule denies it, and a
 * user of the file hides a stored one.
 */
import type { AclClient, StoredChange } from './access-model.js';
import { AccessState } from './access-state.js';
import type { Environment, Timer } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { nodeName, type PeerCertificate } from '../rpc/peer-certificate.js';
import { readTlsCredentials, sameCredentials, type TlsCredentials, type TlsOptions } from '../rpc/tls-credentials.js';
import { TlsTransport } from '../rpc/tls-transport.js';
import type { Transport } from '../rpc/transport.js';
import { printable } from '../input/terminal-text.js';
import { readSettingsFile } from '../input/settings-file.js';
import { type AccessRules, type Authorizer, parseAccessRules } from './access-rules.js';
import { Grants, namesOf, userOf } from './grants.js';
import { Tokens } from './tokens.js';
import { decodeUser, parseUsers, type User } from './users.js';
import { RenewedFiles } from './renewed-files.js';
import { AccessDenials } from './access-denials.js';
import { type AccessDigests, accessDigestsOf, type AclSettings } from './access-digests.js';
import { virtualTopicResource } from './queue-names.js';
import type { Metric, Sample } from '../diagnostics/metric.js';
import { type Denier, type Granter, SessionAccess, type SessionRules } from './session-access.js';
import type { NodeEvent } from '../diagnostics/node-event.js';

/** The fields of `ResolvedNodeOptions` that decide who may connect, and what they may do. */
interface SecurityOptions extends AclSettings {
  readonly nodeId: number;
  readonly peers: readonly { readonly id: number }[];
  readonly tls: TlsOptions | undefined;
  readonly accessFile: string | undefined;
  readonly usersFile?: string | undefined;
  readonly allowPlaintext: boolean;
  readonly authorize: Authorizer | undefined;
  readonly onEvent: (event: NodeEvent) => void;
}

const RENEW_MS = 10_000;

export class NodeSecurity {
  readonly transport: Transport;
  /** The token verifier; undefined without an issuer. */
  readonly tokens: Tokens | undefined;
  /** The rules for clients of brokers. */
  readonly brokerRules = this.#sessionRules();
  /** The rules for clients of the node's own port. */
  readonly #nativeRules = this.#sessionRules();
  #stored = new AccessState();
  #grants = new Grants(this.#stored);
  #isCurrent = false;
  /** File and stored users, merged lazily. */
  #allUsers: ReadonlyMap<string, User> | undefined;
  #digests: AccessDigests | undefined;
  readonly #options: SecurityOptions;
  readonly #environment: Environment;
  readonly #certificates: RenewedFiles<TlsCredentials> | undefined;
  readonly #rules: RenewedFiles<{ readonly text: string; readonly authorizer: AccessRules }> | undefined;
  readonly #users: RenewedFiles<{ readonly text: string; readonly users: ReadonlyMap<string, User> }> | undefined;
  readonly #listenerCertificates = new Set<RenewedFiles<TlsCredentials>>();
  readonly #denials: AccessDenials;
  isInternal: (topic: string) => boolean = () => false;
  nodes: () => readonly { readonly id: number }[];
  /** The `authorize` hook, wrapped in a new function at each reload to invalidate cached decisions. */
  #hook: Authorizer | undefined;
  #thrown = '';
  #timer: Timer | undefined;

  /**
   * @param transport the plain-text transport
   * @throws VarveError INVALID_CONFIG
   */
  constructor(options: SecurityOptions, transport: Transport, environment: Environment) {
    const { tls, accessFile, usersFile, tokens, allowPlaintext, authorize, onEvent } = options;
    this.#options = options;
    this.#environment = environment;
    this.#denials = new AccessDenials(environment, onEvent);
    this.nodes = () => options.peers;
    this.transport = transport;
    this.tokens = tokens && new Tokens({ options: tokens, allowPlaintext, environment, onEvent });
    if (tls !== undefined) {
      this.#certificates = new RenewedFiles<TlsCredentials>({
        name: 'certificates',
        read: (known) => this.#readCredentials(tls, known),
        isSame: sameCredentials,
        onRenewed: (credentials) => secured.renew(credentials),
        onEvent,
      });
      const secured = new TlsTransport(this.#certificates.value);
      this.transport = secured;
    }
    if (accessFile !== undefined) {
      this.#rules = new RenewedFiles({
        name: 'access-rules',
        read: () => {
          const text = readSettingsFile(accessFile);
          return { text, authorizer: parseAccessRules(text, accessFile) };
        },
        isSame: (a, b) => a.text === b.text,
        onEvent,
      });
    }
    if (usersFile !== undefined) {
      this.#users = new RenewedFiles({
        name: 'users',
        read: (known) => {
          const text = readSettingsFile(usersFile, { isSecret: true, what: 'the users file' });
          return text === known?.text ? known : { text, users: parseUsers(text, usersFile) };
        },
        isSame: (a, b) => a.text === b.text,
        onEvent,
      });
    }
    this.#hook = authorize;
    this.#combine();
  }

  /** @param isCurrent whether the stored ACL state has caught up since this node started */
  follow(stored: AccessState, isCurrent: boolean): void {
    this.#stored = stored;
    this.#grants = new Grants(stored);
    this.#isCurrent = isCurrent;
    this.#combine();
  }

  /** Answers a question about rights as if these changes were stored. @param ask must not wait, so that no request meets those rights */
  supposing(changes: readonly StoredChange[], ask: () => boolean): boolean {
    const stored = this.#stored;
    const changed = new AccessState(stored.snapshot());
    changed.apply(changes);
    this.follow(changed, this.#isCurrent);
    try {
      return ask();
    } finally {
      this.follow(stored, this.#isCurrent);
    }
  }

  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  get grants(): Grants {
    return this.#grants;
  }

  /** Whether the node has an ACL file or an `authorize` hook. */
  get hasOwnRules(): boolean {
    return this.#ownAuthorizer !== undefined;
  }

  /** Whether ACLs apply to every client, and not only to stored users and clients with a token. */
  get isEnforced(): boolean {
    return this.followsStoredRules ? this.#stored.isEnforced : this.#options.enforceAcls !== 'off';
  }

  /** Whether the first stored rule switches enforcement on. If not, the node's settings decide. */
  get followsStoredRules(): boolean {
    return !this.hasOwnRules && this.#options.enforceAcls === 'auto';
  }

  get digests(): AccessDigests {
    this.#digests ??= accessDigestsOf(this.#options, this.fileUsers, this.rules);
    return this.#digests;
  }

  /** Whether ACLs apply to this client. If not, it may do everything. */
  binds({ names, hasToken = false }: AclClient): boolean {
    return this.isEnforced || hasToken || this.#stored.users.has(userOf(names) ?? '');
  }

  /** The id of the stored user against whom a login with this name is checked, if there is one. */
  storedUserId(name: string): number | undefined {
    return this.fileUsers?.has(name) ? undefined : this.#stored.users.get(name)?.id;
  }

  /** The rules of the ACL file, if there is one. */
  get rules(): AccessRules | undefined {
    return this.#rules?.value.authorizer;
  }

  /** The users of the users file, if there is one. */
  get fileUsers(): ReadonlyMap<string, User> | undefined {
    return this.#users?.value.users;
  }

  /** All users; undefined without a users file or a stored user. */
  get users(): ReadonlyMap<string, User> | undefined {
    const { users } = this.#stored;
    if (users.size === 0) return this.fileUsers;
    this.#allUsers ??= new Map([
      ...Array.from(users, ([name, user]) => [name, decodeUser(user)] as const),
      ...(this.fileUsers ?? []),
    ]);
    return this.#allUsers;
  }

  /** Reads a broker's certificates now, and again whenever the node rereads its own. @returns a function that ends the watch */
  watchCertificates(files: TlsOptions, onRead: (credentials: TlsCredentials) => void): () => void {
    const watched = new RenewedFiles<TlsCredentials>({
      name: 'certificates',
      read: (known) => readTlsCredentials(files, known),
      isSame: sameCredentials,
      onRenewed: onRead,
      onEvent: this.#options.onEvent,
    });
    onRead(watched.value);
    this.#listenerCertificates.add(watched);
    this.#startTimer();
    return () => void this.#listenerCertificates.delete(watched);
  }

  get metrics(): Metric[] {
    const name = 'varve_certificate_expiry_timestamp_seconds';
    const help = "Expiry time of each certificate that this node serves or trusts. The node's own has no labels";
    return [{ name, type: 'gauge', help, samples: this.#expiries() }, this.#denials.metric];
  }

  /** What keeps clients from logging in. These are no reasons to be unready, since the nodes share issuers and expiry dates. */
  get warnings(): string[] {
    const served = [this.#certificates ?? [], [...this.#listenerCertificates]].flat();
    // Only the served certificates count: a bundle of CAs may well hold an expired one.
    const expired = served
      .flatMap(({ value }) => value?.certificates[0] ?? [])
      .filter(({ expiresAt }) => expiresAt <= this.#environment.now())
      .map(({ file }) => `the certificate ${file} has expired, so new connections fail: renew it`);
    return [...new Set(expired), ...(this.tokens?.problems ?? [])];
  }

  /** What is wrong with the files that a start would read. */
  get refusals(): string[] {
    const all = [this.#certificates, this.#rules, this.#users, ...this.#listenerCertificates];
    return [...new Set(all.flatMap((files) => files?.refusal ?? []))];
  }

  /** The rights of a client with this certificate. @param remote the client's IP address and port */
  accessOf(certificate: PeerCertificate | undefined, remote = ''): SessionAccess {
    const { clusterId } = this.#options;
    const isNode = (): boolean =>
      certificate !== undefined && this.nodes().some(({ id }) => certificate.isOfNode(id, clusterId));
    const client = {
      names: certificate?.names ?? [],
      subject: certificate?.subject,
      host: remote.replace(/:\d+$/, ''),
    };
    // Recheck a node on each request, since it may be removed while connected. Other clients skip that cost.
    return new SessionAccess(this.#nativeRules, client, isNode() ? isNode : () => false, certificate);
  }

  /** The rights for calls that a peer forwards, whose handshake has passed the checks for nodes. */
  accessOfNode(nodeId: number): SessionAccess {
    return new SessionAccess(this.#nativeRules, { names: [] }, () => this.nodes().some(({ id }) => id === nodeId));
  }

  /** Reports an exception in the `authorize` hook, unless it repeats the last one. */
  onThrown(error: unknown): void {
    const message = `authorize threw an error, so the request was denied: ${String(error)}`;
    if (message === this.#thrown) return;
    this.#thrown = message;
    this.#options.onEvent({ level: 'error', event: 'authorize-failed', details: { message } });
  }

  start(): void {
    if ((this.#certificates ?? this.#rules ?? this.#users) !== undefined) this.#startTimer();
    this.tokens?.start();
  }

  /** The certificate expiry metrics, deduplicated because listeners share files and a series must appear only once. */
  #expiries(): Sample[] {
    const own = this.#certificates?.value;
    const inUse = [own ?? [], Array.from(this.#listenerCertificates, ({ value }) => value)].flat();
    const samples = new Map<string, Sample>();
    for (const entry of inUse.flatMap(({ certificates }) => certificates)) {
      const { subject = '', serialNumber: serial } = entry.certificate;
      const labels = { file: entry.file, subject: printable(subject.replaceAll('\n', ', ')), serial };
      const key = JSON.stringify(labels);
      if (!samples.has(key)) samples.set(key, [entry.expiresAt / 1000, entry === own?.certificates[0] ? {} : labels]);
    }
    return [...samples.values()];
  }

  #startTimer(): void {
    this.#timer ??= this.#environment.every(RENEW_MS, () => this.#readAgain());
    this.#timer.unref();
  }

  stop(): void {
    this.#environment.cancel(this.#timer);
    this.tokens?.stop();
  }

  renew(): void {
    this.#readAgain();
    const { authorize } = this.#options;
    // A new function invalidates the sessions' cached answers.
    if (authorize !== undefined) this.#hook = (request) => authorize(request);
    this.#combine();
  }

  get #ownAuthorizer(): Authorizer | undefined {
    return this.rules ?? this.#hook;
  }

  #sessionRules(): { -readonly [Key in keyof SessionRules]: SessionRules[Key] } {
    return {
      authorizer: undefined,
      denier: undefined,
      lastKnown: undefined,
      mayDescribe: (client) => this.#grants.allows(client, 'describe', undefined),
      isInternal: (topic) => this.isInternal(topic),
      onDenied: (denial) => this.#denials.add(denial),
      onEvent: (event) => this.#options.onEvent(event),
      onThrown: (error) => this.onThrown(error),
    };
  }

  /** Rebuilds the authorizers, which invalidates cached answers. An undefined authorizer allows everything, at no cost. */
  #combine(): void {
    const own = this.#ownAuthorizer;
    const { isEnforced, rules } = this;
    const { users } = this.#stored;
    const byOwn: Granter = (request, client) =>
      own?.(rules ? { ...request, names: namesOf(client) } : request) === true;
    const both: Granter = (request, client, withConfigs) => {
      const { operation, topic, resource = topic === undefined ? undefined : { type: 'topic', name: topic } } = request;
      return (
        !this.binds(client) || this.#grants.allows(client, operation, resource, withConfigs) || byOwn(request, client)
      );
    };
    // Ignore stored rights until the node has caught up: one may have been removed while it was down.
    const inForce: Granter = this.#isCurrent ? both : byOwn;
    const isOpen = !isEnforced && users.size === 0 && this.tokens === undefined;
    const denier = this.#grants.hasDenyRules ? this.#denies : undefined;
    const complete = (granter: Granter): Granter =>
      this.#options.virtualTopicAcls === false ? granter : withVirtualTopics(granter, denier);
    this.brokerRules.authorizer = isOpen ? undefined : complete(inForce);
    this.brokerRules.denier = isOpen ? undefined : denier;
    // Without certificates, no stored rule can name a client of the node's own port, so enforcing them there would lock the operator out.
    const isNativeOpen = own === undefined && (this.#certificates === undefined || (this.#isCurrent && !isEnforced));
    this.#nativeRules.authorizer = isNativeOpen ? undefined : complete(inForce);
    this.#nativeRules.denier = isNativeOpen ? undefined : denier;
    this.#nativeRules.lastKnown = isNativeOpen || this.#isCurrent ? undefined : complete(both);
    this.#allUsers = undefined;
    this.#digests = undefined;
  }

  /** Evaluates deny rules. Like Kafka's super users, the ACL file's administrators can always undo a rule that denies everybody. */
  readonly #denies: Denier = (client, right, resource) => {
    if (!this.binds(client) || !this.#grants.denies(client, right, resource)) return false;
    if (resource !== undefined) return true;
    const names = namesOf(client);
    return !this.rules?.list.some(({ who, may, on }) => may === 'admin' && on === 'all' && names.includes(who));
  };

  #readAgain(): void {
    const [rules, users] = [this.rules, this.fileUsers];
    this.#certificates?.renew();
    this.#rules?.renew();
    this.#users?.renew();
    if (rules !== this.rules || users !== this.fileUsers) this.#combine();
    for (const certificates of this.#listenerCertificates) certificates.renew();
  }

  #readCredentials(tls: TlsOptions, known: TlsCredentials | undefined): TlsCredentials {
    const { nodeId, clusterId } = this.#options;
    const credentials = readTlsCredentials(tls, known);
    if (credentials.shown.isOfNode(nodeId, clusterId)) return credentials;
    throw new VarveError(
      'INVALID_CONFIG',
      `the certificate ${tls.certFile} does not identify this node: its subject alternative names must include DNS:${nodeName(nodeId, clusterId)}`,
    );
  }
}

/** Also requires `consume` on a virtual topic to create or read one of its queues, since every listener and queue client can reach those queues. */
function withVirtualTopics(allows: Granter, denies: Denier | undefined): Granter {
  return (request, client, withConfigs) => {
    if (!allows(request, client, withConfigs)) return false;
    const { names, operation, resource } = request;
    const name =
      resource?.type === 'queue' && operation !== 'produce' ? virtualTopicResource(resource.name) : undefined;
    if (name === undefined || (operation === 'admin' && allows({ names, operation, topic: undefined }, client)))
      return true;
    const source = { type: 'exchange', name } as const;
    const subscription = { names, operation: 'consume', topic: undefined, resource: source } as const;
    return allows(subscription, client) && !denies?.(client, 'consume', source);
  };
}
