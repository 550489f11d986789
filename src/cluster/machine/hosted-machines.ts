/**
 * The state machines of this node's replicas, for topics with a `machine` setting. One is created from its factory when a replica is
 * opened, and again when the replica's log is emptied: after a move to other nodes, or an unclean recovery. It ends with its replica.
 *
 * A replica without a working machine (no factory, or one that threw) still stores and votes, but gives up leadership.
 */
import type { Environment, Timer } from '../../environment.js';
import { VarveError } from '../../errors.js';
import { RunningMachine } from '../../machine/running-machine.js';
import type { SessionRow } from '../../machine/session-table.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import type { NodeId, Sender } from '../../raft/types.js';
import type { ControlPlane } from '../control/control-plane.js';
import type { MachineContext, MachineKind } from '../machine-factories.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { Replica } from '../replica/replica.js';
import { ReplicaMachineLog } from '../replica/replica-machine-log.js';
import type { PeerLink } from '../wire/peer-link.js';

export interface HostedMachinesOptions extends Pick<MachineContext, 'node'> {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Sender;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly plane: ControlPlane;
}

interface Hosted {
  readonly running: RunningMachine<AnyStateMachine>;
  readonly sessionTimeoutMs: number;
  /** On the leader: for each session id, since when its owning process has been disconnected. */
  absentSince: Map<number, number>;
}

export class HostedMachines {
  readonly #options: HostedMachinesOptions;
  readonly #hosted = new Map<Replica, Hosted>();
  /** Deferred starts of the machines whose replicas were opened before `start`; undefined afterwards. */
  #waiting: (() => void)[] | undefined = [];
  #expiry: Timer | undefined;

  constructor(options: HostedMachinesOptions) {
    this.#options = options;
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

  #run(replica: Replica, name: string): void {
    if (replica.stopped !== undefined) return;
    const { environment, options, plane } = this.#options;
    let hosted: Hosted;
    try {
      if (!Object.hasOwn(options.machines, name)) throw new Error('it is missing from the option "machines"');
      hosted = this.#create(replica, options.machines[name]!);
    } catch (cause) {
      const message = `${replica.name}: cannot create a state machine of kind "${name}": ${String(cause)}`;
      const stopped = Promise.resolve(new VarveError('MACHINE_FAILED', message, { cause }));
      plane.watchMachine({ stopped, onSnapshotError: () => {} }, replica);
      return;
    }
    const { running } = hosted;
    this.#hosted.set(replica, hosted);
    this.#expiry ??= environment.every(options.electionMs / 4, () => this.#expireSessions());
    plane.watchMachine(running, replica, (code) => code === 'LOG_TRUNCATED');
    const { machine } = running;
    const untrack =
      typeof machine.memoryBytes === 'function'
        ? this.#options.node.memory.track(name, () => machine.memoryBytes!())
        : undefined;
    void running.stopped.then(({ code }) => {
      untrack?.();
      this.#hosted.delete(replica);
      if (code === 'LOG_TRUNCATED') this.#run(replica, name);
      if (this.#hosted.size > 0) return;
      environment.cancel(this.#expiry);
      this.#expiry = undefined;
    });
  }

  #create(replica: Replica, { create, snapshotBytes, sessionTimeoutMs }: Required<MachineKind>): Hosted {
    const { topic, topicId, partition } = replica.log;
    const machine = create({ topic, topicId, partition, node: this.#options.node });
    const log = new ReplicaMachineLog(replica, { isClaimed: true });
    const running = new RunningMachine(log, machine, { snapshotBytes }, this.#options.environment);
    return { running, sessionTimeoutMs, absentSince: new Map() };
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
