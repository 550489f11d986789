/**
 * What a cluster for development or tests is to contain. `Declarations` is what people write; `checkDeclarations` turns it into a
 * `Plan` without a cluster, and `applyDeclarations` carries that out.
 */
import type { AccessChange } from '../access/access-changes.js';
import type { TopicOptions } from '../cluster/node-options.js';
import type { QueueSettings } from '../queue/main.js';

/** The value of an argument of a queue, exchange or binding: any JSON value. */
export type ArgumentValue = string | number | boolean | null | readonly ArgumentValue[] | DeclaredArguments;

/** AMQP arguments, such as `{ 'x-message-ttl': 60000 }`. */
export interface DeclaredArguments {
  readonly [name: string]: ArgumentValue;
}

/** A queue, as AMQP's `queue.declare` describes it. */
export interface DeclaredQueue {
  readonly name: string;
  /** Default `/`. */
  readonly vhost?: string;
  /** Default true. */
  readonly durable?: boolean;
  /** Default false. */
  readonly autoDelete?: boolean;
  /** RabbitMQ's `x-` arguments. */
  readonly arguments?: DeclaredArguments;
}

/** An exchange, as AMQP's `exchange.declare` describes it. */
export interface DeclaredExchange {
  readonly name: string;
  /** Default `/`. */
  readonly vhost?: string;
  /** The exchange's type. Default `direct`. */
  readonly type?: 'direct' | 'fanout' | 'topic' | 'headers' | 'x-delayed-message';
  /** Default true. */
  readonly durable?: boolean;
  /** Default false. */
  readonly autoDelete?: boolean;
  /** If true, clients cannot publish to the exchange. Default false. */
  readonly internal?: boolean;
  /** The exchange's arguments: `alternate-exchange` and `x-delayed-type`. */
  readonly arguments?: DeclaredArguments;
}

/** A route from an exchange to a queue or to another exchange. */
export interface DeclaredBinding {
  /** The source exchange. */
  readonly exchange: string;
  /** The destination queue, unless `toExchange` is given. */
  readonly queue?: string;
  /** The destination exchange, unless `queue` is given. */
  readonly toExchange?: string;
  /** Default `/`. */
  readonly vhost?: string;
  /** The binding's routing key or pattern. Default: empty. */
  readonly routingKey?: string;
  /** The headers that a headers exchange matches. */
  readonly arguments?: DeclaredArguments;
}

/** What exists in a cluster before its first client connects. */
export interface Declarations {
  /**
   * Topics to create, for Kafka, RocketMQ and Varve's own clients. Each is a name, `name:partitions=3,retentionMs=1h`, or an object with
   * the same settings.
   */
  readonly topics?: readonly (string | TopicOptions)[];
  /** Queues to declare, for AMQP, OpenWire and STOMP clients. */
  readonly queues?: readonly (string | DeclaredQueue)[];
  /** Exchanges to declare, for AMQP clients. */
  readonly exchanges?: readonly (string | DeclaredExchange)[];
  /** Bindings to declare, for AMQP clients. */
  readonly bindings?: readonly DeclaredBinding[];
  /** AMQP virtual hosts besides `/`. */
  readonly vhosts?: readonly string[];
  /** Passwords by user name. If there are any, all clients must log in. They override the same users' passwords in `definitions`. */
  readonly users?: Readonly<Record<string, string>>;
  /** RabbitMQ's `definitions.json` to import as well: its path, or its parsed contents. */
  readonly definitions?: string | URL | object;
}

interface Located {
  /** Where the item was declared, for error messages: `varve.yaml:12: queues[1]`. */
  readonly where: string;
}

/** The fields of an entry that only Varve's own exports have (definition-extensions.ts). */
export interface Extensions {
  /** An AMQP field table in base64, which replaces `arguments`. */
  readonly encodedArguments?: string;
  /** Settings of a queue that was not declared over AMQP: those that its arguments cannot express. */
  readonly settings?: QueueSettings;
}

/** A durable subscription of a JMS client. */
export interface PlannedSubscription extends Located {
  /** The subscription's name, as `CLIENT-ID/NAME`. */
  readonly name: string;
  readonly topics: readonly string[];
  readonly selector: string;
  /** The id of a client whose own messages the subscription does not receive, or ''. */
  readonly except: string;
}

export type PlannedTopic = Located & { readonly options: TopicOptions };
export type PlannedQueue = Located & Extensions & Required<DeclaredQueue>;
export type PlannedExchange = Located & Extensions & Required<DeclaredExchange>;

export interface PlannedBinding extends Located, Extensions {
  readonly vhost: string;
  readonly source: string;
  readonly kind: 'queue' | 'exchange';
  readonly destination: string;
  readonly routingKey: string;
  readonly arguments: DeclaredArguments;
}

export interface PlannedUser extends Located {
  readonly name: string;
  readonly password: string;
}

/** Checked declarations with their defaults. It is plain JSON, so it can be sent to another thread or process. */
export interface Plan {
  readonly topics: PlannedTopic[];
  readonly vhosts: string[];
  readonly exchanges: PlannedExchange[];
  readonly queues: PlannedQueue[];
  readonly bindings: PlannedBinding[];
  readonly subscriptions: PlannedSubscription[];
  /** The users to put in the listeners' options. They have every right. */
  readonly users: PlannedUser[];
  /** The parts of RabbitMQ's definitions that the cluster stores: virtual hosts, users, permissions and policies. */
  readonly access: (Located & { readonly change: AccessChange })[];
  /** The entries of RabbitMQ's definitions that are not imported, with location and reason, to show to the user. */
  readonly skipped: string[];
  /** The settings that are accepted, but do not work as in RabbitMQ, in the same form. */
  readonly warnings: string[];
}

export function emptyPlan(): Plan {
  return {
    topics: [],
    vhosts: [],
    exchanges: [],
    queues: [],
    bindings: [],
    subscriptions: [],
    users: [],
    access: [],
    skipped: [],
    warnings: [],
  };
}
