/**
 * The state machines of this node's replicas, for topics with a `machine` setting. One is created from its factory when a replica is
 * opened, and again when the replica's log is emptied: after a move to other nodes, or an unclean recovery. It ends with its replica.
 *
 * A replica without a working machine (no factory, or one that threw) still stores and votes, but gives up leadership. Calls wait for the
 * next leader, unless no replica has a working machine.
 */
import { refuseEarly } from './command-gate.js';
import { isInternal } from '../../controller/internal-topics.js';
import { type Environment, sleep, type Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { messageOf, stackOf } from '../../machine/mistakes.js';
import { RunningMachine } from '../../machine/running-machine.js';
import type { SessionRow } from '../../machine/session-table.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { membersOf } from '../../raft/membership.js';
import type { NodeId, Sender } from '../../raft/types.js';
import type { Store } from '../../store/store.js';
import { TABLE_MACHINE_OPTIONS, TableMachine } from '../../table-leader/table-machine.js';
import { DEFAULT_SEGMENT_BYTES, FIXED_SEGMENTS } from '../../table-leader/value-reclaimer.js';
import { TABLE_MACHINE } from '../../conventions/topic-name.js';
import type { ControlPlane } from '../control/control-plane.js';
import { type Finding, found } from '../finding.js';
import type { MachineContext, ResolvedMachineKind } from '../machine-factories.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { Replica } from '../replica/replica.js';
import { ReplicaMachineLog } from '../replica/replica-machine-log.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { Channel } from './channels.js';
import { type MachineReport, ReplicaComparison } from './replica-comparison.js';
import { TableErasures } from './table-erasures.js';

const REPORT_CHANNEL = '__machine_report';
/** How many election timeouts a node has to report on its machine. */
const REPORT_ELECTIONS = 2;
/** Calls are refused this late, so that a caller who repeats them at once cannot starve the event loop. */
const REFUSAL_MS = 50;
const REPEATED_MISTAKE_MS = 60_000;
const TABLE_PIN_IDLE_MS = 5 * 60_000;

type ReportRequest = readonly [topic: string, partition: number, topicId: string, checkOffset: number | undefined];

export interface HostedMachinesOptions extends Pick<MachineContext, 'node'> {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Sender;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly plane: ControlPlane;
  readonly store: Store;
}

interface Hosted {
  readonly running: RunningMachine<AnyStateMachine>;
  readonly comparison: ReplicaComparison;
  readonly sessionTimeoutMs: number;
  /** On the leader: for each session id, since when its owning process has been disconnected. */
  absentSince: Map<number, number>;
}

export class HostedMachines {
  readonly #options: HostedMachinesOptions;
  readonly #erasures: TableErasures;
  readonly #hosted = new Map<Replica, Hosted>();
  /** The machines that were stopped by their own code, by the lack of it, or by corruption that no replica can repair. */
  readonly #failures = new WeakMap<Replica, VarveError>();
  /** Deferred starts of the machines whose replicas were opened before `start`; undefined afterwards. */
  #waiting: (() => void)[] | undefined = [];
  #expiry: Timer | undefined;

  constructor(options: HostedMachinesOptions) {
    this.#options = options;
    this.#erasures = new TableErasures(options.node, options.store, options.options.electionMs);
  }

  /** Called when a replica is opened, before clients can write to it. */
  opened(replica: Replica): void {
    const kind = this.#options.plane.topicOf(replica.log.topicId)?.partitionSettings.machine;
    if (kind === undefined || replica.isMachine) return;
    replica.isMachine = true;
    if (this.#waiting === undefined) this.#run(replica, kind);
    else this.#waiting.push(() => this.#run(replica, kind));
  }

  /** Factories are called from the next turn on, so that they can use the node that `Node.start` returns. */
  start(): void {
    this.#channel.serve((request) => this.#report(request));
    this.#erasures.serve();
    const runWaiting = (): void => {
      const waiting = this.#waiting!;
      this.#waiting = undefined;
      for (const run of waiting) run();
    };
    if (this.#waiting!.length === 0) runWaiting();
    else this.#options.environment.nextTurn(runWaiting);
  }

  /** The machine that runs on a replica, if any. */
  of(replica: Replica): RunningMachine<AnyStateMachine> | undefined {
    const running = this.#hosted.get(replica)?.running;
    return running?.ended === undefined ? running : undefined;
  }

  get findings(): Finding[] {
    return [...this.#differences(), ...this.#unreclaimedTables()];
  }

  #unreclaimedTables(): Finding[] {
    return [...this.#hosted].flatMap(([{ name }, { running }]) => {
      const failure = running.machine instanceof TableMachine ? running.machine.reclaimingFailure : undefined;
      return failure === undefined ? [] : found('table-not-reclaimed', [name], { detail: failure.message });
    });
  }

  /** Any replica may be the wrong one, so the remedy names them all. */
  #differences(): Finding[] {
    const differing = [...this.#hosted].flatMap(([replica, { comparison }]) => (comparison.differs ? [replica] : []));
    const nodes = [...new Set(differing.flatMap((replica) => this.#peersOf(replica))), this.#options.self.id];
    const names = differing.map(({ name }) => name);
    return found('machine-replicas-differ', names, { nodes, detail: nodes.join(', ') });
  }

  /**
   * Refuses a command that grows its machine during the memory alarm. The alarm covers the cluster, so the submitting node decides,
   * before a session numbers the command. Without `grows` any command may, and all are refused once a heap is nearly full.
   * @returns a promise that rejects; undefined if the command may be submitted
   */
  refuseGrowth(topic: string, command: unknown): Promise<never> | undefined {
    const { environment, node, options, plane } = this.#options;
    const { heapAlarm } = node.memory;
    const alarm = heapAlarm ?? node.memory.alarm;
    if (alarm === undefined) return undefined;
    const name = plane.topics.get(topic)?.partitionSettings.machine ?? '';
    const grows = options.machines[name]?.grows ?? (() => heapAlarm !== undefined && !isInternal(topic, name));
    let error: VarveError;
    try {
      if (!grows(command as never)) return undefined;
      error = new VarveError(
        'OVERLOADED',
        `topic "${topic}": the command may grow the state machine, and was not applied: ${alarm}`,
      );
    } catch (cause) {
      error = new VarveError('INVALID_ARGUMENT', `topic "${topic}": grows() failed: ${messageOf(cause)}`, { cause });
    }
    return sleep(environment, REFUSAL_MS).then(() => Promise.reject(error));
  }

  /** The error for a call that finds no machine on its leader: NOT_LEADER while another replica may take over. */
  async refusal(replica: Replica): Promise<VarveError> {
    const { environment, self } = this.#options;
    const cause = this.#failures.get(replica);
    if (cause === undefined || (await this.#mayRunElsewhere(replica))) {
      const message = `${replica.name}: the state machine is not running on node ${self.id}`;
      return new VarveError('NOT_LEADER', cause === undefined ? message : `${message}: ${cause.message}`, { cause });
    }
    await sleep(environment, REFUSAL_MS);
    if (cause.code === 'CORRUPT_LOG') return cause;
    const frame = cause.cause === undefined ? '' : (stackOf(cause)?.match(/^ +( at .*)/m)?.[1] ?? '');
    const remedy = 'No reachable replica runs it. The log is intact: restart the nodes with code that can apply it';
    return new VarveError(cause.code, `${cause.message}${frame}. ${remedy}`, { cause });
  }

  /** A node that is down would throw at the same entry, but it may have a factory that this node lacks. */
  async #mayRunElsewhere(replica: Replica): Promise<boolean> {
    const { options, plane, links } = this.#options;
    const hasFactory = Object.hasOwn(
      options.machines,
      plane.topicOf(replica.log.topicId)?.partitionSettings.machine ?? '',
    );
    const nodes = this.#peersOf(replica).filter((node) => !hasFactory || links.get(node)?.isUp('control'));
    const reports = await Promise.all(nodes.map((node) => this.#reportOf(replica, node)));
    return reports.some((report) => report?.hasFailed !== true);
  }

  get #channel(): Channel<ReportRequest, MachineReport | undefined> {
    return this.#options.node.channel(REPORT_CHANNEL);
  }

  #peersOf({ membership }: Replica): NodeId[] {
    const nodes = membersOf(membership.configuration).map(({ id }) => id);
    return nodes.filter((id) => id !== this.#options.self.id);
  }

  /** Undefined if the node is silent, slow, or of a release that does not serve the channel. */
  async #reportOf({ log }: Replica, node: NodeId, offset?: number): Promise<MachineReport | undefined> {
    if (this.#channel.silentMs(node) > this.#options.options.electionMs) return undefined;
    const request: ReportRequest = [log.topic, log.partition, log.topicId, offset];
    return this.#inTime((signal) => this.#channel.request(node, request, { signal }));
  }

  async #report([topic, partition, topicId, offset]: ReportRequest): Promise<MachineReport | undefined> {
    const replica = this.#options.node.replica(topic, partition);
    if (replica.log.topicId !== topicId) return undefined;
    const running = this.of(replica);
    if (running === undefined) return { hasFailed: this.#failures.has(replica) };
    if (offset !== undefined) await this.#inTime((signal) => running.applied(offset + 1, { signal }));
    return { hasFailed: false, version: running.machine.version ?? 1, digest: running.digest };
  }

  /** @returns undefined if the wait fails or takes too long for a report */
  async #inTime<T>(wait: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    const { environment, options } = this.#options;
    const aborter = new AbortController();
    const timer = environment.after(REPORT_ELECTIONS * options.electionMs, () => aborter.abort());
    const result = await wait(aborter.signal).catch(() => undefined);
    environment.cancel(timer);
    return result;
  }

  #run(replica: Replica, name: string): void {
    if (replica.stopped !== undefined) return;
    const { environment, options, plane } = this.#options;
    let hosted: Hosted;
    try {
      if (name === TABLE_MACHINE) hosted = this.#createTable(replica);
      else if (Object.hasOwn(options.machines, name)) hosted = this.#create(replica, options.machines[name]!);
      else throw new Error('it is missing from the option "machines"');
    } catch (cause) {
      const message = `${replica.name}: cannot create a state machine of kind "${name}": ${String(cause)}`;
      const failure = new VarveError('MACHINE_FAILED', message, { cause });
      this.#failures.set(replica, failure);
      const stopped = Promise.resolve(failure);
      plane.watchMachine({ stopped, onSnapshotError: () => {} }, replica);
      return;
    }
    const { running } = hosted;
    this.#hosted.set(replica, hosted);
    this.#expiry ??= environment.every(options.electionMs / 4, () => {
      this.#expireSessions();
      for (const { comparison } of this.#hosted.values()) comparison.tick();
    });
    plane.watchMachine(running, replica, (code) => code === 'LOG_TRUNCATED');
    const { machine } = running;
    const untrack =
      typeof machine.memoryBytes === 'function'
        ? this.#options.node.memory.track(name, () => running.memoryBytes)
        : undefined;
    const refusesGrowth = name === TABLE_MACHINE || options.machines[name]?.grows !== undefined;
    const isBounded = isInternal(replica.log.topic, name) || (refusesGrowth && untrack !== undefined);
    const unguard = isBounded ? undefined : this.#options.node.memory.guardHeap(name);
    void running.stopped.then((reason) => {
      const { code } = reason;
      if (code === 'MACHINE_FAILED' || code === 'UNSUPPORTED_VERSION' || code === 'CORRUPT_LOG')
        this.#failures.set(replica, reason);
      untrack?.();
      unguard?.();
      this.#hosted.delete(replica);
      if (code === 'LOG_TRUNCATED') this.#run(replica, name);
      if (this.#hosted.size > 0) return;
      environment.cancel(this.#expiry);
      this.#expiry = undefined;
    });
  }

  #create(replica: Replica, { create, snapshotBytes, sessionTimeoutMs }: ResolvedMachineKind): Hosted {
    const { topic, topicId, partition } = replica.log;
    const machine = create({ topic, topicId, partition, node: this.#options.node });
    const log = new ReplicaMachineLog(replica, { isClaimed: true });
    const { environment, options } = this.#options;
    const running = new RunningMachine(log, machine, { snapshotBytes }, environment);
    const event = (level: NodeEvent['level'], name: string, details: NodeEvent['details']): void =>
      options.onEvent({ level, event: name, details });
    const comparison = new ReplicaComparison({
      environment,
      replica,
      running,
      event,
      peers: () => this.#peersOf(replica),
      reportOf: (node, offset) => this.#reportOf(replica, node, offset),
    });
    const quietUntil = new Map<string, number>();
    running.host = {
      beforeSnapshot: (isForced) => comparison.beforeSnapshot(isForced),
      beforeUpgrade: (version) => comparison.beforeUpgrade(version),
      featureLevel: () => this.#options.plane.controller.commonLevel,
      refuse: (command) => refuseEarly(topic, command, this.#options.plane.controller.machine.version),
      isAbsent: (session) => !this.#isConnected(session) || this.#channel.silentMs(session.node) > options.electionMs,
      onMistake: (callback, cause) => {
        if (environment.monotonic() < (quietUntil.get(callback) ?? 0)) return;
        quietUntil.set(callback, environment.monotonic() + REPEATED_MISTAKE_MS);
        const message = `${replica.name}: ${callback} failed, and the state machine continues: ${messageOf(cause)}`;
        event('error', 'machine-callback-failed', { partition: replica.name, message, stack: stackOf(cause) });
      },
    };
    return { running, comparison, sessionTimeoutMs, absentSince: new Map() };
  }

  #createTable(replica: Replica): Hosted {
    const { environment, node, plane } = this.#options;
    const { topic, topicId, options } = replica.log;
    const isFixed = plane.topicOf(topicId)?.properties[FIXED_SEGMENTS] !== undefined;
    const table = new TableMachine({
      name: topic,
      environment,
      memory: node.memory,
      segmentBytes: options.segmentBytes,
      growsSegments: options.segmentBytes === DEFAULT_SEGMENT_BYTES && !isFixed,
      log: replica.log,
      nodes: this.#erasures.nodesOf(replica),
      pinIdleMs: TABLE_PIN_IDLE_MS,
      keepHeadroom: () => node.keepHeadroom([topic]),
      readFailure: (error) => replica.readFailure(error),
    });
    // A table's sessions belong to no node, and it ends them itself.
    const hosted = this.#create(replica, { ...TABLE_MACHINE_OPTIONS, create: () => table, sessionTimeoutMs: Infinity });
    table.attach(hosted.running as RunningMachine<TableMachine>);
    return hosted;
  }

  /** Ends the sessions whose process has been disconnected for too long. A new leader restarts the timeouts. */
  #expireSessions(): void {
    const now = this.#options.environment.monotonic();
    for (const hosted of this.#hosted.values()) {
      const { running, sessionTimeoutMs, absentSince } = hosted;
      hosted.absentSince = new Map();
      if (!running.isLeading) continue;
      for (const session of running.sessions.rows) {
        if (this.#isConnected(session)) continue;
        const since = absentSince.get(session.id) ?? now;
        hosted.absentSince.set(session.id, since);
        // If ending the session fails, the next check or the next leader repeats it.
        if (now - since >= sessionTimeoutMs) running.endSession([session.id, session.nonce]).catch(() => {});
      }
    }
  }

  #isConnected({ node, incarnation }: SessionRow): boolean {
    const { self, links } = this.#options;
    if (node === self.id) return incarnation === self.incarnation;
    const link = links.get(node);
    return link?.isUp('control') === true && link.peer?.incarnation === incarnation;
  }
}
