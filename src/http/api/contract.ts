/**
 * The JSON API of the HTTP listener: docs/reference/http.md.
 *
 * A GET route takes its request as query parameters, and a POST route as a JSON body. Names are never part of a path, where "." and
 * ".." would be lost. Times are milliseconds since 1970, by the cluster's clock. A failure has a 4xx or 5xx status and an `ApiFailure`.
 * Lists show only what the caller has some right on.
 * @module http
 */
// This file imports nothing, so that browser code can import it.

/** Every route, with the right that it needs. */
export interface Routes {
  /** Describes the current session. Requires no login. */
  'GET /v1/session': Route<None, Session>;
  /** Sets the session cookie. 401 for a wrong password, 429 after too many. */
  'POST /v1/login': Route<{ user: string; password: string }, Session>;
  /** Ends the session of the cookie. */
  'POST /v1/logout': Route<None, None>;

  /** An overview of the cluster. Requires `Session.isMonitor`. */
  'GET /v1/overview': Route<None, Overview>;
  /** Lists partitions. Requires `Session.isMonitor`. `search` matches the topic; `node` keeps the partitions with a replica on that node. */
  'GET /v1/partitions': Route<PartitionListRequest, Page<PartitionReplicas>>;
  /** Transfers a partition's leadership. Requires admin on the topic. */
  'POST /v1/partition/leader': Route<{ topic: string; partition: number; node: number }, None>;
  /**
   * Injects a fault into a node. Requires admin on the cluster, and `Session.features.faults`. A node stays killed until 'restart', and
   * frozen until 'resume'.
   */
  'POST /v1/node/fault': Route<{ node: number; fault: Fault }, None>;

  /** Lists topics. Internal topics come last in every sort order. */
  'GET /v1/topics': Route<ListRequest<TopicSort> & { internal?: boolean }, Page<TopicRow>>;
  /** Describes a topic. Requires some right on the topic. */
  'GET /v1/topic': Route<{ topic: string }, TopicDetails>;
  /** Creates a topic. Requires admin on the topic. */
  'POST /v1/topic/create': Route<{ topic: string; partitions?: number; replicas?: number }, None>;
  /** Changes a topic's settings. Requires admin on the topic. */
  'POST /v1/topic/alter': Route<{ topic: string; settings: SettingChanges }, None>;
  /** Adds partitions; `partitions` is the new total. Requires admin on the topic. */
  'POST /v1/topic/partitions': Route<{ topic: string; partitions: number }, None>;
  /** Gets the default settings of new topics. Requires admin on the cluster. */
  'GET /v1/topic-defaults': Route<None, { settings: Settings }>;
  /** Changes the default settings of new topics. Requires admin on the cluster. */
  'POST /v1/topic-defaults': Route<{ settings: SettingChanges }, None>;
  /** Deletes a topic. Requires admin on the topic. */
  'POST /v1/topic/delete': Route<{ topic: string }, None>;
  /** Reads one page of records, to tail, browse or search a topic. Requires consume on the topic. */
  'GET /v1/topic/records': Route<RecordsRequest, RecordsPage>;
  /** Reads one record, not truncated. Requires consume on the topic. */
  'GET /v1/topic/record': Route<{ topic: string; partition: number; offset: number }, TopicRecord>;
  /**
   * Downloads records, one whole `TopicRecord` a line, up to the present end. Starts at 'earliest' by default. Requires consume on the
   * topic.
   */
  'GET /v1/topic/export': Route<RecordSelection & { limit?: number }, Download>;
  /** Appends a record. Requires produce on the topic. */
  'POST /v1/topic/publish': Route<PublishRecordRequest, { partition: number; offset: number }>;

  /** Lists consumer groups. `topic` keeps the groups that read that topic. */
  'GET /v1/groups': Route<ListRequest<GroupSort> & { topic?: string }, Page<GroupRow>>;
  /** Describes a consumer group. The node keeps no history: poll this route to draw lag over time. */
  'GET /v1/group': Route<{ group: string; protocol: string }, GroupDetails>;
  /**
   * Resets a group's offsets. Requires consume on the group and its topics. Fails with GROUP_IN_USE while a broker's group has members,
   * unless `dryRun` is set.
   */
  'POST /v1/group/reset': Route<ResetRequest, { resets: OffsetChange[] }>;

  /** Lists queues. */
  'GET /v1/queues': Route<QueueListRequest, Page<QueueRow>>;
  /** Describes a queue. Requires some right on the queue. */
  'GET /v1/queue': Route<{ queue: string }, QueueDetails>;
  /** Creates a queue. Requires admin on the queue. An existing queue is left as it is; settings that differ from its own are refused. */
  'POST /v1/queue/create': Route<{ queue: string } & NewQueueSettings, { isNew: boolean }>;
  /** Deletes a queue. Requires admin on the queue. */
  'POST /v1/queue/delete': Route<{ queue: string; ifUnused?: boolean; ifEmpty?: boolean }, { deleted: number }>;
  /** Drops a queue's ready and delayed messages. Requires consume on the queue. */
  'POST /v1/queue/purge': Route<{ queue: string }, { purged: number }>;
  /** Publishes a message to a queue. Requires produce on the queue. */
  'POST /v1/queue/publish': Route<PublishMessageRequest, None>;
  /** Reads one page of messages without consuming them, to browse or search a queue. Requires consume on the queue. */
  'GET /v1/queue/messages': Route<MessagesRequest, MessagesPage>;
  /**
   * Reads one message, not truncated. Requires consume on the queue. Answers 404 once the message has left the state in which it was
   * listed.
   */
  'GET /v1/queue/message': Route<{ queue: string; ref: string }, QueueMessage>;
  /**
   * Moves ready messages to other queues. Requires consume on the queue, and produce on each target. A message is removed once its copy
   * is stored.
   */
  'POST /v1/queue/redrive': Route<RedriveRequest, RedriveResult>;
  /** Like redrive, for one ready message, with edits. The original is removed once the edited copy is stored. */
  'POST /v1/queue/resend': Route<ResendRequest, { to: string }>;
  /** Lists the consumers of the queues that the caller may see. */
  'GET /v1/consumers': Route<ListRequest<ConsumerSort> & { queue?: string; connection?: string }, Page<ConsumerRow>>;

  /** Lists "/" and the virtual hosts that have an exchange or a queue that the caller may see. */
  'GET /v1/vhosts': Route<None, { vhosts: string[] }>;
  /** Lists exchanges. */
  'GET /v1/exchanges': Route<ListRequest<'name' | 'type' | 'bindings'> & { vhost?: string }, Page<ExchangeRow>>;
  /** Lists bindings. `search` matches the source, the destination and the routing key. The default exchange's implicit bindings are left out. */
  'GET /v1/bindings': Route<BindingListRequest, Page<BindingRow>>;
  /** Reports where a message would be routed, without publishing it. Requires some right on the exchange. */
  'POST /v1/exchange/route': Route<RouteRequest, RouteResult>;

  /** Lists connections. Requires admin on the cluster. `search` matches the user, the address and the name. */
  'GET /v1/connections': Route<ListRequest<ConnectionSort> & { listener?: string; node?: number }, Page<ConnectionRow>>;
  /** Closes a connection; most clients then reconnect. Requires admin on the cluster. */
  'POST /v1/connection/close': Route<{ id: string }, None>;
  /** Lists the open transactions of Kafka producers. */
  'GET /v1/transactions': Route<ListRequest<'id' | 'startedAt'>, Page<TransactionRow>>;

  /**
   * Describes users, rights and quotas. Requires admin on the cluster, as do the routes that change them. RabbitMQ's API
   * changes permissions and policies, and removes users. A change that would take admin on the cluster from its own caller is refused.
   */
  'GET /v1/access': Route<None, Access>;
  /** Adds or changes a user; omitted fields are unchanged. `rocketmq` also stores `password` in plain text, for signatures. */
  'POST /v1/user/set': Route<{ user: string; password?: string; rocketmq?: boolean; tags?: string[] }, None>;
  /** Adds an ACL rule. The first rule makes the cluster enforce ACLs. */
  'POST /v1/rule/add': Route<{ rule: Rule }, None>;
  /** Removes an ACL rule. */
  'POST /v1/rule/remove': Route<{ rule: Rule }, None>;
  /** Sets a quota's limits. Null removes a limit, and removing the last one deletes the quota. */
  'POST /v1/quota/set': Route<QuotaRow, None>;
}

export interface Route<Request, Response> {
  request: Request;
  response: Response;
}
export type RouteName = keyof Routes;
export type RequestOf<Name extends RouteName> = Routes[Name]['request'];
export type ResponseOf<Name extends RouteName> = Routes[Name]['response'];
export type None = Record<string, never>;
/** A response that is a file instead of JSON, for a link to point at. */
export type Download = unknown;

export interface ApiFailure {
  /** A code of `VarveError`, such as UNKNOWN_QUEUE, or NOT_FOUND. */
  code: string;
  /** What is wrong and what to do, for a person. */
  message: string;
}

export interface ListRequest<Sort extends string> {
  /** Lists only the items whose name contains this text, ignoring case. */
  search?: string;
  /** The field to sort by. Default: the first member of `Sort`. */
  sort?: Sort;
  descending?: boolean;
  /** The number of items to skip. Default 0. */
  offset?: number;
  /** The most items to return. Default 50, at most 1,000. */
  limit?: number;
}

/** Figures are sampled on demand, and one sample serves all callers for a second or more. Poll every 2 s. */
export interface Sampled {
  /** When the figures were sampled. */
  at: number;
  /** The nodes that did not answer. Data that only they have is missing. */
  unreachable: number[];
}

export interface Page<Item> extends Sampled {
  items: Item[];
  /** The number of matching items, on all pages. */
  total: number;
}

/** A rate per second since the previous sample; null in the first sample. */
export type Rate = number | null;

/** What the caller may do with a resource, so that a page offers only that. */
export interface Rights {
  produce: boolean;
  consume: boolean;
  admin: boolean;
}

export interface Session {
  /** Whether the caller is authenticated. If false, every other route answers 401 until a login. */
  isAuthenticated: boolean;
  /** The user's name, or the names in the client certificate; null if anonymous. */
  user: string | null;
  /** Whether the listener has users who can log in. */
  canLogIn: boolean;
  /** Whether the caller has admin on the cluster. */
  isAdmin: boolean;
  /** Whether the caller has admin or describe on the cluster, or the tag `monitoring`. */
  isMonitor: boolean;
  /** Whether ACLs apply to the caller, so that lists may leave something out. */
  isRestricted: boolean;
  /** The cluster's id, and this node's id and version; null unless the caller is authenticated. */
  cluster: { id: string; node: number; version: string } | null;
  /**
   * `queues`: whether the node runs the queue engine; if not, the lists of queues and exchanges are empty. `faults`:
   * whether faults can be injected, as in `varve dev`.
   */
  features: { queues: boolean; faults: boolean };
}

export type Fault = 'kill' | 'restart' | 'freeze' | 'resume';

export interface Overview extends Sampled {
  /** The worst severity of `advice`. */
  health: 'ok' | 'warning' | 'critical';
  /** Problems and what to do about them, the most severe first. */
  advice: Advice[];
  /** The id of the node that leads the controller; 0 if there is none. */
  controller: number;
  nodes: NodeRow[];
  /** `topics` and `partitions` leave out the internal ones. */
  counts: Record<
    | 'topics'
    | 'partitions'
    | 'internalPartitions'
    | 'offline'
    | 'underReplicated'
    | 'groups'
    | 'queues'
    | 'connections',
    number
  >;
  /** Records appended to topics, messages into and out of queues, and the bytes of all clients. */
  rates: Record<'records' | 'published' | 'delivered' | 'bytesIn' | 'bytesOut', Rate>;
  /** Up to five groups with a lag, the worst first. */
  laggingGroups: GroupRow[];
  /** Up to five queues with ready messages, the deepest first. Streams are left out. */
  deepestQueues: QueueRow[];
  /** The lists and counts that may be incomplete, because a partition that they come from has no leader. */
  unknown: ('groups' | 'queues')[];
  /** The number of unfinished replica moves, and the 50 most urgent. */
  moves: { total: number; items: MoveRow[] };
}

export interface MoveRow {
  topic: string;
  partition: number;
  /** The nodes whose replicas `to` replaces. */
  from: readonly number[];
  to: readonly number[];
  /** The partition's size when the move began; 0 if unknown. */
  bytes: number;
  reason: string;
  /** What the move waits for, or ''. */
  obstacle: string;
}

export interface Advice {
  severity: 'warning' | 'critical';
  problem: string;
  /** What to do. Commands are in double quotes. */
  action: string;
  /** The part of the cluster that the advice is about. */
  subject:
    | { type: 'node'; id: number }
    | { type: 'partitions' }
    | { type: 'queue'; name: string }
    | { type: 'group'; name: string; protocol: string }
    | null;
}

export interface NodeRow {
  /** How many partitions the node holds and leads, as in `GET /v1/partitions`. Unlike `status`, this omits controller and offset logs. */
  partitions: { held: number; led: number };
  id: number;
  rack: string;
  /** "host:port" by listener; the console is at 'http'. */
  listeners: Record<string, string>;
  /** The node's load; null if the node did not answer. */
  status: NodeLoad | null;
  /** The state of the node's process; null without `Session.features.faults`. */
  process: 'running' | 'starting' | 'killed' | 'frozen' | null;
}

export interface NodeLoad {
  version: string;
  uptimeMs: number;
  /** The reasons why the node is not ready; empty if it is ready. */
  notReadyBecause: string[];
  replicas: number;
  leaders: number;
  connections: number;
  /** The data directory's file system; null if unknown. */
  disk: { freeBytes: number; totalBytes: number } | null;
  memoryBytes: number;
  /**
   * The memory that stored state takes, with the largest holder first. `alarm` is '' unless this node has raised the memory alarm. Null
   * if the node runs an earlier release.
   */
  memoryAccount: {
    usedBytes: number;
    limitBytes: number;
    alarm: string;
    holders: readonly { name: string; bytes: number }[];
  } | null;
  /** CPU usage; 1 is one full core. */
  cpu: Rate;
  /** The share of the last 10 to 20 seconds in which the event loop was not idle, from 0 to 1. Null if the node runs an earlier release. */
  eventLoopUtilization: number | null;
  bytesInRate: Rate;
  bytesOutRate: Rate;
  /** Fsync latency since the previous sample, or else since the start; null if there was no fsync. `p99Ms` is an upper bound. */
  fsync: { meanMs: number; p99Ms: number } | null;
}

export interface PartitionListRequest extends ListRequest<'topic' | 'leader'> {
  topic?: string;
  node?: number;
  /** Only partitions without a leader or with a replica out of sync. */
  unhealthy?: boolean;
}

export interface PartitionReplicas {
  topic: string;
  partition: number;
  isInternal: boolean;
  /** The leader's node id; 0 if there is no leader. */
  leader: number;
  /** The leader epoch, which grows with each election. */
  epoch: number;
  /** The replicas, the preferred leader first. `lag` is in offsets behind the longest log; null if the node did not answer. */
  replicas: { node: number; isInSync: boolean; lag: number | null }[];
}

export type TopicSort = 'name' | 'partitions' | 'records' | 'sizeBytes' | 'rate';

export interface TopicRow {
  name: string;
  isInternal: boolean;
  partitions: number;
  replicas: number;
  /** The number of partitions without a leader. */
  offline: number;
  underReplicated: number;
  /** The number of records: an upper bound, because of compaction and transaction markers. Null unless every partition's leader answered. */
  records: number | null;
  /** The size of one replica; null if `records` is. */
  sizeBytes: number | null;
  /** Records appended per second. */
  rate: Rate;
}

/** Topic settings by name, in milliseconds and bytes. */
export type Settings = Record<string, string | number | boolean | null>;

/** The settings to change. Null restores Varve's default, or removes a default of the cluster. */
export type SettingChanges = Record<string, string | number | null>;

export interface TopicDetails extends TopicRow, Sampled {
  settings: Settings;
  /** Each partition's leader and offset range. The figures are null if the partition has no leader. */
  ranges: { partition: number; leader: number; start: number | null; end: number | null; sizeBytes: number | null }[];
  rights: Rights;
}

/** Bytes as JSON: text if they are valid UTF-8, and otherwise base64. */
export interface Payload {
  encoding: 'utf8' | 'base64';
  data: string;
}

export interface ShownPayload extends Payload {
  /** The length of the whole payload. */
  bytes: number;
  /** Whether the payload is cut short. Lists give only the first 4 KiB. */
  isTruncated: boolean;
}

export interface TopicRecord {
  partition: number;
  offset: number;
  timestamp: number;
  key: ShownPayload | null;
  value: ShownPayload | null;
  /** The record's headers. Lists show only the first 64. */
  headers: { name: string; value: ShownPayload | null }[];
}

export interface Search {
  /** Text to find. The case of ASCII letters is ignored. */
  search?: string;
  /** The part of a message to search. Default: all parts. A queue message's key is its id or its routing key, and a failed job's error counts as a header. */
  in?: 'key' | 'body' | 'headers';
}

/** Selects records of a topic. Give at most one of `from`, `offset` and `time`. Records of aborted and open transactions are left out. */
export interface RecordSelection extends Search {
  topic: string;
  /** The partition to read. Default: all partitions. */
  partition?: number;
  from?: 'earliest' | 'latest';
  /** The offset to start at in each partition, clamped to the log's range. */
  offset?: number;
  time?: number;
}

/**
 * One step of reading a topic. Without a position it returns the newest records; a search then begins at 'earliest'. To continue, repeat
 * the request with `cursor`, which overrides the position. A step takes a fraction of a second and the node keeps no state, so there is
 * nothing to cancel.
 */
export interface RecordsRequest extends RecordSelection {
  cursor?: string;
  /** The most records to return. Default 50, at most 500. */
  limit?: number;
  /** How long a tail waits for a new record at the end of the log. At most 30,000. */
  waitMs?: number;
}

export interface ScanProgress {
  /** The number of records or messages that this step examined. */
  scanned: number;
  /**
   * About how many records or messages come after the cursor; 0 at the end. Progress is the sum of `scanned`, over that sum plus
   * `remaining`.
   */
  remaining: number;
}

export interface RecordsPage extends ScanProgress {
  /** The records found, oldest first. A step of a search may find none although more remain. */
  records: TopicRecord[];
  cursor: string;
  /** Partitions that could not be read in this step. The cursor keeps their place. */
  failures: { partition: number; message: string }[];
}

export interface PublishRecordRequest {
  topic: string;
  /** The partition to append to. Default: chosen by the key, as `Producer` does. */
  partition?: number;
  key?: Payload | null;
  /** The record's value; null is a tombstone. */
  value: Payload | null;
  headers?: Record<string, string>;
}

export type GroupSort = 'name' | 'protocol' | 'lag' | 'members';

export interface GroupRow {
  name: string;
  /** The group's protocol: 'varve', 'kafka' or 'rocketmq'. */
  protocol: string;
  topics: string[];
  /** The number of members; null for the protocol 'varve', whose consumers do not join a group. */
  members: number | null;
  /** The group's total lag; null if any partition's lag is unknown. */
  lag: number | null;
}

export interface GroupDetails extends GroupRow, Sampled {
  memberList: MemberRow[];
  /**
   * The group's progress in each partition. `offset` is null without a commit; `end` and `lag` are null without a leader. `member` is the
   * id of the partition's owner, if that is known.
   */
  partitions: (PartitionName & {
    offset: number | null;
    end: number | null;
    lag: number | null;
    member: string | null;
  })[];
  rights: Rights;
}

export interface PartitionName {
  topic: string;
  partition: number;
}

export interface MemberRow {
  id: string;
  clientId: string;
  host: string;
  /** The partitions assigned to the member. Empty for RocketMQ, whose clients divide the partitions among themselves. */
  assignment: PartitionName[];
}

export interface ResetRequest {
  group: string;
  protocol: string;
  to: 'earliest' | 'latest' | number | { time: number };
  /** The topic whose offsets to reset. Default: all topics in which the group has committed. */
  topic?: string;
  partition?: number;
  /** Previews the reset without changing anything. */
  dryRun?: boolean;
}

export interface OffsetChange extends PartitionName {
  previous: number | null;
  offset: number;
}

export type QueueSort = 'name' | 'ready' | 'unacknowledged' | 'delayed' | 'consumers' | 'publishRate' | 'deliverRate';

/** The kind of a queue. 'subscription' is a subscription to a JMS topic; 'internal' is a broker's own queue, such as for delayed messages. */
export type QueueKind = 'queue' | 'subscription' | 'temporary' | 'internal';

export interface QueueListRequest extends ListRequest<QueueSort> {
  vhost?: string;
  /** Lists only the queues that dead letters are sent to. */
  deadLetters?: boolean;
  /** Include the kind 'internal'. */
  internal?: boolean;
}

export interface QueueRow {
  /** The queue's unique name, which routes and ACLs take: `label` in the virtual host "/", and otherwise "@VHOST/label". */
  name: string;
  /** The name that clients use. */
  label: string;
  vhost: string;
  kind: QueueKind;
  isExclusive: boolean;
  isDeadLetterTarget: boolean;
  /** For a stream: the topic that holds its messages. Its `counts` are those of the topic. */
  topic?: string;
  /** The queue's message counts; null while its shard has no leader. */
  counts: QueueCounts | null;
}

export interface QueueCounts {
  ready: number;
  readyBytes: number;
  unacknowledged: number;
  delayed: number;
  consumers: number;
  /** When the message at the head was stored. */
  oldestAt: number | null;
  publishRate: Rate;
  deliverRate: Rate;
  ackRate: Rate;
}

export interface QueueDetails extends QueueRow, Sampled {
  /** The fields of `QueueSettings` that are set. */
  settings: Record<string, unknown>;
  /** The arguments of the queue's AMQP declaration. */
  arguments: Record<string, unknown>;
  rights: Rights;
}

export interface NewQueueSettings {
  ttlMs?: number;
  maxLength?: number;
  maxBytes?: number;
  overflow?: 'drop-head' | 'reject' | 'reject-dead-letter';
  maxPriority?: number;
  maxDeliveries?: number;
  /**
   * The queue that receives dead letters, which must exist. Setting it requires consume on the new queue, and produce on the dead-letter
   * queue.
   */
  deadLetterQueue?: string;
}

export type HeaderValue = string | number | boolean;

export interface PublishMessageRequest {
  queue: string;
  body: Payload;
  headers?: Record<string, HeaderValue>;
  contentType?: string;
  id?: string;
  priority?: number;
  ttlMs?: number;
  delayMs?: number;
}

/** 'ready' is listed in the order of delivery, 'delayed' by due time, and 'held' (unacknowledged) longest first. */
export type MessageState = 'ready' | 'delayed' | 'held';

/** One step of reading a queue's messages. It is continued with a cursor, like `RecordsRequest`. */
export interface MessagesRequest extends Search {
  queue: string;
  /** The state of the messages to list. Default 'ready'. */
  state?: MessageState;
  cursor?: string;
  /** The most messages to return. Default 50, at most 500. */
  limit?: number;
}

export interface MessagesPage extends ScanProgress {
  messages: QueueMessage[];
  /** The cursor for the next step; null at the end. */
  cursor: string | null;
  at: number;
}

export interface QueueMessage {
  /** Identifies the message in other requests, for as long as it stays in this state. */
  ref: string;
  state: MessageState;
  storedAt: number;
  redeliveries: number;
  /** The publisher's protocol: 'amqp', 'jms' or 'rocketmq'; null for this API and `Admin`. */
  protocol: string | null;
  body: ShownPayload;
  /** The message's headers. Lists show only the first 64, and truncate long texts. */
  headers: Record<string, HeaderValue>;
  /** The message's properties, any of: id, contentType, correlationId, replyTo, group, priority, ttlMs, exchange, routingKey. */
  properties: Record<string, string | number>;
  /** When the message is due; null unless it is delayed. */
  dueAt: number | null;
  /**
   * Since when and by whom the message is held unacknowledged; otherwise null. `consumer` is null after a single fetch, such as
   * `basic.get`, or if the consumer has been cancelled.
   */
  held: { since: number; consumer: ConsumerRow | null } | null;
  /** The queue that dead-lettered the message, and why: 'rejected', 'expired', 'overflow' or 'delivery-limit'. `detail` is a failed job's error. */
  deadLetter: { queue: string; reason: string | null; detail: string | null } | null;
}

/**
 * Moves ready messages to other queues. To move all of them, leave out `refs` and repeat with `cursor` until that is null. Messages that
 * arrive after the first request are not moved.
 */
export interface RedriveRequest {
  queue: string;
  /** The messages to redrive, at most 500. */
  refs?: string[];
  cursor?: string;
  /** The target queue. Default: the queue that each message came from. */
  to?: string;
}

export interface RedriveResult {
  moved: number;
  /**
   * Messages that were not moved, and why: for example, the origin was deleted or is full, or a consumer has taken the message.
   */
  skipped: { ref: string; reason: string }[];
  cursor: string | null;
}

export interface ResendRequest {
  queue: string;
  ref: string;
  to?: string;
  /** The new body. Default: the body is unchanged. */
  body?: Payload;
  /** Headers to set; null removes one. The others stay. */
  headers?: Record<string, HeaderValue | null>;
}

export type ConsumerSort = 'queue' | 'unacknowledged' | 'heldSince';

export interface ConsumerRow {
  id: string;
  queue: string;
  node: number;
  /** The consumer tag, if the protocol has one. */
  tag: string;
  /** The consumer's connection; null for a consumer inside the node. A worker's address is empty until it has reached a new leader. */
  connection: Pick<ConnectionRow, 'id' | 'listener' | 'address' | 'user' | 'name'> | null;
  /** The consumer's prefetch limit; 0 means no limit. */
  prefetch: number;
  /** The number of unacknowledged messages; null while the queue's shard has no leader. */
  unacknowledged: number | null;
  /** When the consumer received its oldest unacknowledged message. A time long ago suggests a stuck consumer. */
  heldSince: number | null;
}

export interface ExchangeRow {
  vhost: string;
  /** The exchange's name; empty for the default exchange. */
  name: string;
  type: string;
  durable: boolean;
  autoDelete: boolean;
  internal: boolean;
  /** The exchange's arguments, such as 'alternate-exchange'. */
  arguments: Record<string, unknown>;
  /** The number of bindings from this exchange. */
  bindings: number;
}

export interface BindingListRequest extends ListRequest<'source' | 'destination' | 'routingKey'> {
  vhost?: string;
  source?: string;
  /** Lists only the bindings to this queue, given by its unique name. */
  queue?: string;
}

export interface BindingRow {
  vhost: string;
  source: string;
  /** The name of an exchange, or the label of a queue. */
  destination: string;
  /** The queue's unique name; null if the destination is an exchange. */
  queue: string | null;
  routingKey: string;
  arguments: Record<string, unknown>;
}

export interface RouteRequest {
  /** The virtual host of the exchange. Default "/". */
  vhost?: string;
  exchange: string;
  routingKey: string;
  headers?: Record<string, HeaderValue>;
}

export interface RouteResult {
  /** The queues reached, ignoring any exchange's delay. */
  queues: { name: string; label: string }[];
  /** How many further queues are reached that the caller may not see. */
  hidden: number;
}

export type ConnectionSort = 'address' | 'user' | 'name' | 'listener' | 'connectedAt' | 'bytesInRate' | 'bytesOutRate';

export interface ConnectionRow {
  id: string;
  node: number;
  /** The listener that accepted the connection: 'varve', 'kafka', 'amqp', 'openwire', 'stomp', 'mqtt' or 'rocketmq'. */
  listener: string;
  /** The client's address, as "host:port". */
  address: string;
  /** The user's name, or the names in the client certificate; null if anonymous. */
  user: string | null;
  /** What the client calls itself: a client id or connection name. May be empty. */
  name: string;
  /** The virtual host of an AMQP connection. */
  vhost: string | null;
  connectedAt: number;
  bytesIn: number;
  bytesOut: number;
  bytesInRate: Rate;
  bytesOutRate: Rate;
}

export interface TransactionRow {
  id: string;
  protocol: string;
  state: string;
  startedAt: number;
  timeoutMs: number;
  partitions: PartitionName[];
}

/** Users, rights, policies and quotas: docs/reference/access.md. Entries with the source 'node' come from its files, and cannot be changed here. */
export interface Access {
  /** Whether ACLs apply to all clients. They always apply to stored users. */
  isEnforced: boolean;
  users: UserRow[];
  rules: (Rule & { source: 'cluster' | 'node' })[];
  permissions: PermissionRow[];
  policies: PolicyRow[];
  quotas: QuotaRow[];
  vhosts: string[];
}

export interface UserRow {
  name: string;
  tags: readonly string[];
  hasPassword: boolean;
  /** Whether the user can sign RocketMQ requests. */
  rocketmq: boolean;
  source: 'cluster' | 'node';
}

/** The fields of `AclRule`. */
export interface Rule {
  who: string;
  may: string;
  on: string;
  name: string;
  isPrefix: boolean;
  isDeny?: boolean;
  host?: string;
  isExact?: boolean;
}

/** The fields of `Permission`. */
export type PermissionRow = Record<'user' | 'vhost' | 'configure' | 'write' | 'read', string>;

/** The fields of `Policy`. */
export interface PolicyRow extends Record<'vhost' | 'name' | 'pattern' | 'applyTo', string> {
  priority: number;
  definition: Record<string, string | number>;
}

/** A quota: docs/reference/quotas.md. A null user or client id is the default. */
export interface QuotaRow {
  user?: string | null;
  clientId?: string | null;
  produceBytesPerSecond?: number | null;
  consumeBytesPerSecond?: number | null;
  maxConnections?: number | null;
}
