/**
 * A controller-owned state machine in a simulated cluster. Its replicas are moved from node to node, while every node
 * submits commands, with and without a session, and runs queries.
 *
 * Invariants: All replicas apply the same commands in the same order, whichever snapshot they began with. No command is
 * applied twice. A session's commands are applied in order and without gaps. A reply has the position of its own
 * command, and a query sees all commands answered before it. In the end every voter has everything, other nodes have
 * nothing, and no session is open.
 */
import assert from 'node:assert/strict';
import type { Prng } from '../../harness/prng.js';
import type { MachineKind } from '../../src/cluster/machine-factories.js';
import type { MachineHandle } from '../../src/cluster/machine/machine-handle.js';
import type { MachineSession } from '../../src/cluster/machine/machine-session.js';
import type { Node } from '../../src/cluster/node/node.js';
import type { Replica } from '../../src/cluster/replica/replica.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import type { Entry, PartedStateMachine, SessionInfo } from '../../src/machine/state-machine.js';
import { isJoint, sameMembers } from '../../src/raft/membership.js';
import type { Member } from '../../src/raft/types.js';
import type { SimNode } from './sim-node.js';

export const MOVED_TOPIC = 'moved';
const REPLICAS = 3;
const POLL_MS = 300;
const MOVE_EVERY_MS = 2500;
const SUBMIT_EVERY_MS = 400;
const EXPECTED: ReadonlySet<string> = new Set(['TIMEOUT', 'OUTCOME_UNKNOWN', 'SESSION_EXPIRED', 'CLOSED']);

/** A command of the test machine. `id` is unique in the run; `number` is its position within its session. */
interface Command {
  readonly id: number;
  readonly number?: number;
}

type Part = readonly [ids: number[], sessions: [number, number][]];

class Sequence implements PartedStateMachine<Command, number, Part> {
  ids: number[] = [];
  /** The next command number of each open session that has submitted a command. */
  sessions = new Map<number, number>();
  readonly #check: (position: number, command: Command, expected: number | undefined) => void;

  constructor(check: (position: number, command: Command, expected: number | undefined) => void) {
    this.#check = check;
  }

  apply(command: Command, { session }: Entry): number {
    const expected = session && (this.sessions.get(session.id) ?? 0);
    if (session !== undefined) this.sessions.set(session.id, expected! + 1);
    this.#check(this.ids.length, command, expected);
    return this.ids.push(command.id) - 1;
  }

  sessionEnded({ id }: SessionInfo): void {
    this.sessions.delete(id);
  }

  answer(): number {
    return this.ids.length;
  }

  *snapshotParts(): Iterable<Part> {
    yield [[], [...this.sessions]];
    for (let at = 0; at < this.ids.length; at += 50) yield [this.ids.slice(at, at + 50), []];
  }

  async restoreParts(parts: AsyncIterable<Part>): Promise<void> {
    this.ids = [];
    this.sessions = new Map();
    for await (const [ids, sessions] of parts) {
      this.ids.push(...ids);
      for (const [id, next] of sessions) this.sessions.set(id, next);
    }
  }
}

export interface MovedMachineOptions {
  readonly nodes: () => readonly SimNode[];
  /** The operator's environment, which never crashes. */
  readonly environment: Environment;
  readonly random: Prng;
  readonly fail: (error: unknown) => void;
  readonly note: (line: string) => void;
}

export class MovedMachine {
  readonly kind: MachineKind = {
    create: () => new Sequence((...applied) => this.#applied(...applied)),
    snapshotBytes: 512,
    sessionTimeoutMs: 3000,
  };
  readonly happened = { 'machine moves': 0, 'machine answers': 0, 'machine sessions expired': 0 };
  readonly #options: MovedMachineOptions;
  /** Command ids by position, from the first replica to apply each. */
  readonly #order: number[] = [];
  readonly #busy = new WeakSet<Node>();
  #lastId = 0;
  /** One past the highest position of an answered command. A later query must see at least this many commands. */
  #answered = 0;
  /** The ids of the nodes that should hold the replicas; empty until the topic has a leader. */
  #wanted: readonly number[] = [];
  #isStopped = false;

  constructor(options: MovedMachineOptions) {
    this.#options = options;
  }

  /** The operator: moves the replicas, and replaces those whose disk was lost. It runs until the simulation ends. */
  async run(): Promise<void> {
    const { environment, random, note } = this.#options;
    for (;;) {
      await sleep(environment, POLL_MS);
      const leader = this.#leader;
      if (leader === undefined) continue;
      if (this.#wanted.length === 0) this.#wanted = leader.membership.configuration.voters.map(({ id }) => id);
      if (this.#isPlaced && !this.#isStopped && random.chance(POLL_MS / MOVE_EVERY_MS)) {
        const ids = this.#options.nodes().map(({ id }) => id);
        const count = ids.length === REPLICAS && this.#wanted.length === REPLICAS ? REPLICAS - 1 : REPLICAS;
        while (ids.length > count) ids.splice(random.below(ids.length), 1);
        this.#wanted = ids;
        this.happened['machine moves']++;
        note(`${MOVED_TOPIC}: moving to ${ids}`);
      }
      try {
        if (this.#members.every(({ directory }) => directory !== '')) leader.assignment.advance(this.#members);
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
      }
    }
  }

  /** Called when the node starts serving. */
  started({ machine: { process } }: SimNode, node: Node): void {
    this.#busy.add(node);
    this.#client(node, process!.environment).then(() => this.#busy.delete(node), this.#options.fail);
  }

  stop(): void {
    this.#isStopped = true;
  }

  get mayLoseDisk(): boolean {
    return this.#wanted.length === REPLICAS && this.#isPlaced;
  }

  /** What the simulation is still waiting for; empty when everything has settled. */
  get waitsFor(): string {
    if (!this.#isPlaced) return `a leader, and the voters ${this.#wanted}`;
    for (const { id, node } of this.#options.nodes()) {
      if (node === undefined || this.#busy.has(node)) return `the client on node ${id}`;
      if (!this.#wanted.includes(id)) {
        if ((replicaOn(node)?.log.end ?? 0) > 0) return `node ${id} to drop its replica`;
        continue;
      }
      const running = replicaOn(node) && node.machine<Sequence>(MOVED_TOPIC, 0).local;
      if (running?.next !== this.#leader!.log.end) return `the machine of node ${id}`;
      if (running.sessions.rows.length > 0) return 'sessions to end';
    }
    return '';
  }

  checkEnd(): void {
    for (const { id, node } of this.#options.nodes().filter(({ id }) => this.#wanted.includes(id))) {
      const { ids, sessions } = node!.machine<Sequence>(MOVED_TOPIC, 0).local!.machine;
      assert.deepEqual(ids, this.#order, `the moved machine of node ${id} has other commands`);
      assert.equal(sessions.size, 0, `the moved machine of node ${id} missed the end of a session`);
    }
  }

  get #leader(): Replica | undefined {
    const awake = this.#options.nodes().filter(({ machine }) => !machine.process?.isPaused);
    const leaders = awake.flatMap(({ node }) => (node && replicaOn(node)) ?? []).filter(({ mayRead }) => mayRead);
    return leaders.sort((a, b) => b.term - a.term)[0];
  }

  /** The wanted voters, with their current data directories. */
  get #members(): Member[] {
    const nodes = this.#options.nodes().filter(({ id }) => this.#wanted.includes(id));
    return nodes.map(({ id, directory }) => ({ id, directory }));
  }

  get #isPlaced(): boolean {
    const leader = this.#leader;
    if (leader === undefined || leader.term < this.#highestTerm) return false;
    const { configuration, committed } = leader.membership;
    const isSettled = committed && !isJoint(configuration) && configuration.learners.length === 0;
    return isSettled && sameMembers(configuration.voters, this.#members);
  }

  /** The highest term among the wanted voters only: a deposed leader may still show an older membership. */
  get #highestTerm(): number {
    const nodes = this.#options.nodes().filter(({ id }) => this.#wanted.includes(id));
    return Math.max(...nodes.map(({ node }) => (node && replicaOn(node))?.term ?? 0));
  }

  #applied(position: number, { id, number }: Command, expected: number | undefined): void {
    const fail = (problem: string): void => this.#options.fail(new Error(`${MOVED_TOPIC}: command ${id} ${problem}`));
    if (number !== expected) fail(`is number ${number} of its session, but ${expected} is next`);
    if (position === this.#order.length) {
      if (this.#order.includes(id)) fail('is applied twice');
      this.#order.push(id);
    }
    if (this.#order[position] !== id)
      fail(`is at position ${position}, where another replica has ${this.#order[position]}`);
  }

  async #client(node: Node, environment: Environment): Promise<void> {
    const { random } = this.#options;
    while (node.cluster.view.topic(MOVED_TOPIC) === undefined) {
      // All nodes try to create the topic; one succeeds.
      await node.cluster
        .createTopic(MOVED_TOPIC, { machine: 'sequence', replicas: REPLICAS })
        .catch((error: unknown) => {
          if (!(error instanceof VarveError)) throw error;
        });
      await sleep(environment, POLL_MS);
    }
    const handle = node.machine<Sequence>(MOVED_TOPIC, 0);
    const pending: Promise<void>[] = [];
    while (!this.#isStopped) {
      const session = handle.session();
      for (let number = 0; !this.#isStopped && session.ended === undefined && number < 40; ) {
        for (let burst = random.below(4); burst > 0; burst--) {
          const command = { id: ++this.#lastId, number: number++ };
          pending.push(this.#guard(node, this.#expect(command, session.submit(command))));
          if (command.id % 5 === 0) pending.push(this.#guard(node, this.#askAfter(command, session)));
          if (random.chance(0.5)) await sleep(environment, random.next() * 3);
        }
        if (random.chance(0.3)) pending.push(this.#guard(node, this.#call(handle)));
        await sleep(environment, random.next() * 2 * SUBMIT_EVERY_MS);
      }
      if (session.ended?.code === 'SESSION_EXPIRED') this.happened['machine sessions expired']++;
      await session.close();
    }
    await Promise.all(pending);
  }

  #askAfter({ id }: Command, session: MachineSession<Sequence>): Promise<void> {
    const check = (count: number): void =>
      assert(this.#order.slice(0, count).includes(id), `a question missed command ${id} of its session`);
    return session.ask(undefined).then(check);
  }

  /** Submits a command without a session or runs a query, at random. */
  #call(handle: MachineHandle<Sequence>): Promise<void> {
    if (this.#options.random.chance(0.5)) {
      const command = { id: ++this.#lastId };
      return this.#expect(command, handle.submit(command));
    }
    const before = this.#answered;
    return handle
      .ask(undefined)
      .then((count) => assert(count >= before, `a question saw ${count} of ${before} commands`));
  }

  #expect({ id }: Command, answer: Promise<number>): Promise<void> {
    return answer.then((position) => {
      assert.equal(this.#order[position], id, `command ${id} got the answer of another one`);
      this.#answered = Math.max(this.#answered, position + 1);
      this.happened['machine answers']++;
    });
  }

  /** Fails the run if a call rejects with an unexpected error. DISK_FAILED is expected only on a node whose own disk has failed. */
  #guard(node: Node, call: Promise<void>): Promise<void> {
    return call.catch((error: unknown) => {
      const code = error instanceof VarveError ? error.code : '';
      if (code === 'DISK_FAILED' && node.status().diskFailure !== '') return;
      if (!EXPECTED.has(code)) this.#options.fail(error);
    });
  }
}

function replicaOn(node: Node): Replica | undefined {
  return node.replicas.find(({ log }) => log.topic === MOVED_TOPIC);
}
