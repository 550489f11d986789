/**
 * One node's access to the controller. Every node follows its log and holds its state. Commands are forwarded to the log's leader
 * over the peer connection. Queries are answered locally, once the state has reached the leader's read index.
 *
 * Commands refer to objects by id. A retried command can still undo a change that was made between its two attempts, so administrative
 * commands carry a `ChangeId`, and are sent only while their client is still waiting: see concurrency/change-origin.ts.
 */
import {
  type ChangeId,
  NO_CLIENT,
  type Origin,
  readChangeId,
  refuseIfAbandoned,
  requireAwaited,
} from '../../concurrency/change-origin.js';
import type { ControllerCommand, KnownNodes } from '../../controller/commands.js';
import type { ControllerState } from '../../controller/controller-state.js';
import { isLevelCommand, levelOf } from '../../controller/command-features.js';
import { guardInternal } from '../../controller/internal-topics.js';
import { VarveError } from '../../errors/errors.js';
import { MINIMUM_LEVEL } from '../../conventions/features.js';
import { resolveLogOptions } from '../../log/resolved-options.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import { includes } from '../../raft/membership.js';
import { majority } from '../../raft/quorum.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { Connection } from '../../rpc/connection.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { type CommandReplyHeader, type ControllerIndexReplyHeader, FrameType } from '../../rpc/protocol.js';
import { type Links, pairsOf } from '../../controller/replica-set.js';
import type { Environment } from '../../system/environment.js';
import { CONTROLLER_LOG, POSITIONS_LOG, type ResolvedNodeOptions } from '../node-options.js';
import { isTiered, splitSettings } from '../partition-settings.js';
import type { Replica } from '../replica/replica.js';
import { TWO_REPLICAS } from '../replica/takeover.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { ConfiguredTopic, ConfiguredTopics } from './configured-topics.js';
import { logOptionsOf, readCommand } from './controller-commands.js';
import type { FeatureHold } from './feature-hold.js';
import { staticTopicId } from './topic-id.js';

const ANSWER_TIMEOUT_MS = 5000;

export interface ControllerParts {
  readonly self: NodeId;
  readonly environment: Environment;
  readonly hold: FeatureHold;
  readonly options: Pick<ResolvedNodeOptions, 'clusterId' | 'objectStore' | 'onEvent'>;
  readonly configured: ConfiguredTopics;
  readonly replica: Replica;
  readonly machine: RunningMachine<ControllerState>;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly areLinked: Links;
  /** Whether a peer has connected so recently that it may not have reached all the others yet. */
  readonly isJoining: (node: NodeId) => boolean;
  /** Called once, when the local state has first caught up with the controller's log. */
  readonly onCurrent: () => void;
  readonly onFatal: (error: unknown) => void;
}

export class Controller {
  readonly machine: RunningMachine<ControllerState>;
  readonly replica: Replica;
  readonly hold: FeatureHold;
  readonly #parts: ControllerParts;
  /** Serializes changes of settings, so that each is validated against the previous ones. */
  #altering: Promise<unknown> = Promise.resolve();
  #wasCurrent = false;
  /** Configured topics that were not registered with the controller at the last check. */
  #unadopted: readonly ConfiguredTopic[];

  constructor(parts: ControllerParts) {
    this.#parts = parts;
    this.machine = parts.machine;
    this.replica = parts.replica;
    this.hold = parts.hold;
    this.#unadopted = parts.configured.all;
  }

  /** The local state, which may lack recently acknowledged commands. */
  get state(): ControllerState {
    return this.machine.machine;
  }

  /** Whether the local state has caught up with the controller's log at least once, so that it lacks only recent changes. */
  get wasCurrent(): boolean {
    return this.#wasCurrent;
  }

  /**
   * Whether the local state has reached the minimum feature level. Every log begins below it: that of a new, a restored or an older
   * cluster. Until then the state may lack the cluster's identity, and `apply` follows the rules of earlier releases.
   */
  get hasBegun(): boolean {
    return this.state.begunLevel >= MINIMUM_LEVEL;
  }

  /** Makes a request wait for `hasBegun`, which needs only a leader of the controller. @throws VarveError NOT_LEADER, which callers retry */
  requireBegun(): void {
    if (!this.hasBegun)
      throw new VarveError('NOT_LEADER', `the cluster is about to begin feature level ${MINIMUM_LEVEL}: retry`);
  }

  /** The highest feature level that has begun, or that every node has announced, including those that are down. */
  get commonLevel(): number {
    const { hold, links } = this.#parts;
    let announced = hold.announced;
    for (const link of links.values()) announced = Math.min(announced, link.featureLevel);
    return Math.max(this.state.begunLevel, announced);
  }

  /**
   * Puts a command into the log, by way of its leader.
   * @param origin the client that has asked for it
   * @throws VarveError TOPIC_EXISTS, UNKNOWN_TOPIC, NOT_ENOUGH_NODES, INVALID_ARGUMENT, CHANGE_FAILED: refused; NOT_LEADER,
   *   CONNECTION_LOST, TIMEOUT, OUTCOME_UNKNOWN …: retriable
   */
  async submit(command: ControllerCommand, origin: Origin, changeId = origin.changeId): Promise<number | null> {
    if (origin !== NO_CLIENT) await this.confirm(origin);
    if (this.#leads) return this.#take(command, changeId);
    const link = this.#leader;
    const level = levelOf(command);
    if (link.featureLevel < level) throw tooOld(level, [link.id]);
    const [answer] = await link.ask(FrameType.Command, changeId ? [command, changeId] : [command], ANSWER_TIMEOUT_MS);
    return answer as CommandReplyHeader[0];
  }

  /**
   * Checks that the controller's leader is reachable, and then that the client still waits for its change. This keeps a node that was cut
   * off from making a change that the client has long given up.
   * @throws VarveError as `submit`
   */
  async confirm(origin: Origin): Promise<void> {
    refuseIfAbandoned(origin);
    // Only a round trip to the leader is needed. Unlike a query, it does not wait for this node to apply the log, which may take long if
    // it lags or has a full disk.
    await (this.#leads ? this.replica.readIndex() : this.#leader.ask(FrameType.ControllerIndex, [], ANSWER_TIMEOUT_MS));
    await requireAwaited(this.#parts.environment, origin);
  }

  /** A linearizable read of the state. @throws VarveError NOT_LEADER … as `submit` */
  async query<T>(read: (state: ControllerState) => T): Promise<T> {
    const readCurrent = (): T => {
      if (!this.#wasCurrent) {
        this.#wasCurrent = true;
        this.#parts.onCurrent();
      }
      return read(this.state);
    };
    if (this.#leads) return askMachine(this.machine, () => this.machine.query(readCurrent));
    const answer = await this.#leader.ask(FrameType.ControllerIndex, [], ANSWER_TIMEOUT_MS);
    const [offset] = answer as ControllerIndexReplyHeader;
    await this.machine.applied(offset);
    return readCurrent();
  }

  /** Like `query`, but fails until all configured topics are registered. @throws VarveError NOT_LEADER … as `submit` */
  queryTopics<T>(read: (topics: ControllerState['topics']) => T): Promise<T> {
    return this.query(({ topics }) => {
      const [missing] = this.#unregistered;
      if (missing === undefined) return read(topics);
      throw new VarveError('NOT_LEADER', `topic "${missing.name}" is not registered with the controller yet: retry`);
    });
  }

  /** Answers a peer's controller request. @returns false for other frames */
  onFrame(frame: Frame, connection: Connection): boolean {
    const { type, correlationId } = frame;
    if (type === FrameType.Command) {
      const [command, changeId] = unpackHeader(frame.header);
      this.#answer(FrameType.CommandReply, correlationId, connection, async () =>
        this.#take(readCommand(command, 'node'), changeId === undefined ? undefined : readChangeId(changeId, Infinity)),
      );
    } else if (type === FrameType.ControllerIndex) {
      this.#answer(FrameType.ControllerIndexReply, correlationId, connection, async () => this.replica.readIndex());
    } else {
      return false;
    }
    return true;
  }

  #answer(type: FrameType, correlationId: number, connection: Connection, find: () => Promise<unknown>): void {
    find().then(
      (value) => connection.reply(type, correlationId, [value]),
      (error: unknown) => {
        if (error instanceof VarveError) connection.replyError(correlationId, error);
        else this.#parts.onFatal(error);
      },
    );
  }

  get #leads(): boolean {
    return this.replica.leader === this.#parts.self;
  }

  /** Configured topics that are not registered with the controller yet. */
  get #unregistered(): readonly ConfiguredTopic[] {
    const { state } = this;
    this.#unadopted = this.#unadopted.filter(({ topicId }) => !state.topicOf(topicId) && !state.isDeleted(topicId));
    return this.#unadopted.filter(({ name }) => !state.topics.has(name));
  }

  #take(command: ControllerCommand, changeId: ChangeId | undefined): Promise<number | null> {
    return askMachine(this.machine, () => this.#judge(command, changeId));
  }

  async #judge(command: ControllerCommand, changeId: ChangeId | undefined): Promise<number | null> {
    // A registration is applied alike at every level.
    const level = command.type === 'register-node' ? 0 : levelOf(command);
    if (level > 0 && !isLevelCommand(command)) this.requireBegun();
    this.#requireCommon(level);
    guardInternal(command, this.state, 'node');
    // Settings that are valid alone may conflict with the defaults.
    if (command.type === 'alter-topic-defaults' || (command.type === 'create-topic' && !command.settings['machine']))
      resolveLogOptions(logOptionsOf({ ...this.state.topicDefaults, ...command.settings }));
    // A tiered topic needs an object store. Configured topics ('adopt-topic') are exempt, since their node checked that at its start.
    const tiers =
      command.type !== 'adopt-topic' && 'settings' in command && isTiered(splitSettings(command.settings).partition);
    if (tiers && this.#parts.options.objectStore === undefined) {
      const advice = `start every node with --object-store; node ${this.#parts.self} has none`;
      throw new VarveError('INVALID_ARGUMENT', `a tiered topic needs an object store: ${advice}`);
    }
    if (this.machine.version < level) await this.machine.upgrade(level);
    if (command.type === 'alter-topic') {
      const altered = this.#altering.then(() => this.#alter(command, changeId));
      this.#altering = altered.catch(() => {});
      return altered;
    }
    if (command.type === 'remove-node') this.#checkMayGo(command.node);
    if (command.type === 'create-topic') this.#checkIsFree(command);
    if (command.type === 'add-partitions') this.#checkInitialVoters(command);
    const places =
      command.type === 'create-topic' || command.type === 'add-partitions' || command.type === 'add-shards';
    return this.#submit(places ? { ...command, nodes: this.#nodesToPlaceOn() } : command, changeId);
  }

  /** Nodes that are down count too, since they would stop at the command when they return. @throws VarveError UNSUPPORTED_VERSION */
  #requireCommon(level: number): void {
    if (level <= this.commonLevel) return;
    const { self, hold, links } = this.#parts;
    const old = [{ id: self, featureLevel: hold.announced }, ...links.values()].filter(
      (node) => node.featureLevel < level,
    );
    throw tooOld(
      level,
      old.map(({ id }) => id),
    );
  }

  async #alter(
    command: ControllerCommand & { type: 'alter-topic' },
    changeId: ChangeId | undefined,
  ): Promise<number | null> {
    // Use a linearizable read, since a new leader may not have applied earlier changes yet.
    const topic = await this.machine.query((state) => state.topicOf(command.topicId));
    // Individually valid settings may conflict.
    resolveLogOptions(logOptionsOf({ ...topic?.settings, ...command.settings }));
    return this.#submit(command, changeId);
  }

  async #submit(command: ControllerCommand, changeId: ChangeId | undefined): Promise<number | null> {
    const answer = await this.machine.submitChange(command, changeId);
    if (answer instanceof VarveError) throw answer;
    if (command.type === 'create-topic' && (command.assignments?.[0]?.length ?? command.replicas) === 2)
      this.#parts.options.onEvent({
        level: 'warn',
        event: 'two-replicas',
        details: { topic: command.name, message: TWO_REPLICAS },
      });
    return answer;
  }

  /** Refuses to remove a node that is unknown, or that is a voter of the controller's log. */
  #checkMayGo(node: NodeId): void {
    const { all } = this.#nodes();
    // A mistyped id must not appear to succeed.
    if (!all.includes(node) && this.state.members.get(node) !== null) {
      const known = [...all].sort((a, b) => a - b).join(', ');
      throw new VarveError('INVALID_ARGUMENT', `node ${node} is not in the cluster; its nodes are ${known}`);
    }
    const { voters } = this.replica.membership.configuration;
    if (node !== this.#parts.self && voters.every(({ id }) => id !== node)) return;
    throw new VarveError('CHANGE_FAILED', `node ${node} has a replica of ${this.replica.name}: ${TAKE_AWAY}`);
  }

  /** Refuses a topic name or id that is taken. A client could guess the ids of configured topics and internal logs. */
  #checkIsFree({ name, topicId }: ControllerCommand & { type: 'create-topic' }): void {
    const { options, configured } = this.#parts;
    // A configured topic exists even before it is registered.
    if (this.#unregistered.some((topic) => topic.name === name))
      throw new VarveError('TOPIC_EXISTS', `topic "${name}" already exists`);
    const taken =
      configured.byId.get(topicId) ??
      [CONTROLLER_LOG, POSITIONS_LOG].find(({ name }) => staticTopicId(options.clusterId, name) === topicId);
    if (taken === undefined) return;
    throw new VarveError(
      'INVALID_ARGUMENT',
      `topic id ${topicId} is in use by topic "${taken.name}": choose a random one`,
    );
  }

  /** Refuses to add partitions to a configured topic if most of its initial voters are gone: they could never elect a leader. */
  #checkInitialVoters({ topicId, partitions }: ControllerCommand & { type: 'add-partitions' }): void {
    const { nodes, members } = this.state;
    const topic = this.state.topicOf(topicId);
    if (topic?.isConfigured !== true || partitions <= topic.partitions.length) return;
    const [initialVoters = []] = topic.partitions;
    const left = initialVoters.filter(([id, directory]) => {
      return members.get(id) !== null && nodes.every((node) => node.id !== id || node.directory === directory);
    });
    if (left.length >= majority(initialVoters.length)) return;
    const why =
      'its new partitions would start on the data directories of the initial voters, and most of those are gone';
    throw new VarveError(
      'CHANGE_FAILED',
      `topic "${topic.name}" is defined in the node configuration: ${why}. Create a new topic`,
    );
  }

  /**
   * The nodes, and the broken links between them, by which new partitions are placed. A missing node is not waited for, since self-healing
   * spreads the partitions when it comes.
   * @throws VarveError NOT_LEADER, which callers retry, while the facts about a connected node are known to be out of date
   */
  #nodesToPlaceOn(): KnownNodes {
    const { areLinked, isJoining } = this.#parts;
    const { nodes } = this.state;
    const known = this.#nodes();
    const unlinked = pairsOf(known.up).filter(([a, b]) => areLinked(a, b) !== true);
    const starting = (node: NodeId, what: string): VarveError =>
      new VarveError('NOT_LEADER', `node ${node} has just started and ${what} yet: retry`);
    // An unregistered node may have a new disk, and replicas would be placed on its old one.
    const unregistered = this.#present.find((member) => !includes(nodes, member));
    if (unregistered !== undefined) throw starting(unregistered.id, 'is not registered with the controller');
    const joining = unlinked.flat().find(isJoining);
    if (joining !== undefined) throw starting(joining, 'has not reached all other nodes');
    return { ...known, ...(unlinked.length > 0 && { unlinked }) };
  }

  #nodes(): KnownNodes {
    const { self, links } = this.#parts;
    return { all: [self, ...links.keys()], up: this.#present.map(({ id }) => id) };
  }

  /**
   * The nodes that can take replicas now, with their current directories. It omits those below the cluster's feature level, which cannot
   * learn of new topics.
   */
  get #present(): Member[] {
    const others = [...this.#parts.links.values()].flatMap(({ id, connectedDirectory: directory, featureLevel }) => {
      return directory === undefined || featureLevel < this.machine.version ? [] : [{ id, directory }];
    });
    return [this.replica.host.self, ...others];
  }

  get #leader(): PeerLink {
    const link = this.#parts.links.get(this.replica.leader);
    if (link === undefined) throw this.replica.notLeader();
    return link;
  }
}

const TAKE_AWAY = '"varve node remove" moves its partitions first';

function tooOld(level: number, nodes: readonly NodeId[]): VarveError {
  const who = `node${nodes.length > 1 ? 's' : ''} ${nodes.join(', ')}`;
  return new VarveError(
    'UNSUPPORTED_VERSION',
    `this needs feature level ${level}: upgrade ${who} first, or run "varve cluster upgrade" if --feature-level holds it back`,
  );
}

/**
 * Runs a client's call on a state machine. If the machine has stopped here, because this node is too old or after an unclean
 * recovery, the node hands over leadership (control-plane.ts) and the client must retry.
 *
 * @param ask its errors are passed on, except the one that stopped the machine
 * @throws VarveError NOT_LEADER if the machine has stopped; CLOSED if the node is stopping
 */
export async function askMachine<T>(
  machine: { readonly ended: VarveError | undefined },
  ask: () => Promise<T>,
): Promise<T> {
  try {
    if (machine.ended !== undefined) throw machine.ended;
    return await ask();
  } catch (error) {
    if (!(error instanceof VarveError) || error !== machine.ended || error.code === 'CLOSED') throw error;
    throw new VarveError('NOT_LEADER', `this node is handing over the leadership; retry: ${error.message}`, {
      cause: error,
    });
  }
}
