/**
 * Which topics there are, and which partitions of them this node has: brings its replicas to what the controller's state says,
 * again whenever that has changed.
 *
 * A node opens a partition if it is one of the founders, with the data directory of that time; if it has its log already; if its
 * own configuration names the topic; or if the partition's leader asks it to, which is how it gets replicas later. It
 * deletes the log of a topic that the state says was deleted, and nothing else: what it holds of a topic that nobody knows
 * stays as it is, and is told. It empties what it holds of partitions that were moved away (left-replica.ts).
 *
 * When the settings of a topic have changed, its logs are closed and opened anew: first those that others lead; then, once
 * these can take over again, those that this node leads, after handing them over. State machines keep the settings that they began
 * with until the node is started again.
 */
import type { ControllerState } from '../controller/controller-state.js';
import type { Environment, Timer } from '../environment.js';
import { VarveError } from '../errors.js';
import { inParallel, PARALLEL_FILES } from '../log/in-parallel.js';
import type { LogName, Store } from '../log/store.js';
import { includes } from '../raft/membership.js';
import { majority } from '../raft/quorum.js';
import type { Member } from '../raft/types.js';
import { type KnownTopic, knownTopics, unknownTopic } from './known-topics.js';
import { mayGo, membersOf, votersOf } from './left-replica.js';
import { handOver } from './leadership-handover.js';
import { isInternalTopic, type NodeEvent, type ResolvedNodeOptions } from './node-options.js';
import type { Partitions } from './partitions.js';
import type { Replica } from './replica.js';

const RETRY_MS = 1000;

export interface NodeTopicsParts {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Member;
  readonly store: Store;
  readonly state: ControllerState;
  readonly partitions: Partitions;
  /** @see ControlPlane.isElsewhere */
  isElsewhere(replica: Replica): boolean;
  /** While the node runs. */
  onOpened(replica: Replica): void;
  /** Topics may have been made or deleted. */
  onTopics(): void;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class NodeTopics {
  readonly #parts: NodeTopicsParts;
  #known: ReadonlyMap<string, KnownTopic> | undefined;
  /** Partitions that their leaders want here, by topic id and number. */
  readonly #invited = new Set<string>();
  /** The settings that logs were opened with. */
  readonly #settings = new WeakMap<Replica, string>();
  #mustLook = false;
  /** Some partitions can be neither opened nor deleted at present: no space, or no file descriptor. */
  #lack: VarveError | undefined;
  #working: Promise<void> | undefined;
  #isOn = false;
  #timer: Timer | undefined;
  /** When logs are opened anew that this node leads, by the monotonic clock. */
  #handOverAt: number | undefined;

  constructor(parts: NodeTopicsParts) {
    this.#parts = parts;
  }

  /** By name. */
  get known(): ReadonlyMap<string, KnownTopic> {
    this.#known ??= knownTopics(this.#parts.state, this.#parts.options);
    return this.#known;
  }

  /** Opens what is known now, and goes on from there by itself. @throws VarveError as `Store.openLog` */
  async start(): Promise<void> {
    await this.#bring();
    this.#isOn = true;
    // A node that is alone hears the end of the controller's log from itself, while it opens the others.
    if (this.#mustLook || this.#lack !== undefined) this.#look();
  }

  /** Resolves when nothing is being opened or deleted any more. */
  async stop(): Promise<void> {
    this.#isOn = false;
    this.#parts.environment.cancel(this.#timer);
    await this.#working;
  }

  /** The state has changed. */
  changed(): void {
    this.#known = undefined;
    this.#look();
  }

  /** Who leads a partition has changed, or who its replicas are: one that led could not be emptied. */
  groupChanged(replica: Replica): void {
    if (this.#heirsOf(replica) !== undefined) this.#look();
  }

  /** Its log was opened with the settings that are known now. */
  hasItsSettings(replica: Replica): boolean {
    const topic = this.known.get(replica.log.topic);
    return topic?.topicId === replica.log.topicId && this.#settings.get(replica) === JSON.stringify(topic.log);
  }

  /** The leader of a partition sends this node what it holds. */
  invited(topicId: string, partition: number): void {
    const key = keyOf(topicId, partition);
    if (this.#invited.has(key) || this.#parts.state.topicOf(topicId) === undefined) return;
    this.#invited.add(key);
    this.#look();
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION; NOT_LEADER: other nodes have it */
  replica(name: string, partition: number): Replica {
    const topic = this.#topic(name);
    const replica = this.#parts.partitions.find(topic.topicId, partition);
    if (replica !== undefined) return replica;
    if (partition < topic.partitions) {
      throw new VarveError('NOT_LEADER', `this node has no replica of ${name}-${partition}: ask the one that leads it`);
    }
    throw new VarveError('UNKNOWN_PARTITION', `topic "${name}" has partitions 0 to ${topic.partitions - 1}`);
  }

  /** What the data directory holds of topics that nobody knows. Means something once the state is that of the leader. */
  get strays(): readonly string[] {
    const { store, state, options } = this.#parts;
    const known = new Set(Array.from(this.known.values(), ({ topicId }) => topicId));
    const strays = store.listLogs().filter(({ topic, topicId }) => {
      return !isInternalTopic(topic) && !known.has(topicId) && !state.isDeleted(topicId);
    });
    return strays.map(({ topic, partition, topicId }) => `${options.dataDirectory}/${topic}-${partition}.${topicId}`);
  }

  #topic(name: string): KnownTopic {
    const topic = this.known.get(name);
    if (topic !== undefined) return topic;
    throw unknownTopic(name);
  }

  #look(): void {
    this.#mustLook = true;
    if (this.#working !== undefined || !this.#isOn) return;
    this.#working = Promise.resolve()
      .then(() => this.#work())
      .finally(() => {
        this.#working = undefined;
        if (this.#mustLook) this.#look();
      });
  }

  async #work(): Promise<void> {
    try {
      await this.#bring();
      this.#emptyLeft();
      await this.#renew();
      if (this.#lack !== undefined) throw this.#lack;
    } catch (error) {
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') return this.#parts.onFatal(error);
      // A store that has failed says so itself. It goes on where a directory could not be made, or a file not be opened.
      if (error.code === 'CLOSED' || this.#parts.store.failed !== undefined) return;
      this.#parts.event('warn', 'topics-delayed', { code: error.code, message: error.message });
      this.#lookAfter(RETRY_MS);
    }
  }

  #lookAfter(ms: number): void {
    const { environment } = this.#parts;
    environment.cancel(this.#timer);
    if (this.#isOn) this.#timer = environment.after(ms, () => this.#look());
  }

  async #bring(): Promise<void> {
    const { store, partitions, state } = this.#parts;
    this.#mustLook = false;
    this.#lack = undefined;
    this.#parts.onTopics();
    const stored = new Set<string>();
    const deleted: LogName[] = [];
    for (const log of store.listLogs()) {
      if (state.isDeleted(log.topicId)) deleted.push(log);
      else stored.add(keyOf(log.topicId, log.partition));
    }
    // A checkpoint has the controller's high watermark. Without it a crash would leave a topic that seems to be there and has no logs:
    // they would be begun a second time. On a full disk none is written, and deleting goes first.
    if (deleted.length > 0) await store.checkpoint();
    for (const log of deleted) await this.#deleteIfPossible(log);
    const missing: (readonly [topic: KnownTopic, partition: number])[] = [];
    for (const topic of this.known.values()) {
      for (let partition = 0; partition < topic.partitions; partition++) {
        if (partitions.find(topic.topicId, partition) !== undefined) continue;
        if (this.#isHere(topic, partition, stored)) missing.push([topic, partition]);
      }
    }
    // Opening mostly waits for the disk, and there may be thousands.
    await inParallel(missing, PARALLEL_FILES, ([topic, partition]) => this.#openIfPossible(topic, partition));
  }

  /** One topic whose settings no log can have, or for which there is no space, keeps nobody from the others. */
  async #openIfPossible(topic: KnownTopic, partition: number): Promise<void> {
    try {
      await this.#open(topic, partition);
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      const { code, message } = error;
      if (code === 'DISK_FULL') this.#lack = error;
      else if (code !== 'INVALID_ARGUMENT') throw error;
      else this.#parts.event('error', 'topic-not-opened', { partition: `${topic.name}-${partition}`, message });
    }
  }

  /** Nor does one that cannot be deleted yet. */
  async #deleteIfPossible(log: LogName): Promise<void> {
    try {
      await this.#delete(log);
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'DISK_FULL') throw error;
      this.#lack = error;
    }
  }

  #emptyLeft(): void {
    for (const replica of this.#parts.partitions.replicas) {
      const heirs = this.#heirsOf(replica);
      if (heirs === undefined) continue;
      const { log, name } = replica;
      const records = log.end - log.start;
      if (replica.leave(heirs)) this.#parts.event('info', 'moved-away', { partition: name, records });
      // It pauses, because its disk was full for example: nobody says when that is over.
      else if (replica.stopped === undefined) this.#lookAfter(RETRY_MS);
    }
  }

  /** Who has the partition now, if what is here of it may go. */
  #heirsOf(replica: Replica): readonly Member[] | undefined {
    const { state, self } = this.#parts;
    const { log, isMachine, term } = replica;
    const placement = state.placementOf(log.topicId, log.partition);
    if (placement === undefined || isMachine || log.end === 0) return undefined;
    // A later leader does not tell the controller what it knows already, but it does tell this node.
    const latest = this.#parts.isElsewhere(replica) ? { ...placement, term } : placement;
    return mayGo(replica, latest, self) ? votersOf(placement.replicas) : undefined;
  }

  /** Opens the logs of topics whose settings have changed with the new ones. */
  async #renew(): Promise<void> {
    const { environment, options } = this.#parts;
    for (const [topic, replica] of this.#outdated()) {
      if (replica.isLeader) continue;
      await this.#reopen(topic, replica);
      this.#handOverAt = undefined;
    }
    const led = this.#outdated();
    if (led.length === 0) return;
    // Those that were opened just now can take over in a moment.
    this.#handOverAt ??= environment.monotonic() + options.electionMs;
    const restMs = this.#handOverAt - environment.monotonic();
    if (restMs > 0) return this.#lookAfter(restMs);
    this.#handOverAt = undefined;
    await handOver(led.map(([, replica]) => replica));
    for (const [topic, replica] of led) {
      if (wouldBeMissed(replica)) this.#lookAfter(RETRY_MS);
      else await this.#reopen(topic, replica);
    }
  }

  #outdated(): (readonly [KnownTopic, Replica])[] {
    const { partitions } = this.#parts;
    return [...this.known.values()].flatMap((topic) => {
      const settings = JSON.stringify(topic.log);
      const replicas = Array.from(
        { length: topic.partitions },
        (_, i) => partitions.find(topic.topicId, i) ?? [],
      ).flat();
      const old = replicas.filter((replica) => !replica.isMachine && this.#settings.get(replica) !== settings);
      return old.map((replica) => [topic, replica] as const);
    });
  }

  async #reopen(topic: KnownTopic, replica: Replica): Promise<void> {
    const { partition } = replica.log;
    // A state machine may have begun on it since.
    if (!this.#isOn || replica.isMachine || this.#parts.partitions.find(topic.topicId, partition) !== replica) return;
    const reason = new VarveError('NOT_LEADER', `${replica.name}: its log is opened anew, with other settings`);
    await this.#parts.partitions.close(replica, reason);
    await this.#open(topic, partition);
  }

  #isHere(topic: KnownTopic, partition: number, stored: ReadonlySet<string>): boolean {
    const key = keyOf(topic.topicId, partition);
    const { founders, isNamedHere } = topic;
    return (
      isNamedHere || stored.has(key) || this.#invited.has(key) || includes(founders[partition] ?? [], this.#parts.self)
    );
  }

  async #open(topic: KnownTopic, partition: number): Promise<void> {
    const { name, topicId, log } = topic;
    // Deleted while others were opened.
    if (this.known.get(name)?.topicId !== topicId) return;
    const replica = await this.#parts.partitions.open({
      name,
      topicId,
      partition,
      log,
      founders: this.#foundersOf(topic, partition),
    });
    this.#settings.set(replica, JSON.stringify(log));
    if (this.#isOn) this.#parts.onOpened(replica);
  }

  /** Who was a founder, and is no replica any more, may hold nothing: it must not begin the group a second time. */
  #foundersOf({ topicId, founders }: KnownTopic, partition: number): readonly Member[] | undefined {
    const placement = this.#parts.state.placementOf(topicId, partition);
    if (placement === undefined || includes(membersOf(placement.replicas), this.#parts.self))
      return founders[partition];
    return votersOf(placement.replicas);
  }

  async #delete({ topic, topicId, partition }: LogName): Promise<void> {
    const { partitions, store } = this.#parts;
    const name = `${topic}-${partition}`;
    const replica = partitions.find(topicId, partition);
    this.#invited.delete(keyOf(topicId, partition));
    // There is none if it was not opened, or ended at an earlier attempt.
    if (replica === undefined) await store.deleteLog(topicId, partition);
    else await partitions.delete(replica, new VarveError('UNKNOWN_TOPIC', `${name}: the topic was deleted`));
    this.#parts.event('info', 'deleted', { partition: name, topicId });
  }
}

/**
 * It leads, and too few others remember what they acknowledged: those that forgot vote for nobody but a leader that they had, and
 * one whose log is opened anew is none any more (raft/abstention.ts).
 */
function wouldBeMissed(replica: Replica): boolean {
  if (!replica.isLeader) return false;
  const sound = replica.status().followers.filter(({ voter, state, forgetful }) => {
    return voter && state === 'replicate' && !forgetful;
  });
  return sound.length + 1 < majority(replica.membership.configuration.voters.length);
}

function keyOf(topicId: string, partition: number): string {
  return `${topicId}-${partition}`;
}
