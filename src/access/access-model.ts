/** Users, ACL rules, virtual hosts, permissions and policies, as the cluster stores them: docs/reference/access.md. All of it is plain data. */

/**
 * What a rule allows. 'produce', 'consume' and 'admin' are the operations of the ACL file, and 'all' is every right. The others are
 * finer rights that only Kafka's protocol distinguishes. Allowing one of them has no effect on other listeners, except that
 * 'describe' on the cluster allows monitoring.
 */
export type AclRight =
  | 'produce'
  | 'consume'
  | 'admin'
  | 'all'
  | 'describe'
  | 'create'
  | 'delete'
  | 'alter'
  | 'describeConfigs'
  | 'alterConfigs'
  | 'idempotentWrite'
  | 'clusterAction';

/** The rights that only Kafka's protocol distinguishes. */
export const KAFKA_RIGHTS: readonly AclRight[] = [
  'describe',
  'create',
  'delete',
  'alter',
  'describeConfigs',
  'alterConfigs',
  'idempotentWrite',
  'clusterAction',
];

/** One right of one principal, allowed or denied. */
export interface AclRule {
  /**
   * `User:alice`, `Group:ops`, a certificate name such as `CN:orders` or `User:CN=orders,O=Example`, `User:ANONYMOUS` for clients
   * without a name, or `*` for everybody.
   */
  readonly who: string;
  /** The right that the rule grants. */
  readonly may: AclRight;
  /** The type of resource. 'all' is every resource, and the cluster. */
  readonly on: 'topic' | 'group' | 'transactionalId' | 'queue' | 'exchange' | 'cluster' | 'all';
  /** The resource's name; empty for 'cluster' and 'all'. A queue or exchange outside the virtual host `/` is `@VHOST/NAME`. */
  readonly name: string;
  /** Whether the rule covers every name that begins with `name`, which may be empty. */
  readonly isPrefix: boolean;
  /** Whether the rule denies the right, overriding any rule that allows it. Default false. */
  readonly isDeny?: boolean;
  /** The rule covers only clients at this IP address or in this CIDR block. Default: all. */
  readonly host?: string;
  /**
   * If true, `produce` or `consume` does not include `describeConfigs`, like Kafka's Write and Read. Rules that differ only in this
   * field count as the same rule. Default false.
   */
  readonly isExact?: boolean;
}

/** A client's identity, as ACL rules match it. */
export interface AclClient {
  /** The client's principal names, as in `AccessRequest`. */
  readonly names: readonly string[];
  /** The distinguished name of the client's certificate. */
  readonly subject?: string | undefined;
  /** The client's IP address. */
  readonly host?: string | undefined;
  /** Whether the client logged in with a token, whose claims are its `names`. */
  readonly hasToken?: boolean;
}

/** A password as RabbitMQ stores it. It works for logins that send the password itself, but not for SCRAM. */
export interface PasswordHash {
  /** The hash function. */
  readonly algorithm: 'sha256' | 'sha512';
  /** In base64: four bytes of salt, and the hash of the salt followed by the password. */
  readonly hash: string;
}

/**
 * A stored user's rights on the queues and exchanges of one virtual host, as in RabbitMQ. Each is a regular expression in RE2's
 * syntax that is searched for in the name. An empty one allows nothing.
 */
export interface Permission {
  /** The name of a stored user. */
  readonly user: string;
  /** The virtual host, which the user may then open. */
  readonly vhost: string;
  /** A pattern for the names on which the user has `admin`. */
  readonly configure: string;
  /** A pattern for the names on which the user has `produce`. */
  readonly write: string;
  /** A pattern for the names on which the user has `consume`. */
  readonly read: string;
}

/** A namespace for queues and exchanges. */
export interface VirtualHostSettings {
  /** The virtual host's name, of 1 to 255 bytes. */
  readonly name: string;
  /** A description of the virtual host, which is informational only. */
  readonly description?: string;
  /** The virtual host's tags, which are informational only. */
  readonly tags?: readonly string[];
  /** The type of durable queues that are declared without `x-queue-type`. Default 'classic'. */
  readonly defaultQueueType?: 'classic' | 'quorum';
}

/** Settings for the AMQP queues or exchanges whose names match. Only the matching policy with the highest priority applies. */
export interface Policy {
  /** The virtual host that the policy applies to. */
  readonly vhost: string;
  /** The policy's name, unique in the virtual host. */
  readonly name: string;
  /** A regular expression in RE2's syntax that is searched for in the name. */
  readonly pattern: string;
  /** The kinds of queue or exchange that the policy applies to. */
  readonly applyTo: 'all' | 'queues' | 'classic_queues' | 'quorum_queues' | 'streams' | 'exchanges';
  /** The policy's priority, an integer. Among equal priorities, the first name wins. */
  readonly priority: number;
  /** Settings under RabbitMQ's keys, such as `message-ttl` and `dead-letter-exchange`. */
  readonly definition: Readonly<Record<string, string | number>>;
}

/** The access changes that contain no secret. Each is idempotent, and removing what does not exist succeeds. */
export type PlainAccessChange =
  /** Removes a user and the user's permissions. Rules that name the user stay. */
  | { readonly type: 'remove-user'; readonly name: string }
  /** Adds or removes an ACL rule. The first rule makes the cluster enforce ACLs. */
  | { readonly type: 'add-rule' | 'remove-rule'; readonly rule: AclRule }
  /** Stops enforcing ACLs, once no rule is left. */
  | { readonly type: 'stop-enforcing' }
  | { readonly type: 'set-permission'; readonly permission: Permission }
  | { readonly type: 'remove-permission'; readonly user: string; readonly vhost: string }
  | { readonly type: 'set-vhost'; readonly vhost: VirtualHostSettings }
  /** Removes a virtual host with its permissions and policies. Its queues and exchanges stay. */
  | { readonly type: 'remove-vhost'; readonly name: string }
  | { readonly type: 'set-policy'; readonly policy: Policy }
  | { readonly type: 'remove-policy'; readonly vhost: string; readonly name: string };

export interface Secrets {
  /** SCRAM credentials in the format of RFC 5803, the newest first. */
  readonly scram: readonly string[];
  readonly passwordHash?: PasswordHash;
  readonly signingSecret?: string;
}

export interface StoredUser {
  readonly name: string;
  /** The user's id. A user who is removed and added again gets a new one. */
  readonly id: number;
  readonly tags: readonly string[];
  readonly secrets: Secrets;
}

/** A change as it is in the controller's log. */
export type StoredChange =
  | PlainAccessChange
  | { readonly type: 'set-user'; readonly name: string; readonly tags?: readonly string[]; readonly secrets?: Secrets }
  /** Sets one SCRAM credential; null removes it. Removing the user's last secret removes the user. */
  | {
      readonly type: 'set-scram';
      readonly name: string;
      readonly mechanism: string;
      readonly credential: string | null;
    };
