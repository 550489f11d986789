/** Authorizes the client of one connection. Decisions are cached per operation and topic until the ACLs change. */
import { VarveError } from '../errors/errors.js';
import { printable } from '../input/terminal-text.js';
import type { NodeEvent } from '../diagnostics/node-event.js';
import type { AclClient } from './access-model.js';
import { type AccessRequest, OPERATIONS, type Operation, type Resource } from './access-rules.js';
import type { ClientAccess } from './broker-security.js';
import { type Deniable, MESSAGE_LOGS } from './grants.js';
import type { PeerCertificate } from '../rpc/peer-certificate.js';
import { isInternalTopic, isTopicName } from '../conventions/topic-name.js';
import { NATIVE_LISTENER } from '../rpc/protocol.js';

/** Bounds the cache, since clients can invent topic names. */
const REMEMBERED_MAX = 10_000;
const REMEMBERED_NAME_LENGTH = 255;

/** Whether anything grants the right, regardless of deny rules. @param withConfigs as in `Grants.allows` */
export type Granter = (request: AccessRequest, client: AclClient, withConfigs?: boolean) => boolean;
/** Whether a deny rule revokes the right. @param resource undefined for the cluster */
export type Denier = (client: AclClient, right: Deniable, resource: Resource | undefined) => boolean;

/** A request that the ACLs have refused. */
export interface Denial {
  readonly listener: string;
  readonly who: string;
  /** The denied operation; 'any' if every operation on the resource would have sufficed. */
  readonly operation: Operation | 'any';
  /** The resource that was denied; undefined for the cluster itself. */
  readonly resource: Resource | undefined;
}

export type ResourceAction = 'created' | 'altered' | 'purged' | 'deleted';

export interface SessionRules {
  readonly authorizer: Granter | undefined;
  /** Evaluates deny rules; undefined if there are none. It changes only together with `authorizer`. */
  readonly denier: Denier | undefined;
  /**
   * Evaluates the last known, possibly stale ACLs. Set only until the node has caught up after its start; `authorizer` allows less then.
   */
  readonly lastKnown: Granter | undefined;
  /** Whether a stored rule gives the client `describe` on the cluster, as far as this node knows. */
  mayDescribe(client: AclClient): boolean;
  isInternal(topic: string): boolean;
  onDenied(denial: Denial): void;
  onEvent(event: NodeEvent): void;
  /** Reports an exception in the `authorize` hook, which counts as a denial. */
  onThrown(error: unknown): void;
}

type NativeRights = Pick<
  ClientAccess,
  'names' | 'principal' | 'allows' | 'isDenied' | 'denialsOf' | 'denied' | 'changed'
>;

export class SessionAccess {
  readonly #rules: SessionRules;
  readonly #client: AclClient;
  readonly #certificate: PeerCertificate | undefined;
  readonly #isNode: () => boolean;
  #asked: Granter | undefined;
  readonly #answers = new Map<string, boolean>();
  #rights: NativeRights | undefined;

  /**
   * @param isNode whether the certificate currently belongs to a node of this cluster, which may do everything
   * @param certificate the certificate of a client on the node's own port
   */
  constructor(rules: SessionRules, client: AclClient, isNode: () => boolean, certificate?: PeerCertificate) {
    this.#rules = rules;
    this.#client = client;
    this.#certificate = certificate;
    this.#isNode = isNode;
  }

  /** The names in the client's certificate; undefined for a node, and without a certificate. */
  get clientNames(): readonly string[] | undefined {
    return this.#isNode() ? undefined : this.#certificate?.names;
  }

  /** @param topic undefined if the request is about `resource` or the cluster as a whole */
  allows(operation: Operation, topic: string | undefined, resource?: Resource): boolean {
    return this.isGranted(operation, topic, resource) && !this.isDenied(operation, topic, resource);
  }

  /** Like `allows`, but ignores deny rules. @param withConfigs as in `Grants.allows` */
  isGranted(operation: Operation, topic: string | undefined, resource?: Resource, withConfigs = false): boolean {
    const { authorizer } = this.#rules;
    if (authorizer === undefined || this.#isNode()) return true;
    const question = this.#question(withConfigs ? `${operation}+` : operation, topic, resource);
    const known = this.#answers.get(question);
    if (known !== undefined) return known;
    // Deny invalid names without caching them.
    if (topic !== undefined && !isTopicName(topic)) return false;
    return this.#remember(question, this.#ask(authorizer, operation, topic, resource, withConfigs));
  }

  /** Whether a deny rule revokes the right. */
  isDenied(right: Deniable, topic: string | undefined, resource?: Resource): boolean {
    const { denier } = this.#rules;
    if (denier === undefined || this.#isNode()) return false;
    const question = this.#question(`-${right}`, topic, resource);
    const target = resource ?? (topic === undefined ? undefined : { type: 'topic', name: topic });
    return this.#answers.get(question) ?? this.#remember(question, denier(this.#client, right, target));
  }

  /** Whether the client has any right on a resource. If not, the client must not learn that the resource exists. */
  mayKnow(topic: string | undefined, resource?: Resource): boolean {
    const hasRight = OPERATIONS.some((operation) => this.allows(operation, topic, resource));
    return hasRight && !this.isDenied('any', topic, resource);
  }

  /** Returns the cache key of a decision, after dropping outdated decisions. Empty if the name is too long to cache. */
  #question(right: string, topic: string | undefined, resource: Resource | undefined): string {
    const { authorizer } = this.#rules;
    if (authorizer !== this.#asked || this.#answers.size >= REMEMBERED_MAX) {
      this.#asked = authorizer;
      this.#answers.clear();
    }
    if ((resource?.name ?? topic ?? '').length > REMEMBERED_NAME_LENGTH) return '';
    if (resource !== undefined) return `${resource.type} ${right} ${resource.name}`;
    return topic === undefined ? right : `${right} ${topic}`;
  }

  #remember(question: string, answer: boolean): boolean {
    if (question !== '') this.#answers.set(question, answer);
    return answer;
  }

  /** @throws VarveError NOT_AUTHORIZED */
  require(operation: Operation, topic: string | undefined): void {
    if (!this.allows(operation, topic)) throw this.refusal(operation, topic);
    if (topic === undefined || this.#rules.authorizer === undefined) return;
    if (this.#rules.isInternal(topic) && !this.allows('admin', undefined))
      throw this.refusal(operation, topic, `internal topic "${topic}" needs admin on the cluster, which`);
  }

  /**
   * Requires `admin` for a repair request, which must work without a quorum, so possibly stale ACLs count too.
   * @throws VarveError NOT_AUTHORIZED
   */
  requireForRepair(topic: string | undefined): void {
    const { lastKnown } = this.#rules;
    const isOfCluster = topic === undefined || isInternalTopic(topic) || this.#rules.isInternal(topic);
    const name = isOfCluster ? undefined : topic;
    if (lastKnown === undefined || !this.#ask(lastKnown, 'admin', name) || this.isDenied('admin', name))
      this.require('admin', topic);
  }

  /**
   * Whether the client may see the state of the cluster, which includes the names of all topics, but no message and no user.
   * Possibly stale rules count, since that state matters most while there is no quorum.
   */
  get isMonitor(): boolean {
    return this.#rules.mayDescribe(this.#client) && !this.isDenied('describe', undefined);
  }

  /** Requires `describe` or `admin` on the cluster. @throws VarveError NOT_AUTHORIZED */
  requireMonitor(): void {
    if (!this.isMonitor) this.require('admin', undefined);
  }

  /** Logs and counts a refused request. */
  denied(listener: string, operation: Denial['operation'], resource: Resource | undefined): void {
    const who = this.#client.names.join(', ') || 'anonymous';
    this.#rules.onDenied({ listener, who, operation, resource });
  }

  /** Logs that a request of the client has changed a topic or a queue. */
  changed(listener: string, action: ResourceAction, { type, name }: Resource, to?: object): void {
    const by = printable(this.#client.names.join(', ') || 'anonymous');
    const details = { by, listener, action, [type]: printable(name), ...(to && { to }) };
    this.#rules.onEvent({ level: 'info', event: 'resource-changed', details });
  }

  /** The client's deny rules, for the handlers of channels. */
  get denials(): Pick<ClientAccess, 'isDenied' | 'denied' | 'changed'> {
    return {
      isDenied: (right, resource) => this.isDenied(right, undefined, resource),
      denied: (operation, resource) => this.denied(NATIVE_LISTENER, operation, resource),
      changed: (...change) => this.changed(NATIVE_LISTENER, ...change),
    };
  }

  /** The client's rights in the form that brokers use, for the queues. It is one object for as long as the connection lasts. */
  get rights(): NativeRights {
    if (this.#rights !== undefined) return this.#rights;
    const { names, ...details } = this.#client;
    this.#rights = {
      ...this.denials,
      names,
      principal: JSON.stringify([false, ...names, details]),
      allows: (operation, resource) =>
        resource?.type === 'topic'
          ? this.allows(operation, resource.name)
          : this.allows(operation, undefined, resource),
      denialsOf: (operation) =>
        this.#rules.denier === undefined || this.#isNode()
          ? undefined
          : (resource) => this.isDenied(operation, undefined, resource),
    };
    return this.#rights;
  }

  /** Builds the error for a denied request on the native port, and logs and counts the denial. */
  refusal(operation: Denial['operation'], topic: string | undefined, what = describe(operation, topic)): VarveError {
    if (this.#rules.lastKnown !== undefined)
      return new VarveError('NOT_LEADER', `${what} cannot be checked until this node has caught up with the ACLs`);
    this.denied(NATIVE_LISTENER, operation, topic === undefined ? undefined : { type: 'topic', name: topic });
    const who = this.#certificate ?? 'a client without a certificate';
    return new VarveError('NOT_AUTHORIZED', `${what} is denied to ${who}`);
  }

  #ask(authorizer: Granter, operation: Operation, topic?: string, resource?: Resource, withConfigs = false): boolean {
    // The internal logs need admin on the cluster.
    if (topic !== undefined && isInternalTopic(topic)) return this.allows('admin', undefined);
    // Only `true` allows; a promise returned by mistake does not.
    try {
      const request = { names: this.#client.names, operation, topic, ...(resource && { resource }) };
      return authorizer(request, this.#client, withConfigs) === true;
    } catch (error) {
      this.#rules.onThrown(error);
      return false;
    }
  }
}

function describe(operation: Denial['operation'], topic: string | undefined): string {
  const resource = topic === undefined ? 'the cluster' : `topic "${topic}"`;
  if (operation === 'consume' && MESSAGE_LOGS.includes(topic!))
    return `consume on ${resource}, which may hold the messages of every queue, exchange and topic,`;
  return operation === 'any' ? `access to ${resource}` : `${operation} on ${resource}`;
}
