/** `node.access`: lists and changes the cluster's stored users, ACL rules, virtual hosts and policies, and applies them on this node. */
import { asError, callbackFailed } from '../../diagnostics/callback-errors.js';
import { checkCallback } from '../../errors/arguments.js';
import type { AclRule, Policy, StoredChange, VirtualHostSettings } from '../../access/access-model.js';
import { type AccessState, ruleKey } from '../../access/access-state.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { printable } from '../../input/terminal-text.js';
import { shown } from '../../errors/shown.js';
import { type AccessChange, ANONYMOUS, checkPatterns, toStoredChanges } from '../../access/access-changes.js';
import type { ClientAccess } from '../../access/broker-security.js';
import { type AccessDescription, describeUser } from '../../access/access-listing.js';
import { unmatchedIn } from '../../access/unmatched-rules.js';
import type { Controller } from '../control/controller.js';
import { loadPatternsOf, type PolicyTarget } from '../../access/grants.js';
import type { Channel } from '../machine/channels.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Cluster } from '../partition/cluster.js';
import { type ChangeAccessOptions, ClusterQuotas } from './cluster-quotas.js';
import { Watchers } from '../replica/watchers.js';
import type { NodeSecurity } from '../../access/node-security.js';
import { type OwnPort, refuseBypass, storedProtectionOf } from '../../access/open-port.js';

export const ACCESS_CHANNEL = 'varve.access';
/** How long an access change waits for a connected node to confirm that it has applied the change. */
const SPREAD_MS = 2000;
const ENFORCED_BY_RULE =
  'a stored ACL rule has switched enforcement on: clients may do only what a rule allows. To undo that, remove all rules and run ' +
  '"varve acl disable", or start the nodes with --enforce-acls off. To keep it without this warning, use --enforce-acls on';

export interface ClusterAccessParts {
  readonly environment: Environment;
  readonly cluster: Cluster;
  readonly controller: Controller;
  readonly security: NodeSecurity;
  readonly port: OwnPort;
  /** The channel that asks another node to catch up with the controller's state. */
  readonly channel: Channel<null, null>;
  readonly onEvent: (event: NodeEvent) => void;
}

/**
 * The cluster's users, ACL rules, permissions, virtual hosts and policies. Calls have the node's own rights:
 * docs/reference/access.md.
 */
export class ClusterAccess {
  /** The quotas, which clients reach through the requests about access. @internal */
  readonly quotas: ClusterQuotas;
  readonly #parts: ClusterAccessParts;
  readonly #watchers = new Watchers();
  /** Pending promises returned by watchers. */
  readonly #effects = new Set<Promise<unknown>>();
  readonly #configured = new Set<readonly string[]>();
  #followed: readonly [state: AccessState, revision: number, wasCurrent: boolean] | undefined;
  #loading: Promise<void> | undefined;
  #wasEnforcedByRule = false;

  /** @internal */
  constructor(parts: ClusterAccessParts) {
    this.#parts = parts;
    this.quotas = new ClusterQuotas(parts.cluster, parts.controller, parts.onEvent);
    parts.channel.serve(() => this.#takeEffect());
    parts.cluster.closing.addEventListener('abort', () => this.#watchers.notify());
    this.look();
  }

  /** Whether the node knows all users and ACLs that were stored before its start. Admit no client until it does. */
  get isCurrent(): boolean {
    return this.#followed![2] && this.#loading === undefined;
  }

  /** Resolves when `isCurrent`. @throws VarveError CLOSED */
  async whenCurrent(): Promise<void> {
    while (!this.isCurrent) {
      this.#parts.cluster.closing.throwIfAborted();
      await new Promise<void>((resolve) => {
        const unwatch = this.#watchers.add(() => resolve(unwatch()));
      });
    }
  }

  /**
   * Calls back after a change, and when `isCurrent` becomes true. If the callback returns a promise, `change` waits up to 2 s for it.
   * @returns a function that ends the watch
   */
  watch(onChange: () => unknown): () => void {
    checkCallback('onChange', onChange);
    return this.#watchers.addDeferred(() => {
      const result = onChange();
      if (!(result instanceof Promise)) return;
      const effect: Promise<unknown> = result
        .catch((thrown: unknown) => this.#parts.onEvent(callbackFailed('access.watch', asError(thrown))))
        .finally(() => this.#effects.delete(effect));
      this.#effects.add(effect);
    });
  }

  /**
   * Lists the users, rules, virtual hosts and policies that were stored before this call, and those of this node's files and flags.
   * @throws VarveError TIMEOUT
   */
  async describe(): Promise<AccessDescription> {
    await this.#catchUp();
    const description = this.#description();
    const unmatched = unmatchedIn(description, this.#parts.security.tokens !== undefined);
    return unmatched.length === 0 ? description : { ...description, unmatched };
  }

  #description(): AccessDescription {
    const { security } = this.#parts;
    const { rules, permissions, vhosts, policies } = this.#state;
    const byName = (a: { name: string }, b: { name: string }): number => (a.name < b.name ? -1 : 1);
    const sourceOf = (isOfNode: unknown) => (isOfNode ? 'node' : 'cluster');
    return {
      isEnforced: security.isEnforced,
      users: Array.from(security.users ?? [], ([name, user]) =>
        describeUser(name, user, sourceOf(security.fileUsers?.has(name))),
      ).sort(byName),
      rules: [
        ...(security.rules?.list ?? []).map((rule) => ({ ...rule, source: 'node' as const })),
        ...Array.from(rules.values(), (rule) => ({ ...rule, source: 'cluster' as const })),
      ],
      permissions: [...permissions.values()],
      vhosts: Array.from(new Set([...vhosts.keys(), ...[...this.#configured].flat()]), (name) => {
        return { name, ...vhosts.get(name), source: sourceOf(this.#isConfigured(name)) } as const;
      }).sort(byName),
      policies: [...policies.values()],
    };
  }

  /**
   * Makes all of the changes, in order, or none. Resolves when they are in effect on every node that this one reaches.
   * @throws VarveError INVALID_ARGUMENT; INVALID_CONFIG for the first user or rule if the node's own port would bypass it; TIMEOUT, after which they may still take effect
   */
  async change(changes: readonly AccessChange[], { by, origin = NO_CLIENT }: ChangeAccessOptions = {}): Promise<void> {
    await this.store(await toStoredChanges(changes), by?.names, origin);
  }

  /** Whether these changes would take `admin` on the cluster from the client that makes them. @throws as `change` @internal */
  async wouldLockOut(changes: readonly AccessChange[], by: ClientAccess): Promise<boolean> {
    const wanted = await toStoredChanges(changes);
    await this.#catchUp();
    return this.#parts.security.supposing([...wanted, ...this.#keepAdmin(wanted, by.names)], () => !by.allows('admin'));
  }

  /** The virtual host of this name, whether it is stored or configured. */
  virtualHost(name: string): VirtualHostSettings | undefined {
    return this.#state.vhosts.get(name) ?? (this.#isConfigured(name) ? { name } : undefined);
  }

  /** Whether the cluster stores a virtual host of this name. */
  storesVirtualHost(name: string): boolean {
    return this.#state.vhosts.has(name);
  }

  /** Lists the virtual hosts of a listener's configuration beside the stored ones. @returns a function that removes them */
  addVirtualHosts(names: readonly string[]): () => void {
    this.#configured.add(names);
    return () => void this.#configured.delete(names);
  }

  /** The policy that applies to a queue or exchange. Undefined for all while `isCurrent` is false. */
  policyFor(vhost: string, name: string, target: PolicyTarget): Policy | undefined {
    if (this.#state.policies.size === 0 || !this.isCurrent) return undefined;
    return this.#parts.security.grants.policyFor(vhost, name, target);
  }

  /** @param names the principal names of the requesting client; undefined for a client that no stored rule applies to @internal */
  async store(wanted: readonly StoredChange[], names: readonly string[] | undefined, origin: Origin): Promise<void> {
    const { cluster, onEvent } = this.#parts;
    await checkPatterns(wanted);
    await this.#catchUp();
    for (const change of wanted) this.#checkAgainstNode(change, wanted);
    if (storedProtectionOf(this.#state) === undefined && wanted.some(protects))
      refuseBypass(this.#parts.port, 'stored users and rules');
    const changes = [...this.#asStored(wanted), ...this.#keepAdmin(wanted, names)];
    if (changes.length === 0) return;
    await cluster.submit({ type: 'change-access', changes }, origin);
    const by = names === undefined ? 'an operator' : printable(names.join(', ') || 'anonymous');
    for (const change of changes) onEvent({ level: 'info', event: 'access-changed', details: { by, ...told(change) } });
    await Promise.all([this.#catchUp(), this.#spread()]);
    const rules = wanted.flatMap((change) => (change.type === 'add-rule' ? change.rule : []));
    const policies = wanted.flatMap((change) => (change.type === 'set-policy' ? change.policy : []));
    if (rules.length + policies.length === 0) return;
    for (const flaw of unmatchedIn(this.#description(), this.#parts.security.tokens !== undefined, { rules, policies }))
      onEvent({ level: 'warn', event: 'access-changed', details: { by, message: printable(flaw) } });
  }

  /** Called when the controller's state may have changed. @internal */
  look(): void {
    const { controller, security } = this.#parts;
    const state = this.#state;
    const now = [state, state.revision, controller.wasCurrent] as const;
    if (now.every((value, i) => value === this.#followed?.[i])) return;
    this.#followed = now;
    this.#loading ??= loadPatternsOf(state)?.then(() => {
      this.#loading = undefined;
      this.#followed = undefined;
      this.look();
    });
    security.follow(state, controller.wasCurrent && (security.isCurrent || this.#loading === undefined));
    const isEnforcedByRule = security.isCurrent && security.followsStoredRules && security.isEnforced;
    if (isEnforcedByRule && !this.#wasEnforcedByRule)
      this.#parts.onEvent({ level: 'warn', event: 'acls-enforced', details: { message: ENFORCED_BY_RULE } });
    this.#wasEnforcedByRule = isEnforcedByRule;
    this.#watchers.notify();
  }

  get #state(): AccessState {
    return this.#parts.controller.state.access;
  }

  #isConfigured(vhost: string): boolean {
    return [...this.#configured].some((names) => names.includes(vhost));
  }

  async #catchUp(): Promise<void> {
    await this.#parts.cluster.sync();
    await this.whenCurrent();
  }

  async #takeEffect(): Promise<null> {
    await this.#catchUp();
    await Promise.all(this.#effects);
    return null;
  }

  /** Waits for the other nodes to catch up, so that a new user can log in anywhere at once. */
  async #spread(): Promise<void> {
    const { cluster, channel, environment } = this.#parts;
    const nodes = cluster.view.nodes.filter(({ isUp }) => isUp);
    const timer = new AbortController();
    const answers = Promise.allSettled(nodes.map(({ id }) => channel.request(id, null)));
    await Promise.race([answers, sleep(environment, SPREAD_MS, timer.signal)]).finally(() => timer.abort());
  }

  /** Refuses a change that would have no effect, because this node's files and flags take precedence. */
  #checkAgainstNode(change: StoredChange, all: readonly StoredChange[]): void {
    const { fileUsers, rules } = this.#parts.security;
    const state = this.#state;
    const refuse = (message: string): never => {
      throw new VarveError('INVALID_ARGUMENT', message);
    };
    if (change.type === 'set-user' || change.type === 'set-scram' || change.type === 'remove-user') {
      const removesHidden = change.type === 'remove-user' && state.users.has(change.name);
      if (fileUsers?.has(change.name) && !removesHidden)
        refuse(`user ${shown(change.name)} is defined in the users file: change it there`);
    } else if (change.type === 'remove-rule') {
      const key = ruleKey(change.rule);
      if (!state.rules.has(key) && rules?.list.some((rule) => ruleKey(rule) === key))
        refuse(`this rule for ${shown(change.rule.who)} is defined in the ACL file: remove it there`);
    } else if (change.type === 'remove-vhost') {
      if (this.#isConfigured(change.name))
        refuse(`virtual host ${shown(change.name)} is in the nodes' configuration (--amqp-vhosts): remove it there`);
    } else if (change.type === 'set-permission' || change.type === 'set-policy') {
      const { vhost } = change.type === 'set-policy' ? change.policy : change.permission;
      const isAdded = (): boolean => all.some((each) => each.type === 'set-vhost' && each.vhost.name === vhost);
      if (vhost !== '/' && this.virtualHost(vhost) === undefined && !isAdded())
        refuse(`virtual host ${shown(vhost)} does not exist: add it first`);
    }
  }

  /** Leaves out the flags of a rule that are off. */
  #asStored(changes: readonly StoredChange[]): StoredChange[] {
    return changes.map((change) => {
      if (!('rule' in change)) return change;
      const { isDeny, isExact, ...rule } = change.rule;
      // Adding an existing rule again with `isExact` must not narrow what it matches.
      const known = this.#state.rules.get(ruleKey(change.rule));
      const staysExact = isExact && (known === undefined || known.isExact);
      return { ...change, rule: { ...rule, ...(isDeny && { isDeny }), ...(staysExact && { isExact }) } };
    });
  }

  /** Adds an admin rule for the client that adds the first ACL rule, which would otherwise lock that client out. */
  #keepAdmin(changes: readonly StoredChange[], names: readonly string[] | undefined): StoredChange[] {
    const { security } = this.#parts;
    if (names === undefined || !security.followsStoredRules || security.binds({ names })) return [];
    if (!changes.some(({ type }) => type === 'add-rule')) return [];
    const rule: AclRule = { who: names[0] ?? ANONYMOUS, may: 'admin', on: 'cluster', name: '', isPrefix: false };
    return [{ type: 'add-rule', rule }];
  }
}

/** Describes an access change for the node's event log, without secrets. */
function told(change: StoredChange): NodeEvent['details'] {
  const { type, secrets, credential, ...rest } = change as StoredChange & { secrets?: unknown; credential?: unknown };
  const setsPassword = (secrets ?? credential) !== undefined;
  return { change: type, subject: printable(JSON.stringify(rest)), ...(setsPassword && { setsPassword }) };
}

/** Whether a change adds a user or a rule. */
function protects(change: StoredChange): boolean {
  return (
    change.type === 'set-user' ||
    change.type === 'add-rule' ||
    (change.type === 'set-scram' && change.credential !== null)
  );
}
