/**
 * Keeps a client that reconnects from competing with its own lost connection. The session of a failed node outlives it by
 * `sessionTimeoutMs`, with its consumers, unsettled messages and exclusive queues, while its clients are back on other nodes at once.
 *
 * - If the protocol identifies the client, the broker calls `takeOver`, and the shard returns what the earlier connections hold.
 * - Otherwise any newcomer may be that client. So its consumer gets nothing, and a call that would be refused waits, while an *absent*
 *   session uses the queue: one whose process the shard's leader does not hear. Either the leader ends such a session, or its node
 *   returns and reports that it has released its departed clients (departures.ts).
 *
 * Either way the messages return to their places before the client gets later ones. Consumers that are already running are not held up.
 */
import type { Channel, MachineHandle, Node, RunningMachine } from '../../main.js';
import type { Departures } from './departures.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import { leadingMachine, SHARD_TOPIC, askLeader } from './shard-reader.js';
import type { Lifetime } from '../contract/waiting.js';

/** How long the leader delays its answer while absent sessions use the queue, and how often it checks the queue meanwhile. */
const POLL = { totalMs: 1000, stepMs: 200 };

type Request = readonly [queue: number, mayWait: boolean];

/**
 * The absent sessions that a new consumer waits for. The shard starts the consumer when they end. If their nodes return instead,
 * `released` resolves, and the consumer's own node starts it.
 */
export interface SessionWait {
  readonly sessions: readonly number[];
  readonly released: Promise<void>;
}

/** Finds out whether absent sessions use the queues of one shard. */
export class AbsentSessions {
  readonly #node: Node;
  readonly #index: number;
  readonly #handle: MachineHandle<ShardMachine>;
  readonly #departures: Departures;
  readonly #lifetime: Lifetime;
  readonly #channel: Channel<Request, number[]>;

  constructor(node: Node, index: number, departures: Departures, lifetime: Lifetime) {
    this.#departures = departures;
    this.#node = node;
    this.#index = index;
    this.#handle = node.machine(SHARD_TOPIC, index);
    this.#lifetime = lifetime;
    this.#channel = node.channel(`queue-absent-sessions-${index}`);
    this.#channel.serve((request) => this.#serve(request));
  }

  /** False if this node's own replica shows that no session is absent, which saves asking the leader. */
  get mayExist(): boolean {
    const running = this.#handle.local;
    if (running === undefined || running.machine.state.ending.size > 0) return true;
    // A lagging replica may not have the sessions of this node's previous process yet. Those precede this process's sessions in the log, so
    // a replica that has a session of this process has applied them too.
    const isCaughtUp = running.sessions.rows.some(({ incarnation }) => incarnation === this.#node.incarnation);
    return !isCaughtUp || this.#absentIn(running).length > 0;
  }

  /** The absent sessions that use the queue. @throws VarveError CLOSED; OUTCOME_UNKNOWN after 30 s without a leader */
  usersOf(queue: number): Promise<number[]> {
    return this.#ask([queue, false]);
  }

  /** Resolves once no absent session uses the queue. @throws as `usersOf` */
  async whenReleased(queue: number): Promise<void> {
    while (this.mayExist && (await this.#ask([queue, true])).length > 0);
  }

  #ask(request: Request): Promise<number[]> {
    return this.#lifetime.retry(`${SHARD_TOPIC}-${this.#index}`, () =>
      askLeader(this.#channel, this.#handle, this.#index, request),
    );
  }

  #absentIn({ sessions, host }: RunningMachine<ShardMachine>): number[] {
    const { rows } = sessions;
    for (const { node } of rows) this.#departures.checkSilence(node);
    return rows.filter((row) => host?.isAbsent(row) || this.#departures.isAwaited(row.node)).map(({ id }) => id);
  }

  async #serve([queue, mayWait]: Request): Promise<number[]> {
    const { environment } = this.#node;
    const deadline = environment.monotonic() + (mayWait ? POLL.totalMs : 0);
    for (;;) {
      this.#lifetime.check();
      const running = leadingMachine(this.#node, this.#handle, this.#index);
      const { queues, ending } = running.machine.state;
      const absent = [...ending.keys(), ...this.#absentIn(running)];
      const users = absent.filter((session) => queues.get(queue)?.isUsedBy(session));
      if (users.length === 0 || environment.monotonic() >= deadline) return users;
      await this.#lifetime.wait(POLL.stepMs);
    }
  }
}
