/** How the reference is arranged: a page for each task, and one for the other exports of `varve`. */

/**
 * The key names the page and its program in examples/library.
 * - `first`: the names that the index leads with, and what each is for. The program must use them all.
 * - `sections`: the page's declarations, in order. `Class.method` puts that method before the unlisted ones.
 * - `module`: an entry point whose other exports follow.
 */
export const TASKS = {
  store: {
    title: 'Store',
    about: 'A durable log in a local directory, without a cluster. See also docs/reference/embedding.md.',
    first: {
      openStore: 'Open a data directory, and recover it after a crash',
      'Store.openLog': 'Open or create a log',
      'Log.append': 'Append records durably',
      'Log.read': 'Read records from an offset',
      VarveError: 'Tell errors apart by their `code`',
    },
    sections: `openStore Store.openLog Store.close Log.append Log.read Log.readViews Log.offsetForTimestamp Log.flush
      Log.deleteBefore Log.compact Log.verify Log.close Log.delete VarveError RecordInput Record Header LogAppendOptions AppendedRange
      ReadOptions ReadResult OpenLogOptions LogOptions StoreOptions FlushMode Cleanup Compression`,
  },
  replicate: {
    title: 'Replicate',
    about:
      'A node of a cluster in your process. To put a protocol in front of it, follow docs/guides/build-a-broker.md.',
    first: {
      'Node.start': 'Run a node',
      'Cluster.ensureTopic': 'Create a topic unless it exists',
      appenderOf: 'Append from any node, in order and exactly once',
    },
    sections: `Node.start Node.records Node.partition Node.machine Node.status Node.handOver Node.close appenderOf Appender
      Cluster.ensureTopic Cluster.createTopic Cluster.alterTopic Cluster.deleteTopic NodeOptions PeerOptions Address TopicOptions TlsOptions`,
  },
  read: {
    title: 'Read',
    about: "A replicated partition's records, in the process of a node. See also docs/reference/broker-api.md#reading.",
    first: {
      'Node.records': 'Iterate over a partition, through elections',
      'Partition.read': 'Fetch stored batches, with a long poll',
      decodeRead: 'Turn those batches into records',
    },
    sections: `RecordsOptions Partition.read Partition.offsetFor decodeRead PartitionOptions PartitionReadOptions ReadLimits WaitOptions
      Isolation PartitionRead PartitionOffset FetchSession FetchResult`,
  },
  table: {
    title: 'Keyed state',
    about:
      'An ordered key-value table, local or replicated. It also has `get`, `del`, `iterator` and the other methods of `abstract-level`: see docs/reference/tables.md. For state with rules of its own, see docs/reference/machines.md.',
    first: { Table: 'Put and get keys', 'Table.batchIf': 'Write only if keys have not changed' },
    sections: 'Table.constructor TableOptions',
    module: 'varve/table',
  },
  queue: {
    title: 'Queues',
    about:
      'Queues in a folder or a cluster, which give each message to one consumer. See also docs/reference/queues.md.',
    first: {
      openQueues: 'Use the queues of a folder, a cluster or a node',
      'Queues.declare': 'Create a queue',
      'Queues.publish': 'Add a job',
      'Queues.work': 'Run the jobs of a queue',
    },
    sections: `openQueues Queues QueueSettings Message Job WorkOptions QueueWorker queueMachines QueueEngine.declare QueueEngine.publish
      QueueEngine.consume QueueEngine.get Delivery ConsumeOptions QueueConsumer`,
    module: 'varve/queue',
  },
  clients: {
    title: 'Clients',
    about: 'Producers and consumers of a cluster that runs elsewhere. See also docs/reference/clients.md.',
    first: { 'Producer.send': 'Write a record to a topic', Consumer: 'Read a topic, and commit the position' },
    sections: `Producer Consumer ClientOptions ProducerOptions ProducerRecord SendResult SendCallback Acks Partitioner ConsumerOptions
      ConsumerRecord ConsumerPosition SeekTarget RunOptions ConsumedBatch TopicPartition`,
  },
  administration: {
    title: 'Administration',
    about: 'What the `varve` command does, for programs. See also docs/guides/operations.md.',
    first: { Admin: 'Manage topics, groups, replicas and nodes', createBackup: 'Back up a running cluster' },
    sections: `Admin createBackup verifyBackup restoreBackup AdminOptions CreateTopicOptions TopicSettings TopicChanges TopicSummary
      TopicDescription ClusterDescription NodeDescription GroupDescription GroupPartition BackupOptions RestoreOptions BackupManifest`,
  },
};

/** The subjects of the advanced page. A declaration belongs to the first that matches its source file. */
export const SUBJECTS = {
  'State machines and channels': /machine/,
  'Record batches': /^src\/record\//,
  'Serving a protocol': /^src\/(cluster\/(partition|group-store|control)|rpc\/)/,
  'Users, ACLs and quotas': /access|quotas/,
  'Status, health and metrics': /status|health|finding|metric|activity|node-event|memory-account/,
  'Moves, recovery and other administration': /^src\/(client\/admin|backup|cluster\/healing)/,
  'Details of the clients': /^src\/client\//,
  'Details of storage and Raft': /^src\/(log|store|disk|journal|raft|objects)\//,
  'Time, retries, errors and the rest': /./,
};
