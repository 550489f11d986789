/** `node.security`: the node's users, ACLs and certificate handling, as brokers use them. */
import type { X509Certificate } from 'node:crypto';
import type { AclClient, AclRight, AclRule } from './access-model.js';
import { PeerCertificate } from '../rpc/peer-certificate.js';
import { OPERATIONS, type Operation, type Resource } from './access-rules.js';
import { namesOf, reachesInto, userOf } from './grants.js';
import { type ResourceAction, SessionAccess } from './session-access.js';
import { isToken } from './tokens.js';
import type { User } from './users.js';
import type { NodeSecurity } from './node-security.js';

/** What one client may do. Answers are cached, and follow changes of the ACLs. Only Varve implements this interface. */
export interface ClientAccess {
  /** The client's principal names, as in `AccessRequest`. */
  readonly names: readonly string[];
  /** The client logged in as a stored user who has since been removed. Nothing is allowed any more: close its connection. */
  readonly isRevoked: boolean;
  /** Whether ACLs apply to the client. If not, it may do everything. @internal */
  readonly isBound: boolean;
  /** Whether the client may perform the operation on the resource, or without a resource on the cluster as a whole. */
  allows(operation: Operation, resource?: Resource): boolean;
  /** Whether the client has any right on the resource, or on the cluster. If not, it must not learn whether the resource exists. */
  mayKnow(resource?: Resource): boolean;
  /** Whether the client may perform the operation on some resource of the type. Always true under an `authorize` hook, which cannot tell. */
  allowsSome(operation: Operation, type: Resource['type']): boolean;
  /** Whether the client has a permission in the virtual host, or a right on any of its queues or exchanges. True under a hook. */
  mayOpen(vhost: string): boolean;
  /** Whether a stored rule gives the client this right, for protocols with finer rights than `allows` knows. */
  holds(right: AclRight, resource?: Resource): boolean;
  /**
   * Logs and counts a denial. Call it when a request is refused, and not when a listing is filtered.
   * @param operation 'any' after `mayKnow`
   */
  denied(operation: Operation | 'any', resource?: Resource): void;
  /** The distinguished name of the client's certificate, unless the client has logged in. @internal */
  readonly subject: string | undefined;
  /** Identifies the client to `accessOfPrincipal`. Store it with what will be written later on the client's behalf. */
  readonly principal: string;
  /** Whether the client has the right or one that implies it, as in Kafka. Only a deny rule for this exact right overrides that. */
  allowsExactly(right: Exclude<AclRight, 'admin' | 'all'>, resource?: Resource): boolean;
  /**
   * Whether a deny rule forbids the client this operation. `allows` already takes that into account.
   * @param operation 'any' for seeing the resource at all
   */
  isDenied(operation: AclRight | 'any', resource?: Resource): boolean;
  /**
   * Like `isDenied`, for the many queues that one message may reach: it caches no answer. Undefined if no rule denies the client the
   * operation anywhere. @internal
   */
  denialsOf(operation: 'produce' | 'consume'): ((resource: Resource) => boolean) | undefined;
  /** Whether the client has logged in as a stored user who has this tag now. @internal */
  hasTag(tag: string): boolean;
  /** Logs that a request of the client has changed a topic or a queue. @param to the new settings @internal */
  changed(action: ResourceAction, resource: Resource, to?: object): void;
}

/** Paths of a server's PEM files. */
export interface ServerTlsOptions {
  /** The certificate, followed by any intermediate ones. */
  readonly certFile: string;
  /** The certificate's private key, without a passphrase; other users must not be able to read the file. */
  readonly keyFile: string;
  /** The CAs that sign client certificates. Default: client certificates are not asked for. */
  readonly caFile?: string;
}

/** The checked contents of `ServerTlsOptions`, named as node:tls takes them. */
export interface ServerCertificates {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca?: Buffer;
}

/** The user of a verified token. */
export interface TokenLogin {
  /** Known to the ACLs as `User:NAME`. */
  readonly user: string;
  /** When the token expires, by the monotonic clock. The caller must end the login then; `accessAt` does not check it. */
  readonly endsAt: number;
  /** The rights of the token's user at this listener and client IP address, like `BrokerSecurity.accessOf`. */
  accessAt(listener: string, host: string): ClientAccess;
}

export interface TokenLogins {
  /** Whether a password has the form of a token. */
  isToken(password: string): boolean;
  /** @throws VarveError AUTHENTICATION_FAILED; OVERLOADED, CONNECTION_LOST, after which the client should try again */
  verify(token: string): Promise<TokenLogin>;
}

/** The node's users, ACLs and certificate handling, for brokers. See `Node.security`. Only Varve implements this interface. */
export interface BrokerSecurity {
  /** The users of `usersFile` and those that the cluster stores, by name; undefined without a file or a stored user. */
  readonly users: ReadonlyMap<string, User> | undefined;
  /**
   * The rights of a client that the broker has authenticated: by a user name, by a verified certificate, or as anonymous.
   * A node's certificate has no special rights here. Topics of state machines need `admin` on the cluster.
   * @param listener its name, for the log and the metric of denials
   * @param host the client's IP address, without which no rule for a host covers it
   */
  accessOf(client?: string | X509Certificate, listener?: string, host?: string): ClientAccess;
  /**
   * Calls `onRead` with the files' contents now, and whenever a reload finds valid new ones.
   * @returns a function that ends the watch
   * @throws VarveError INVALID_CONFIG
   */
  watchCertificates(files: ServerTlsOptions, onRead: (certificates: ServerCertificates) => void): () => void;
  /** Verifies tokens; undefined without a token issuer. @internal */
  readonly tokens: TokenLogins | undefined;
  /**
   * The present rights of a client that may have left, on any node. A removed user has none. Await `node.access.whenCurrent()` first.
   * @param principal a `ClientAccess.principal`
   */
  accessOfPrincipal(principal: string, listener?: string): ClientAccess;
}

/**
 * A serialized client identity. Brokers store its JSON, so the format must stay readable. `isKnownUser` is false for users from a
 * listener's own options.
 */
type StoredPrincipal = [isKnownUser: boolean, ...names: string[], details: Omit<AclClient, 'names'>];

const EVERYTHING: AclRule = { who: '*', may: 'all', on: 'all', name: '', isPrefix: false };

/** For each right, the other fine-grained rights that imply it. */
const IMPLIED_BY: Partial<Record<AclRight, readonly AclRight[]>> = {
  describe: ['delete', 'alter'],
  describeConfigs: ['alterConfigs'],
};

function clientAccess(
  security: NodeSecurity,
  isMachineTopic: (topic: string) => boolean,
  client: AclClient,
  { principal, listener, isRevoked }: { principal: string; listener: string; isRevoked: () => boolean },
): ClientAccess {
  const { brokerRules } = security;
  const session = new SessionAccess(brokerRules, client, () => false);
  /** Denies revoked clients, and non-administrators on a state machine's topic, which holds resources with their own ACLs. */
  const isShut = (resource: Resource | undefined): boolean =>
    isRevoked() ||
    (brokerRules.authorizer !== undefined &&
      resource?.type === 'topic' &&
      isMachineTopic(resource.name) &&
      !session.allows('admin', undefined));
  const isGranted = (operation: Operation, resource: Resource | undefined, withConfigs = false): boolean =>
    resource?.type === 'topic'
      ? session.isGranted(operation, resource.name, undefined, withConfigs)
      : session.isGranted(operation, undefined, resource, withConfigs);
  const isDenied = (right: AclRight | 'any', resource?: Resource): boolean =>
    session.isDenied(right, undefined, resource);
  const allows: ClientAccess['allows'] = (operation, resource) =>
    !isShut(resource) && isGranted(operation, resource) && !isDenied(operation, resource);
  const isStored = (right: AclRight, resource: Resource | undefined): boolean =>
    security.isCurrent && security.grants.allows(client, right, resource);
  const holds: ClientAccess['holds'] = (right, resource) =>
    !isShut(resource) && isStored(right, resource) && !isDenied(right, resource);
  const allowingRules = (): AclRule[] => {
    const { grants, rules, isCurrent, hasOwnRules } = security;
    // An `authorize` hook cannot be asked about all resources at once.
    if (!security.binds(client) || (hasOwnRules && !rules)) return [EVERYTHING];
    const names = namesOf(client);
    const ofFile = rules?.list.filter(({ who }) => who === '*' || names.includes(who)) ?? [];
    return isCurrent ? [...ofFile, ...grants.rulesOf(client)] : ofFile;
  };
  const allowsSome: ClientAccess['allowsSome'] = (operation, type) =>
    !isRevoked() && (!security.binds(client) || security.grants.allowsSome(client, operation, type, allowingRules()));
  return {
    names: client.names,
    subject: client.subject,
    principal,
    get isRevoked() {
      return isRevoked();
    },
    get isBound() {
      return security.binds(client);
    },
    allows,
    allowsSome,
    holds,
    isDenied,
    denialsOf: (operation) =>
      brokerRules.denier !== undefined && security.binds(client)
        ? security.grants.denialsOf(client, operation)
        : undefined,
    mayKnow: (resource) => OPERATIONS.some((operation) => allows(operation, resource)) && !isDenied('any', resource),
    allowsExactly(right, resource) {
      if (right === 'produce' || right === 'consume') return allows(right, resource);
      if (isShut(resource) || isDenied(right, resource)) return false;
      const implying = IMPLIED_BY[right];
      const operations = implying !== undefined && resource !== undefined ? OPERATIONS : (['admin'] as const);
      return (
        operations.some((operation) => isGranted(operation, resource, right === 'describeConfigs')) ||
        [right, ...(implying ?? [])].some((finer) => isStored(finer, resource))
      );
    },
    mayOpen(vhost) {
      if (isRevoked()) return false;
      if (security.isCurrent && security.grants.permissionOf(client.names, vhost) !== undefined) return true;
      return allowingRules().some((rule) => reachesInto(rule, vhost));
    },
    hasTag: (tag) => !isRevoked() && security.users?.get(userOf(client.names) ?? '')?.tags?.includes(tag) === true,
    changed: (...change) => session.changed(listener, ...change),
    denied: (operation, resource) => session.denied(listener, operation, resource),
  };
}

export function brokerSecurity(security: NodeSecurity, isMachineTopic: (topic: string) => boolean): BrokerSecurity {
  const isKnownUser = (names: readonly string[]): boolean => security.users?.has(userOf(names) ?? '') === true;
  const accessOfPrincipal = (principal: string, listener = 'other'): ClientAccess => {
    const [wasKnownUser, ...rest] = JSON.parse(principal) as StoredPrincipal;
    const names = rest.filter((each) => typeof each === 'string');
    const client = { ...rest.find((each) => typeof each === 'object'), names };
    // A token must not get the rights of a user who is added under its name later.
    const isRevoked = (): boolean => (client.hasToken ? isKnownUser(names) : wasKnownUser && !isKnownUser(names));
    return clientAccess(security, isMachineTopic, client, { principal, listener, isRevoked });
  };
  const { tokens } = security;

  return {
    accessOfPrincipal,

    tokens: tokens && {
      isToken,
      async verify(token) {
        const { user, groups, endsAt } = await tokens.verify(token);
        const names = [`User:${user}`, ...groups.map((group) => `Group:${group}`)];
        const principalAt = (host: string): StoredPrincipal => [false, ...names, { host, hasToken: true }];
        return {
          user,
          endsAt,
          accessAt: (listener, host) => accessOfPrincipal(JSON.stringify(principalAt(host)), listener),
        };
      },
    },

    get users() {
      return security.users;
    },

    accessOf(given, listener = 'other', host) {
      const certificate = given && typeof given !== 'string' ? PeerCertificate.from(given) : undefined;
      const names = typeof given === 'string' ? [`User:${given}`] : (certificate?.names ?? []);
      const details = { subject: certificate?.subject, host };
      const userId = typeof given === 'string' ? security.storedUserId(given) : undefined;
      const isRevoked = (): boolean => userId !== undefined && security.storedUserId(given as string) !== userId;
      const principal = JSON.stringify([isKnownUser(names), ...names, details] satisfies StoredPrincipal);
      return clientAccess(security, isMachineTopic, { names, ...details }, { principal, listener, isRevoked });
    },

    watchCertificates({ certFile, keyFile, caFile }, onRead) {
      return security.watchCertificates({ certFile, keyFile, caFile: caFile ?? certFile }, ({ cert, key, ca }) =>
        onRead({ cert, key, ...(caFile !== undefined && { ca }) }),
      );
    },
  };
}
