/**
 * Findings: what a node has noticed, as data that a program can act on (docs/reference/health.md). This file has their only wording,
 * and no code may recognize a finding by it.
 */

/**
 * How much a finding matters. 'unready': clients should avoid the node. 'fault': some data cannot be served, but the rest can.
 * 'warning': the node needs attention. 'risk': the whole cluster's replication does. 'notice': an application or another node does.
 */
export type Severity = 'unready' | 'fault' | 'warning' | 'risk' | 'notice';

/** The least destructive step that ends a finding. */
export interface Remedy {
  readonly action:
    | 'wait'
    | 'start'
    | 'restart'
    | 'free-space'
    | 'repair-disk'
    | 'repair-network'
    | 'repair-store'
    | 'move-objects'
    | 'mount-volume'
    | 'set-clock'
    | 'configure'
    | 'inspect'
    | 'run';
  /** The nodes to act on; default: the one that reports. */
  readonly nodes?: readonly number[];
  /** The arguments of `varve`. With 'run', they change the cluster, as with 'mount-volume' if there is no volume; otherwise they show more. */
  readonly command?: readonly string[];
  /** With 'move-objects': the first keys to move out of the object store, once no copy of the cluster uses it. */
  readonly objects?: readonly string[];
  /** What the step may lose; missing if it keeps every acknowledged record. */
  readonly mayLose?: string;
}

/** Something that a node has noticed. */
export interface Finding {
  /** The kind of finding, which is stable. Later releases add codes. */
  readonly code: FindingCode;
  /** What it is about: how many, and the first ten. Nodes are named by their ids, and partitions as "topic-0". */
  readonly subject: {
    readonly type: 'self' | 'nodes' | 'partitions' | 'topics' | 'groups' | 'queues';
    readonly count: number;
    readonly names: readonly (string | number)[];
  };
  readonly severity: Severity;
  readonly remedy: Remedy;
  /** An error's message, a figure or a name, for people. */
  readonly detail: string;
}

type Kind = readonly [
  subject: Finding['subject']['type'],
  severity: Severity,
  remedy: Remedy['action'],
  sentence: string,
];

/** Each code's subject, usual severity and remedy, and sentence. */
// biome-ignore format: a table
export const FINDINGS = {
  'disk-failed': ['self', 'unready', 'repair-disk', 'the disk has failed ({detail}), so the node only serves reads: repair or replace the disk, and restart the node'],
  'disk-full': ['self', 'unready', 'free-space', '{detail}, so writes are refused: free some space, or shorten the retention of the largest topics'],
  'limit-reached': ['self', 'unready', 'configure', '{detail}, so writes are refused: raise the limit'],
  'disk-stalled': ['self', 'unready', 'repair-disk', 'no fsync has completed for {detail} s, so topics and access rules may be outdated here: check the disk, or stop the node'],
  'disk-test-failed': ['self', 'unready', 'repair-disk', 'its disk has not completed a test write in {detail} s'],
  'disk-slow': ['self', 'warning', 'repair-disk', 'the disk is slow: writes waited {detail} ms, several times as long as on most other nodes, so this node gives up its leaderships. Check the device and its limits'],
  'scrub-late': ['self', 'warning', 'configure', 'the check of all stored data is {detail} minutes late, so corruption may go unnoticed for longer: if this node was not down, raise scrubBytesPerSecond or scrubIntervalMs'],
  'disk-rolled-back': ['partitions', 'warning', 'start', 'the data directory is an older copy: {count} replicas wait for a majority of the others{detail}'],
  founding: ['nodes', 'unready', 'start', 'the first start of the cluster is waiting for {names}'],
  'not-founded': ['self', 'unready', 'mount-volume', 'the data directories of all nodes are empty. If this cluster has run before, restart the nodes with their volumes mounted. Only if it is new, run {command}'],
  'other-founding': ['nodes', 'warning', 'mount-volume', 'node {names} belongs to another cluster with this cluster id, and is refused: {detail}. Keep both data directories, and check that each node has its own volume mounted. A node without one joins with an empty directory'],
  'clock-behind': ['self', 'warning', 'run', 'the clock is behind a stored time, {detail}, so expired records and tombstones may be kept until then. If the clocks are wrong, correct them; otherwise run {command}'],
  'clock-disputed': ['self', 'warning', 'set-clock', "the clocks of the reachable nodes disagree, so tombstones are kept: check NTP, and start the other nodes"],
  'clock-skewed': ['self', 'notice', 'set-clock', "this machine's clock differs by {detail} s from the other nodes', whose time is used instead: check NTP"],
  'clock-leapt': ['self', 'warning', 'set-clock', 'the clock has jumped forward, so retention by age pauses for {detail} minutes: if the clock is wrong, correct it before then'],
  'catching-up': ['partitions', 'unready', 'wait', 'this node has not caught up with the leaders of {names}'],
  'gaining-voters': ['topics', 'unready', 'wait', 'internal logs are still gaining voters: {names}'],
  'access-outdated': ['self', 'unready', 'inspect', "the cluster's users or ACLs have changed, and this node cannot apply the change: check its log, its disk and its connection to the controller's leader"],
  'metadata-stalled': ['self', 'unready', 'restart', "metadata changes have not been applied for {detail} s or more: read the node's log, and restart it"],
  'peer-unreachable': ['nodes', 'notice', 'start', 'node {names} is not connected: {detail}'],
  'path-broken': ['nodes', 'warning', 'repair-network', 'heartbeats pass between this node and node {names}, but records do not: check proxies, firewalls and the MTU'],
  'listener-missing': ['nodes', 'warning', 'configure', 'the {detail} listener is not enabled on node {names}: give every node the same listeners'],
  'no-leader': ['partitions', 'fault', 'start', '{count} of {detail} partitions have no known leader'],
  'replicas-lost': ['partitions', 'unready', 'run', '{count} replicas were on an earlier disk of this node: {detail} {command}'],
  'partner-lost': ['partitions', 'fault', 'run', '{names} lost one of two replicas with its disk, and this node has every committed record: run {command}, unless self-healing is on'],
  'majority-lost': ['partitions', 'fault', 'mount-volume', '{names} lost the majority with the disk of node {detail}: put that back. If it is gone, run {command}, which may lose acknowledged records; a dry run says which'],
  'majority-in-doubt': ['partitions', 'fault', 'run', '{names} can elect no leader although all their nodes run, since too many replicas may have lost data: run {command}, which loses what no replica has; --dry-run says from which offset'],
  'partitions-lost': ['partitions', 'fault', 'mount-volume', 'every replica of {names} was on a disk that has been replaced: put one back. Otherwise "varve partition recover --all" shows whether another node has records of it; if none has, delete the topic and restore it from a backup'],
  'replicas-fenced': ['partitions', 'fault', 'run', '{names} have committed records here that an unclean recovery gave up. To discard them, {detail}, and undo that setting afterwards'],
  'recovery-copying': ['partitions', 'fault', 'wait', 'this node is copying {names} to new replicas after a recovery, and takes no writes there until they have caught up'],
  'recovery-waiting': ['partitions', 'fault', 'inspect', 'the recovery of {names} waits, because {detail}'],
  'election-waiting': ['partitions', 'fault', 'start', 'this node has restarted, and does not lead {names} until it knows that no recovery has given its replica up: {detail}'],
  'records-given-up': ['partitions', 'warning', 'run', 'this node keeps its log of {names}, which may have acknowledged records that a recovery gave up. Save them first: see "Records that a recovery gave up" in the troubleshooting guide. To discard them, {detail}, and undo that setting afterwards'],
  'replicas-kept': ['partitions', 'notice', 'wait', 'this node has left {names}, but keeps the records until every new replica has shown an intact copy: {detail}'],
  'reset-delayed': ['partitions', 'warning', 'inspect', "{names} must be copied anew, but are kept until the leader's copy can be read or is repaired: see {command}"],
  'twin-refused': ['nodes', 'warning', 'inspect', 'two processes claim node id {names}, and the later one is refused: stop the one with the copied data directory'],
  'cleanup-disputed': ['topics', 'warning', 'configure', 'other nodes are configured to keep more of {names}, so this node deletes nothing there: give all nodes the same cleanup and retention'],
  'unknown-topics': ['partitions', 'notice', 'inspect', '{count} stored partitions, such as {detail}, belong to no topic of the cluster: they are kept, but not served'],
  'replicas-stopped': ['partitions', 'fault', 'inspect', '{count} replicas have stopped'],
  'replicas-abstaining': ['partitions', 'fault', 'wait', '{count} replicas may have lost unflushed data and are catching up'],
  'replicas-corrupted': ['partitions', 'fault', 'wait', '{count} replicas are waiting for repair'],
  'only-copy-corrupted': ['partitions', 'fault', 'inspect', 'the only replica of {names} is corrupted, so nothing can repair it: restore a backup, or give up the records to the end of the corruption with "varve partition delete-records"'],
  'machine-stopped': ['partitions', 'fault', 'restart', 'the state machine of {names} has stopped: {detail}'],
  'machine-stalled': ['partitions', 'warning', 'inspect', "the state machines of {names} have applied nothing for {detail} s or more: read the node's log"],
  'machine-replicas-differ': ['partitions', 'warning', 'restart', "the state machines of {names} differ between replicas, so reads depend on the leader and the log is not trimmed: restart node {detail}, one at a time, with the same deterministic code"],
  'table-not-reclaimed': ['partitions', 'warning', 'inspect', '{detail}'],
  'topic-unserved': ['topics', 'warning', 'configure', 'this node stores {names}, but has no listener that serves it'],
  'commits-stalled': ['partitions', 'warning', 'inspect', '{names} committed nothing for {detail} s or more: check the disks and links of the replicas'],
  'leadership-given-up': ['partitions', 'warning', 'inspect', 'this node could not commit in {count} partitions, such as {names}, and has given up leading them: check the disks and connections of their replicas'],
  'follower-stalled': ['nodes', 'warning', 'inspect', 'node {names} is connected and behind, but has stored nothing for {detail} s or more: check its disk and link'],
  'memory-alarm': ['self', 'warning', 'inspect', 'memory alarm: {detail}'],
  'idle-queues': ['queues', 'warning', 'inspect', 'queues without a consumer hold about {detail}, and will block all publishers if they keep growing. The largest are {names}: consume or delete them, or end offline MQTT sessions with --mqtt-max-session-expiry-ms'],
  'object-store': ['self', 'warning', 'repair-store', 'tiered storage: {detail}'],
  'logins-failing': ['self', 'warning', 'configure', '{detail}'],
  'files-refused': ['self', 'warning', 'configure', '{detail}. The node uses the version that it read before, and will not start again until this is corrected'],
  'port-open': ['self', 'warning', 'configure', '{detail}. Until then, this node will not start again'],
  'topic-not-opened': ['partitions', 'fault', 'configure', 'this node cannot open {names}: {detail}. Correct the settings with "varve topic alter"'],
  'snapshot-refused': ['partitions', 'warning', 'inspect', 'the state machines of {names} take no snapshots, so their logs keep growing: {detail}'],
  'work-failing': ['self', 'warning', 'inspect', 'the same failure has recurred for a minute or more: {detail}'],
  'healing-blocked': ['self', 'warning', 'inspect', '{detail}'],
  other: ['self', 'warning', 'inspect', '{detail}'],
  'partitions-offline': ['partitions', 'risk', 'inspect', 'partitions of the cluster without a leader: {count}; see {command}'],
  'single-voter': ['topics', 'risk', 'inspect', 'the internal log {names} has one voter: the cluster depends on node {detail}'],
  'single-replica': ['partitions', 'risk', 'run', 'partitions with one replica, which are lost with their node: {count}; see {command}'],
  'lacking-replicas': ['partitions', 'risk', 'inspect', 'partitions with fewer replicas than they should have: {count}; see {command}'],
  'one-rack': ['partitions', 'risk', 'run', 'partitions at risk, with a majority of their replicas in one rack: {count}; run {command} with nodes in at least three racks'],
  'move-waiting': ['partitions', 'risk', 'inspect', 'the replica moves of {names} wait: {detail}'],
  'group-stalled': ['groups', 'notice', 'inspect', 'group "{names}" is behind, and has not advanced in a partition of {detail}'],
  'queue-stalled': ['queues', 'notice', 'inspect', 'the oldest message of queue "{names}" has kept ageing for {detail} minutes'],
} as const satisfies Record<string, Kind>;

/** The kinds of findings: docs/reference/health.md. */
export type FindingCode = keyof typeof FINDINGS;

const NAMES_KEPT = 10;
const NAMES_SHOWN = 3;

type Particulars = Partial<Remedy> & { readonly severity?: Severity; readonly detail?: string | number };

/**
 * Makes a finding, in a list that is empty if there is nothing to report.
 * @param about the subjects, or their number, or whether the finding holds for this node
 */
export function found(
  code: FindingCode,
  about: Finding['subject']['names'] | number | boolean,
  particulars: Particulars = {},
): Finding[] {
  const [type, usual, action] = FINDINGS[code];
  const { severity = usual, detail = '', ...remedy } = particulars;
  const [count, names] = typeof about === 'object' ? [about.length, about.slice(0, NAMES_KEPT)] : [Number(about), []];
  if (count === 0) return [];
  const nodes = type === 'nodes' && { nodes: about as number[] };
  return [
    { code, subject: { type, count, names }, severity, remedy: { action, ...nodes, ...remedy }, detail: `${detail}` },
  ];
}

export function sentenceOf({ code, subject: { names, count }, remedy, detail }: Finding): string {
  const words: Record<string, unknown> = {
    names: listed(names, count),
    count,
    detail,
    command: `"varve ${remedy.command?.join(' ')}"`,
  };
  return FINDINGS[code][3].replace(/\{(\w+)\}/g, (_, name: string) => `${words[name]}`);
}

export function listed(names: readonly unknown[], count = names.length): string {
  return `${names.slice(0, NAMES_SHOWN).join(', ')}${count > NAMES_SHOWN ? ` and ${count - NAMES_SHOWN} more` : ''}`;
}
