/** Authorizes the client of one connection. Decisions are cached per operation and topic until the ACLs change. */
import { VarveError } from '../errors.js';
import { type Authorizer, OPERATIONS, type Operation, type Resource } from './access-rules.js';
import { isInternalTopic, isTopicName } from '../topic-name.js';
import { NATIVE_LISTENER } from '../rpc/protocol.js';

/** Bounds the cache, since clients can invent topic names. */
const REMEMBERED_MAX = 10_000;
const REMEMBERED_NAME_LENGTH = 255;

/** A certificate, or a user of a broker. */
interface Principal {
  readonly names: readonly string[];
  toString(): string;
}

/** A request that the ACLs have refused. */
export interface Denial {
  readonly listener: string;
  readonly who: string;
  /** 'any': every operation on the resource would have sufficed. */
  readonly operation: Operation | 'any';
  /** The resource that was denied; undefined for the cluster itself. */
  readonly resource: Resource | undefined;
}

export interface SessionRules {
  readonly authorizer: Authorizer | undefined;
  /** Until the node has caught up after its start: the rules as it last knew them. `authorizer` allows less meanwhile. */
  readonly lastKnown: Authorizer | undefined;
  isInternal(topic: string): boolean;
  onDenied(denial: Denial): void;
  /** Reports an exception in the `authorize` hook, which counts as a denial. */
  onThrown(error: unknown): void;
}

export class SessionAccess {
  readonly #rules: SessionRules;
  readonly #certificate: Principal | undefined;
  readonly #isNode: () => boolean;
  #asked: Authorizer | undefined;
  readonly #answers = new Map<string, boolean>();

  /**
   * @param certificate undefined for an anonymous client
   * @param isNode whether the certificate is that of a node of this cluster at present, which may do everything
   */
  constructor(rules: SessionRules, certificate: Principal | undefined, isNode: () => boolean) {
    this.#rules = rules;
    this.#certificate = certificate;
    this.#isNode = isNode;
  }

  /** The names in the client's certificate; undefined for a node, and without a certificate. */
  get clientNames(): readonly string[] | undefined {
    return this.#isNode() ? undefined : this.#certificate?.names;
  }

  /** @param topic undefined: the cluster as a whole, or `resource` */
  allows(operation: Operation, topic: string | undefined, resource?: Resource): boolean {
    const { authorizer } = this.#rules;
    if (authorizer === undefined || this.#isNode()) return true;
    if (authorizer !== this.#asked || this.#answers.size >= REMEMBERED_MAX) {
      this.#asked = authorizer;
      this.#answers.clear();
    }
    let question = topic === undefined ? operation : `${operation} ${topic}`;
    if (resource !== undefined) {
      if (resource.name.length > REMEMBERED_NAME_LENGTH) return this.#ask(authorizer, operation, undefined, resource);
      question = `${resource.type} ${operation} ${resource.name}`;
    }
    let answer = this.#answers.get(question);
    if (answer === undefined) {
      // Deny invalid names without caching them.
      if (topic !== undefined && !isTopicName(topic)) return false;
      answer = this.#ask(authorizer, operation, topic, resource);
      this.#answers.set(question, answer);
    }
    return answer;
  }

  /** Whether there is anything that this client may do with a topic; if not, it is not told that it exists. */
  mayKnow(topic: string): boolean {
    return OPERATIONS.some((operation) => this.allows(operation, topic));
  }

  /** @throws VarveError NOT_AUTHORIZED */
  require(operation: Operation, topic: string | undefined): void {
    if (!this.allows(operation, topic)) throw this.refusal(operation, topic);
    if (topic === undefined || this.#rules.authorizer === undefined) return;
    if (this.#rules.isInternal(topic) && !this.allows('admin', undefined))
      throw this.refusal(operation, topic, `internal topic "${topic}" needs admin on the cluster, which`);
  }

  /** `admin`, for requests that an operator needs while the cluster has no quorum. @throws VarveError NOT_AUTHORIZED */
  requireForRepair(topic: string | undefined): void {
    const { lastKnown } = this.#rules;
    const isOfCluster = topic === undefined || isInternalTopic(topic) || this.#rules.isInternal(topic);
    if (lastKnown === undefined || !this.#ask(lastKnown, 'admin', isOfCluster ? undefined : topic))
      this.require('admin', topic);
  }

  /** Logs and counts a refused request. */
  denied(listener: string, operation: Denial['operation'], resource: Resource | undefined): void {
    const who = this.#certificate?.names.join(', ') || 'anonymous';
    this.#rules.onDenied({ listener, who, operation, resource });
  }

  /** The answer to a refused request on the native port, which is logged and counted. */
  refusal(operation: Denial['operation'], topic: string | undefined, what = describe(operation, topic)): VarveError {
    if (this.#rules.lastKnown !== undefined)
      return new VarveError('NOT_LEADER', `${what} cannot be checked until this node has caught up with the ACLs`);
    this.denied(NATIVE_LISTENER, operation, topic === undefined ? undefined : { type: 'topic', name: topic });
    const who = this.#certificate ?? 'a client without a certificate';
    return new VarveError('NOT_AUTHORIZED', `${what} is denied to ${who}`);
  }

  #ask(authorizer: Authorizer, operation: Operation, topic: string | undefined, resource?: Resource): boolean {
    // The internal logs need admin on the cluster.
    if (topic !== undefined && isInternalTopic(topic)) return this.allows('admin', undefined);
    // Only `true` allows; a promise returned by mistake does not.
    try {
      return (
        authorizer({ names: this.#certificate?.names ?? [], operation, topic, ...(resource && { resource }) }) === true
      );
    } catch (error) {
      this.#rules.onThrown(error);
      return false;
    }
  }
}

function describe(operation: Denial['operation'], topic: string | undefined): string {
  const resource = topic === undefined ? 'the cluster' : `topic "${topic}"`;
  return operation === 'any' ? `access to ${resource}` : `${operation} on ${resource}`;
}
