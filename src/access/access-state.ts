/** The part of the controller's state that holds users, ACLs and policies. A list of changes is applied whole or not at all. */
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import type {
  AclRule,
  Permission,
  Policy,
  Secrets,
  StoredChange,
  StoredUser,
  VirtualHostSettings,
} from './access-model.js';

/** The limit on entries of all kinds. Every node keeps them in memory. */
const MAX_ENTRIES = 100_000;

export interface AccessSnapshot {
  readonly lastUserId: number;
  readonly isEnforced: boolean;
  readonly users: readonly StoredUser[];
  readonly rules: readonly AclRule[];
  readonly permissions: readonly Permission[];
  readonly vhosts: readonly VirtualHostSettings[];
  readonly policies: readonly Policy[];
}

export class AccessState {
  /** Whether ACLs are enforced. The first stored rule sets this, and removing the last one does not clear it. */
  isEnforced: boolean;
  readonly users: Map<string, StoredUser>;
  /** The stored ACL rules, keyed by `ruleKey`. */
  readonly rules: Map<string, AclRule>;
  /** The stored permissions, keyed by `keyIn`, as are policies. */
  readonly permissions: Map<string, Permission>;
  readonly vhosts: Map<string, VirtualHostSettings>;
  readonly policies: Map<string, Policy>;
  /** A change counter with which caches detect that they are stale. It is not replicated. */
  revision = 0;
  #lastUserId: number;

  constructor(snapshot?: AccessSnapshot) {
    this.#lastUserId = snapshot?.lastUserId ?? 0;
    this.isEnforced = snapshot?.isEnforced ?? false;
    this.users = new Map(snapshot?.users.map((user) => [user.name, user]));
    this.rules = new Map(snapshot?.rules.map((rule) => [ruleKey(rule), rule]));
    this.permissions = new Map(snapshot?.permissions.map((each) => [keyIn(each.vhost, each.user), each]));
    this.vhosts = new Map(snapshot?.vhosts.map((vhost) => [vhost.name, vhost]));
    this.policies = new Map(snapshot?.policies.map((policy) => [keyIn(policy.vhost, policy.name), policy]));
  }

  snapshot(): AccessSnapshot {
    return {
      lastUserId: this.#lastUserId,
      isEnforced: this.isEnforced,
      users: [...this.users.values()],
      rules: [...this.rules.values()],
      permissions: [...this.permissions.values()],
      vhosts: [...this.vhosts.values()],
      policies: [...this.policies.values()],
    };
  }

  apply(changes: readonly StoredChange[]): VarveError | null {
    const obstacle = this.#obstacleTo(changes);
    if (obstacle !== undefined) return new VarveError('INVALID_ARGUMENT', obstacle);
    for (const change of changes) this.#change(change);
    this.revision++;
    return null;
  }

  #obstacleTo(changes: readonly StoredChange[]): string | undefined {
    const exists = new Map<string, boolean>();
    for (const change of changes) {
      if (change.type === 'set-user' || change.type === 'remove-user')
        exists.set(change.name, change.type === 'set-user');
      // Removing a credential may remove the user.
      if (change.type === 'set-scram') exists.set(change.name, change.credential !== null);
      if (change.type === 'stop-enforcing' && (this.rules.size > 0 || changes.length > 1))
        return 'ACLs are enforced while the cluster has rules: remove those first, in a call of its own';
      if (change.type !== 'set-permission') continue;
      const { user } = change.permission;
      if (!(exists.get(user) ?? this.users.has(user)))
        return `user ${shown(user)} is not stored in the cluster: add the user before the permission`;
    }
    const added = changes.filter(({ type }) => type.startsWith('set-') || type === 'add-rule').length;
    const stored = this.users.size + this.rules.size + this.permissions.size + this.vhosts.size + this.policies.size;
    if (added === 0 || stored + added <= MAX_ENTRIES) return undefined;
    return `a cluster stores at most ${MAX_ENTRIES} users, rules, permissions, virtual hosts and policies: remove some`;
  }

  #change(change: StoredChange): unknown {
    switch (change.type) {
      case 'set-user':
        return this.#setUser(change.name, change.secrets, change.tags);
      case 'set-scram':
        return this.#setScram(change);
      case 'remove-user':
        return this.#removeUser(change.name);
      case 'add-rule':
        this.isEnforced = true;
        return this.rules.set(ruleKey(change.rule), change.rule);
      case 'remove-rule':
        return this.rules.delete(ruleKey(change.rule));
      case 'stop-enforcing':
        this.isEnforced = false;
        return undefined;
      case 'set-permission':
        return this.permissions.set(keyIn(change.permission.vhost, change.permission.user), change.permission);
      case 'remove-permission':
        return this.permissions.delete(keyIn(change.vhost, change.user));
      case 'set-vhost':
        return this.vhosts.set(change.vhost.name, change.vhost);
      case 'remove-vhost':
        removeWhere(this.permissions, ({ vhost }) => vhost === change.name);
        removeWhere(this.policies, ({ vhost }) => vhost === change.name);
        return this.vhosts.delete(change.name);
      case 'set-policy':
        return this.policies.set(keyIn(change.policy.vhost, change.policy.name), change.policy);
      case 'remove-policy':
        return this.policies.delete(keyIn(change.vhost, change.name));
    }
  }

  #setUser(name: string, secrets: Secrets | undefined, tags?: readonly string[]): void {
    const known = this.users.get(name) ?? { name, id: ++this.#lastUserId, tags: [], secrets: { scram: [] } };
    this.users.set(name, { ...known, ...(secrets && { secrets }), ...(tags && { tags }) });
  }

  /**
   * Sets or removes one SCRAM credential. As in Kafka, the other mechanism's credential stays. Setting one drops the user's non-SCRAM
   * secrets, which Kafka's tools cannot see.
   */
  #setScram({ name, mechanism, credential }: StoredChange & { type: 'set-scram' }): void {
    const secrets = this.users.get(name)?.secrets;
    const scram = secrets?.scram.filter((each) => !each.startsWith(`${mechanism}$`)) ?? [];
    if (credential !== null) this.#setUser(name, { scram: [credential, ...scram] });
    else if (secrets === undefined || scram.length === secrets.scram.length) return;
    else if (scram.length === 0) this.#removeUser(name);
    else this.#setUser(name, { ...secrets, scram });
  }

  #removeUser(name: string): void {
    if (this.users.delete(name)) removeWhere(this.permissions, ({ user }) => user === name);
  }
}

export function ruleKey({ who, may, on, name, isPrefix, isDeny = false, host }: AclRule): string {
  // Nodes of all releases must compute the same digest for the same ACL file.
  return JSON.stringify([who, may, on, name, isPrefix, ...(isDeny || host !== undefined ? [isDeny, host] : [])]);
}

export function keyIn(vhost: string, name: string): string {
  return JSON.stringify([vhost, name]);
}

function removeWhere<T>(map: Map<string, T>, isRemoved: (value: T) => boolean): void {
  for (const [key, value] of map) if (isRemoved(value)) map.delete(key);
}
