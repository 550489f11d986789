/** What each log event means. The names come from the source: `emittedEvents` finds them, and must find exactly these. */
export const EVENTS = {
  'access-changed': 'A stored user, rule, virtual host or policy was changed, `by` this client',
  'acls-enforced': 'A stored rule has switched ACL enforcement on for every client; the message names the way back',
  'access-denied':
    'The ACLs refused `who` an `operation` on a `resource`. In 10 s, up to 10 different lines for each of 100 clients; `suppressed` counts those left out',
  'append-refused': 'A follower could not store an append. The leader sends it again',
  'authorize-failed': 'The `authorize` hook threw; access was denied',
  'bad-batches': 'A peer reported corrupted batches from this node',
  'bad-message': 'A peer sent an unreadable message',
  'callback-failed': 'A `callback` of the host program threw, and the node continues. Logged with the stack',
  'cleanup-disputed':
    'The `peers` are configured to keep more of a static `topic`, so this node applies neither retention nor compaction to it',
  'client-closed-by-operator': 'An operator closed a connection',
  'client-disconnected': 'A broker listener closed a connection. Logged at most once a second for each `code`',
  'clock-accepted': 'An operator has corrected stored times that were `aheadMs` in the future',
  'clock-doubted': 'The time may be wrong, so the node keeps data longer. The message says why',
  'clock-in-sync': "This machine's clock has rejoined the cluster's time",
  'clock-skewed': "This machine's clock has left the cluster's time",
  'clock-stepped': 'A majority of the clocks jumped, and timers follow',
  closed: 'It has shut down cleanly',
  closing: 'It has got a signal to stop',
  damaged: 'A replica found corruption in its log',
  'data-deleted':
    'Records or objects are deleted for a `reason`. The other fields say which, and on what evidence. At most 100 lines a minute for each reason',
  'delete-failed': 'Deleting records failed, and will be retried',
  deleted: 'The local data of a deleted topic was removed',
  'deletions-not-logged': 'In the last minute, `count` more deletions for this `reason` happened than were logged',
  'disk-failed': 'A write or fsync failed, and the node left replication',
  'disk-full': 'A replica found no space, and pauses. Or a leader resigns, since a majority is full',
  'disk-recovered': 'The disk is no longer slow, and the node gets its leaderships back',
  'disk-slow': 'Writes wait much longer here than on the other nodes, so the node gives up its leaderships',
  fatal: 'The node stopped. Keep its log and data directory',
  fenced: 'A replica whose log has diverged from the leader has stopped',
  'FILES-refused': 'The new files are invalid, and the old ones stay in use',
  'FILES-renewed': 'The files were reloaded. FILES is `certificates`, `access-rules` or `users`',
  forgetful: 'A replica may have lost unflushed data, and abstains',
  founded: 'The nodes have agreed on the initial voters',
  'founding-delayed': 'There is no space to record the initial voters',
  'growth-delayed': "Adding replicas towards a partition's target failed, and will be retried",
  'hanging-transaction-aborted': 'A Kafka transaction that its coordinator does not know was aborted',
  'http-change': 'A request to the HTTP listener changed something. The line has the user, the address and the request',
  'http-error': "The HTTP listener's socket reported an error",
  'http-login': 'A user logged in to the console',
  'import-warnings': "An import of RabbitMQ's definitions had settings that do not work as they did there",
  'kafka-config-ignored': 'A Kafka client set a config that has no effect here',
  'kafka-coordinator-full':
    'A coordinator refuses new groups or producers. Delete unused groups, or raise `--kafka-coordinator-max-bytes`',
  'job-failed':
    'The handler of a worker on a `queue` threw. The job has this `id`, if it was given one. Its `outcome` is `retried`, `dead-lettered` or `dropped`, or `settled` if the handler has decided that',
  'queue-settings-differ':
    'A program has declared a `queue` with an older revision, or with a newer one that it may not apply. The queue keeps its settings. The `message` names both values, and says how to change them',
  'kafka-request-failed': 'A Kafka request failed unexpectedly. Report it with the `stack`',
  'deliveries-held-back': 'Unacknowledged messages fill their memory. Set a prefetch, or raise `--memory-limit-bytes`',
  'memory-alarm':
    'A node is near its memory limit: queue publishers are blocked, and new groups, ids and sessions are refused',
  'memory-alarm-ended': 'No node is near its memory limit any more',
  'feature-hold-kept': 'The release of a held feature level could not be stored: run `varve cluster upgrade` again',
  'feature-hold-released': 'This node announces a higher feature level than its `--feature-level`',
  'leaders-handed-back': 'Leaderships were returned to their preferred node',
  leadership: "A replica's role, term or leader changed",
  'legacy-name-in-use':
    'Version 0.1.0 misread `data` or `clusterId` (`~/d`, `007`), and the node keeps the value it was formatted with. Put `used` into the configuration, in quotes',
  'listen-failed': 'A running node cannot open the port of a listener. It is not ready, and tries again every second',
  'LISTENER-close-failed': 'A listener failed to close when its node stopped',
  'LISTENER-unavailable': 'Another listener cannot open its replicated state. LISTENER is its name, such as `rocketmq`',
  'log-given-up': 'A diverged replica discarded its log, as `longest-log` allows',
  'login-failed': 'A listener refused a login. A broker listener logs it at most once a second',
  'machine-callback-failed':
    "A state machine's effect or `memoryBytes` threw, and the machine continues. Logged with the stack, at most once a minute",
  'machine-difference-overruled':
    "A snapshot was taken although a state machine's replicas differ. All now have the leader's state",
  'machine-replicas-agree': "A state machine's replicas no longer differ, and snapshots resume",
  'machine-replicas-differ':
    "A state machine's replicas computed different answers or states. Snapshots are withheld, so that corrected code can replay the log",
  'machine-ended':
    'A state machine stopped. If it is the controller, the node serves its partitions but misses topic changes',
  membership: "A partition's replicas changed",
  'moved-away': 'A partition was reassigned, and its replica left this node',
  'mqtt-limit-reached': 'An MQTT subscription or message was refused, or a slow client lost messages with QoS 0',
  'mqtt-session-expired':
    'An MQTT session was offline for longer than its limit. Its `queue` is deleted, with its messages',
  'mqtt-work-failed': 'Background work of the MQTT broker failed',
  'not-founded': "With `manualFounding`, an empty node waits for its peers' cluster, or for `varve cluster found`",
  'notify-failed': 'The node runs, but could not tell systemd, whose start of the unit then does not end',
  'other-founding': 'A peer belongs to another cluster with the same cluster id, and is refused',
  'peer-down': 'A peer disconnected, also for a planned stop, or was silent for two election timeouts',
  'peer-refused': 'A peer has the wrong cluster id, node id, certificate or version',
  'peer-up': 'A peer connected',
  'queue-work-failed':
    "Background work of the queues, such as routing a dead letter, failed, or a consumer's callback threw",
  'queues-unavailable': 'The AMQP, OpenWire or STOMP listener cannot open the queues',
  ready: '`varve node` serves',
  'quota-changed': 'A stored quota was changed, `by` this client',
  'healing-started':
    'Self-healing has begun to move a replica `from` a node `to` another, or to refill one, for the `reason` given',
  'healing-finished': 'The new replica of a self-healing move has caught up, and has replaced the old one',
  'healing-abandoned': 'A self-healing move was given up, and is planned anew if it is still needed',
  'healing-blocked':
    'Self-healing has stopped, is paused with work to do, or cannot make a move. The `message` says what to do',
  'reassignment-delayed': 'A replica move waits for a node or for room, or a step has failed. It will be retried',
  'reassignment-dropped':
    'A replica move was given up, because one of its nodes has left the cluster, is gone, or has lost its disk',
  recovered: "Result of a partition's crash recovery",
  'repair-failed': 'A repair failed, and will be retried',
  repaired: 'A corrupted range was repaired from a peer',
  'request-failed': 'An AMQP or HTTP request failed unexpectedly. Report it with the line',
  reset:
    "A follower fell behind the leader's log start, or missed a tombstone or transaction marker that compaction has removed, and copies the log anew",
  'reset-delayed': "A follower must copy the log anew, but keeps its own because the leader's copy cannot be read",
  'retention-failed': 'Retention failed, and will be retried',
  'resource-changed': 'A `topic` or `queue` was created, altered, purged or deleted, `by` this client of a `listener`',
  'shards-added': 'The queues or a kind of Kafka coordinator got more shards, since the cluster has grown',
  'snapshot-refused':
    "A state machine's state holds a value that cannot be stored, or a snapshot method threw, so its log is not trimmed. The event has the path or the stack",
  stranger: 'This data directory is not a member of the cluster. After replacing a disk, run `varve node replace`',
  'tier-uploading-again':
    'A recorded object is missing or has another size, and its records are uploaded again from the disks',
  'tier-objects-lost': 'Recorded objects are missing, and their records have left the disks. `keys` names up to 100',
  'tier-other-writer':
    'The object store has claims or objects from another history of this cluster, so no objects are deleted. `keys` names them',
  'tier-failed':
    'A tiered partition could not upload or delete objects, or the download of `key` has failed a reader. Logged at its 1st, 2nd, 4th … failure in a row',
  'token-claim-missing':
    'None of the valid `tokens` of this `issuer` has had the groups claim. Logged at the 1st, 10th, 100th … token',
  'token-keys-renewed':
    "The token `issuer`'s public `keys` were fetched for the first time, after a failure, or have changed",
  'token-keys-unavailable': "The token issuer's keys could not be fetched. Those that the node has stay in use",
  'survivor-continued':
    'A recovery continues a partition whose majority is `lost` from this replica, and copies it to the `receivers`',
  'recovery-confirmed': 'The new `voters` of a recovered partition have their copies',
  'topic-not-opened': "A topic's settings are invalid. Fix them with `varve topic alter`",
  'topics-delayed': 'Opening or removing replicas failed, and will be retried',
  'disk-rolled-back':
    'A peer has seen a later version of this data directory. The replicas abstain until they have caught up. If nobody put back an older copy, check whether the disk honors fsync',
  'node-unfit': 'The node cannot serve, for the reason in `message`, and gives up its leaderships',
  'node-fit': 'The node can serve again',
  'lineage-corrupted': 'The node cannot tell whether its directory is an older copy, and acts as if it were',
  'twin-refused': "A process with a copy of a connected node's directory tried to connect. Stop it",
  'two-replicas': 'A topic was created with two replicas, so it pauses whenever either is down',
  'unclean-recovery': 'A leader was elected that may lack acknowledged records',
  'unknown-topics': 'The `directories` belong to no known topic. They are kept but not served',
  'waiting-for-peers': 'At the first start, the node waits for those in `missing`',
  'whole-again': 'That replica has caught up, and votes again',
};

const NAME = String.raw`(?:'([a-z-]+)'|\x60\$\{(\w+)[.\w]*\}([a-z-]+)\x60)`;
const LEVEL = "'(?:info|warn|error)'";

/** The ways in which the source names an event. */
const SITES = [
  String.raw`level: ${LEVEL},\s+event: `,
  String.raw`(?:event|emit|#log)\((?:[^,()]+ : )?${LEVEL},\s+(?:\w+ \? )?`,
  String.raw`emit\(.*, \w+ \? '[a-z-]+' : `,
  String.raw`host\.warn\(\s*\w+,\s+`,
  String.raw`reports\.warn\(\s*`,
  String.raw`#pause\(error, `,
  String.raw`\blog\.(?:info|warn|error)\((?:.*, )?(?=\S+\))`,
  'unavailableEvent(?::| =) ',
  String.raw`\breport\((?=\x60\$\{protocol)`,
].map((before) => new RegExp(before + NAME, 'g'));

/** Placeholders for the variable part of a name. */
const PLACEHOLDERS = { name: 'FILES', protocol: 'LISTENER' };

export function emittedEvents(source) {
  const matches = SITES.flatMap((site) => [...source.matchAll(site)]);
  return new Set(matches.map(([, name, variable, rest]) => name ?? PLACEHOLDERS[variable] + rest));
}
