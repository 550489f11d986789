/** All that Varve may do differently from Kafka, by the sections of its page. ../README.md describes the entries. */

const SECTIONS = {
  'Topic configs': [
    {
      difference: 'Defaults',
      notice:
        "The same for a topic that a Kafka client creates. A native topic keeps Varve's defaults, such as unlimited retention, and reports them as its own configs",
    },
    { difference: '`cleanup.policy`', notice: 'Mapped to `cleanup`. An empty list keeps everything' },
    {
      difference:
        '`retention.ms`, `retention.bytes`, `delete.retention.ms`, `min.cleanable.dirty.ratio`, `min.compaction.lag.ms`, `segment.bytes`, `segment.ms`, `segment.jitter.ms`, `index.interval.bytes`',
      notice: 'Mapped to the same names in camel case',
    },
    {
      difference: '`max.compaction.lag.ms`',
      notice: "Mapped likewise. It counts from the append, not from the record's timestamp",
    },
    {
      difference: '`max.message.bytes`',
      notice: 'Mapped to `maxBatchBytes`. A value above 20 MiB acts as that limit, which is logged',
    },
    {
      difference: '`message.timestamp.type`, `message.timestamp.before.max.ms`, `message.timestamp.after.max.ms`',
      notice: "Applied to Kafka's producers, not to native ones",
    },
    {
      difference: '`min.insync.replicas`',
      notice: 'Mapped to `minInSyncReplicas`. It can only add to the majority that every commit needs',
    },
    {
      difference: '`unclean.leader.election.enable`',
      notice:
        'Mapped to [`uncleanRecovery`](../guides/troubleshooting.md#unclean-recovery). A minority never elects a leader',
    },
    {
      difference: '`flush.messages`, `flush.ms`',
      notice:
        'Topics fsync before they acknowledge. Only the setting `flush` relaxes that; `flush.messages=1` or `flush.ms=0` restores it',
    },
    {
      difference: '`varve.flush`',
      notice: "The topic's `flush`. It is read-only, and reported only to a request that names it",
    },
    { difference: '`compression.type`', notice: 'Mapped to `compression`, where `uncompressed` is `none`' },
    { difference: '`compression.*.level`', notice: 'Ignored. Each codec has its default level' },
    {
      difference: '`max.decompressed.message.bytes`',
      notice: "Ignored. [Varve's limits](../internals/format.md#record-batches) apply",
    },
    {
      difference:
        '`segment.index.bytes`, `preallocate`, `file.delete.delay.ms`, `errors.deadletterqueue.group.enable`, `remote.copy.lag.*`, `remote.log.delete.on.disable`',
      notice: 'Ignored',
    },
    {
      difference: '`remote.storage.enable`, `local.retention.*`',
      notice:
        'Mapped to `localRetentionMs` and `localRetentionBytes`; the nodes need `--object-store`. It cannot be turned off again, but `remote.log.copy.disable` stops uploads',
    },
  ],
  'Producing and fetching': [
    {
      difference: '`ListOffsets` by time',
      notice: 'Finds only records. Kafka can answer with the offset and time of a transaction marker',
      avoid(steps) {
        const marker = steps.findIndex(({ op }) => op === 'end transaction');
        return steps.map((step, at) =>
          marker >= 0 && at > marker && /max|time/.test(step.what) ? { ...step, what: 'latest' } : step,
        );
      },
    },
    {
      difference: '`ListOffsets` for the highest timestamp',
      notice:
        'With `read_committed`, finds it before the last stable offset. Kafka finds nothing if a later record has it, and can answer with a record that was deleted',
      avoid: (steps) => steps.map((step) => (step.what === 'max' ? { ...step, isolation: 'read_uncommitted' } : step)),
      mask(line, { step, earlier, earlierLines, expected }) {
        const starts = earlier.flatMap(({ op }, at) => (op === 'delete records' ? Number(earlierLines[at]) : []));
        const offset = Number.parseInt(expected, 10);
        return step.what === 'max' && offset >= 0 && starts.some((start) => offset < start) ? expected : line;
      },
    },
    {
      difference: 'Malformed batches',
      notice:
        'Bytes after the batch and repeated offsets are refused with `INVALID_RECORD`. Where Kafka answers `UNKNOWN_SERVER_ERROR`, the error names the cause',
    },
    {
      difference: 'Duplicate batches',
      notice:
        'Answered with the original offset, but not the original timestamp: none, or with `LogAppendTime` the time of the retry',
    },
    {
      difference: 'Timestamps in the future',
      notice: "Only the batch's maximum timestamp is checked, unless `message.timestamp.before.max.ms` is set",
    },
    {
      difference: 'Reading from a follower (KIP-392)',
      notice:
        'A consumer with `client.rack` reads from an in-sync follower with that `--rack`. No selector needs to be set',
    },
    { difference: 'Size of a fetch response', notice: 'At most `fetchMaxBytes`, 16 MiB by default' },
    {
      difference: '`replicaId`',
      notice: "Replicas do not use Kafka's protocol, so every fetch is served as a consumer's",
    },
    { difference: '`maxWaitMs`', notice: 'At most 1 s for a request that names more than about 1,600 partitions' },
    {
      difference: 'Topics with [sparse offsets](broker-api.md#dense-offsets)',
      notice: "Raft's batches leave gaps between offsets, as compaction does. They add no lag",
    },
    {
      difference: 'Transaction markers in compacted topics',
      notice:
        '[Removed](../internals/store.md#transaction-markers) as in Kafka, except while a transaction that spans them still has records',
    },
    {
      difference: 'Idempotent producers',
      notice: 'A partition remembers up to 50,000, within [a limit for the node](../internals/store.md#producer-state)',
    },
    { difference: 'Fetch sessions', notice: 'A session ends with its connection, which has at most one' },
    { difference: 'Old versions', notice: 'Some that Kafka 4 has dropped are still served' },
    {
      difference: 'A node without a majority',
      notice:
        'Lists every broker, and closes the connection after metadata that lacks a leader, so that the client asks another node',
    },
  ],
  'Broker and group configs': [
    { difference: 'Broker configs', notice: 'A few are reported, read-only' },
    {
      difference: 'Defaults of mapped topic configs, such as `log.retention.ms`',
      notice:
        "Set with `--entity-type brokers --entity-default`. They apply [only to new topics](configuration.md#defaults-for-new-topics). Deleting a topic's config gives it the default",
    },
    {
      difference: 'Thread counts, `log.cleaner.backoff.ms`, `sasl.kerberos.min.time.before.relogin`',
      notice: 'Ignored, but can be altered',
    },
    { difference: 'Stored broker and group configs', notice: 'At most 100 in a cluster' },
    {
      difference: 'Group configs',
      notice: 'Only the session timeouts, heartbeat intervals and the `share.*` configs of records exist',
    },
    { difference: 'Broker loggers, client metrics, config documentation', notice: 'Reported as empty' },
    { difference: 'Config synonyms', notice: 'A topic config always lists the default of the matching broker config' },
    { difference: 'Unknown config operations', notice: '`INVALID_REQUEST` instead of `UNKNOWN_SERVER_ERROR`' },
  ],
  'Topics and replicas': [
    {
      difference: 'Replication',
      notice:
        'Raft: a partition is available while a majority of its replicas is up, so two replicas tolerate no failure. Creating one needs that majority too',
    },
    {
      difference: 'Planned leader changes',
      notice: 'Metadata and coordinator requests wait up to 500 ms for the new leader',
    },
    { difference: 'Default replication factor', notice: '3, or the number of nodes if that is less' },
    { difference: 'Partitions', notice: 'At most 10,000 per topic, and 10,000 new ones per request' },
    { difference: 'Topic names', notice: 'A name of dots alone is invalid' },
    {
      difference: '[Internal topics](configuration.md#internal-topics)',
      notice: 'Clients can only reassign their replicas. Reading one gets `TOPIC_AUTHORIZATION_FAILED`',
    },
    {
      difference: 'CreateTopics, CreatePartitions',
      notice: "Answered when the new partitions have leaders, or shortly before the request's timeout",
    },
    { difference: 'Controller', notice: 'Any node serves admin requests. A timeout of 0 means 30 s' },
    { difference: 'Reassignment', notice: 'A move needs a leader, also to reorder or remove replicas' },
    {
      difference: '`--throttle` of a reassignment',
      notice: "A node's rate is divided among the copies that may run at once, so they can stay below it",
    },
    { difference: 'Unclean `ElectLeaders`', notice: 'Needs a majority of the replicas to be reachable' },
    { difference: 'Log directories', notice: 'One for each node' },
  ],
  'Consumer groups': [
    {
      difference: '`__consumer_offsets`',
      notice:
        'Six [state machines](machines.md) that clients cannot read. Use OffsetFetch, [`varve group`](../guides/operations.md#consumer-groups) or the lag metric',
    },
    {
      difference: 'Change of coordinator',
      notice:
        'A rebalance that is under way continues. As in Kafka, sessions start again and stable groups do not rebalance',
    },
    {
      difference: '`group.initial.rebalance.delay.ms`',
      notice: '0 by default, not 3 s. It is a [listener setting](configuration.md#broker-listeners)',
    },
    {
      difference: '`group.consumer.migration.policy`',
      notice: 'As `disabled`: to change `group.protocol`, stop all members first. The offsets stay',
    },
    {
      difference: '`group.max.size`, `group.consumer.max.size`',
      notice: 'There is no limit on the count, but a join, an assignment or a commit must fit 1 MiB',
    },
    { difference: 'Protocols of a member', notice: 'At most 100' },
    { difference: 'Member ids under KIP-848', notice: 'At most 255 characters' },
    {
      difference: '`MEMBER_ID_REQUIRED`',
      notice: 'Until the member joins with its id, the group is not created and no rebalance waits for it',
    },
    {
      difference: 'Server-side assignors',
      notice:
        "`uniform` and `range`, without plug-ins. `uniform` is balanced and sticky, but may choose other partitions than Kafka's. A group of 100 or more waits 0.5 ms per member between assignments",
    },
    { difference: 'Regex subscriptions', notice: 'They never match internal topics' },
    {
      difference: 'Offset expiry',
      notice: 'Under both protocols, the retention starts no earlier than when the group became empty',
    },
  ],
  'Share group settings': [
    {
      difference: '`share.partition.max.record.locks`',
      notice: 'Counts unfinished records, not a range of offsets, so one slow record holds up no others',
    },
    { difference: 'Redelivery', notice: 'The last attempt is made alone, as in Kafka; earlier ones are not throttled' },
    { difference: 'Member ids', notice: 'At most 255 characters' },
    { difference: 'Default timeouts', notice: 'Those of KIP-848 members' },
    { difference: 'Assignments', notice: 'Balanced, but not sticky' },
    {
      difference: 'Dead-letter topics (KIP-1191)',
      notice: 'Not served: `share.version` is 1, and a record is dropped at its delivery limit',
    },
  ],
  'Transaction requests': [
    {
      difference: '`EndTxn`',
      notice:
        'Waits up to 1 s for the markers, so committed records can usually be read when it returns. Other requests wait as long before they answer `CONCURRENT_TRANSACTIONS`',
    },
    {
      difference: '`transactional.id.expiration.ms`',
      notice: 'A listener setting. Timeouts and expiry take effect on time, not at a periodic check',
    },
    {
      difference: 'Coordinator epoch',
      notice:
        "Rises with every attempt to write a producer's markers, which fences delayed ones. A version 1 producer must be restarted after about 2 billion transactions",
    },
    {
      difference: '`InitProducerId` by a fenced producer',
      notice: "Refused without aborting its successor's transaction",
    },
    { difference: '`DescribeProducers`', notice: 'Only the leader answers. Lists no producers for internal topics' },
    { difference: '`WriteTxnMarkers`', notice: 'Aborts only, and not on internal topics' },
    {
      difference: 'Two-phase commit (KIP-939), `AddPartitionsToTxn` between brokers',
      notice: 'Not served: `InitProducerId` ends at version 5, `AddPartitionsToTxn` at 3',
    },
  ],
  Security: [
    {
      difference: 'SASL',
      notice:
        'PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and [OAUTHBEARER](tokens.md). Only logins by token expire and re-authenticate',
    },
    {
      difference: 'ACLs',
      notice:
        "[Kafka's rules](access.md#kafkas-tools), but the first stored rule [switches enforcement on](access.md#when-acls-apply). In [the ACL file](../guides/security.md#acls), any right gives Describe and DescribeConfigs; operations other than Read and Write, and all on the cluster, need `admin`",
    },
    {
      difference: 'Listeners',
      notice:
        "[Several](configuration.md#several-listeners-for-one-protocol), set in the node's file. With a CA and users, a client needs a certificate or a login, not both",
    },
    {
      difference: '[Quotas](quotas.md)',
      notice: 'Byte rates only. Only Produce and fetches wait, and an empty client id gets the default',
    },
    {
      difference: '`DescribeQuorum`',
      notice: "Describes the controller's Raft group. Only the controller's leader reports log end offsets",
    },
    { difference: '`metadata.version`', notice: '4.0' },
  ],
};

export default Object.entries(SECTIONS).flatMap(([section, entries]) =>
  entries.map((entry) => ({ section, ...entry })),
);
