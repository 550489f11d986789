/**
 * Runs a user's state machine in a simulated cluster. Every node applies one extra topic to it, and clients send to the leader,
 * while nodes are killed, partitioned, paused and lose power.
 */
import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import type { MachineSession } from '../../src/cluster/machine/machine-session.js';
import type { Node } from '../../src/cluster/node/node.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import type { RunningMachine } from '../../src/machine/running-machine.js';
import type { AnswerOf, CommandOf, StateMachine } from '../../src/machine/state-machine.js';
import type { Prng } from '../../harness/prng.js';
import { RunError } from '../outcome/outcome.js';
import { isPlain, throughLog } from './plain-data.js';
import { ShadowedMachine } from './shadowed-machine.js';
import type { SimNode } from './sim-node.js';
import { TrialSession } from './trial-session.js';

const shortly = (data: unknown): string => inspect(data, { breakLength: Number.POSITIVE_INFINITY }).slice(0, 100);

export const TRIAL_TOPIC = 'machine';
/** The settings of the machine under test. They are small, so that machines are restored from snapshots, and sessions expire, now and then. */
export const TRIAL_SETTINGS = { snapshotBytes: 4 * 1024, sessionTimeoutMs: 2000 };
const CLIENTS = 3;
const ANSWER_MS = 5000;
const LOOK_AGAIN_MS = 100;
const WAY_MS = 3;
/** Errors with which a machine stops when its node does. */
const EXPECTED: ReadonlySet<string> = new Set(['CLOSED', 'DISK_FAILED', 'DISK_FULL']);

/** Random numbers derived from the seed. */
export type SeededRandom = Pick<Prng, 'next' | 'below' | 'chance' | 'pick'>;

/** A simulated client's clock, network and randomness. For determinism, it must use no others. Only Varve implements it. */
export interface TrialClient<Machine extends StateMachine> {
  /** The client's number, from 1. */
  readonly number: number;
  readonly random: SeededRandom;
  /** True once the faults are over and the client should finish. */
  isStopped(): boolean;
  /** Simulated milliseconds since 1970, by this client's clock. */
  now(): number;
  /** Sleeps in simulated milliseconds. A real timer would make the run nondeterministic. */
  sleep(ms: number): Promise<void>;
  /**
   * Sends a command to the leader.
   * @param body see `Entry.body`
   * @throws VarveError NOT_LEADER, DISK_FULL, OVERLOADED: nothing has happened, and it may be sent again; OUTCOME_UNKNOWN: it may have been
   *   applied, or will be
   */
  submit(command: CommandOf<Machine>, body?: Uint8Array): Promise<AnswerOf<Machine>>;
  /**
   * Opens a session on a random node: see `MachineSession`. It expires 2 s after the leader has lost that node. After OUTCOME_UNKNOWN,
   * SESSION_EXPIRED or CLOSED, open a new one.
   */
  session(): Pick<MachineSession<Machine>, 'submit' | 'close'>;
  /** Reads the leader's state, which includes all commands acknowledged earlier. @throws as `submit` */
  query<T>(read: (machine: Machine) => T): Promise<T>;
}

/** A state machine under test, with its clients and invariants. An exception from any of these functions fails the run. */
export interface MachineTrial<Machine extends StateMachine> {
  /** Creates a machine. Called for each node process and each snapshot test. */
  create(): Machine;
  /** Runs one client. It must return soon after `isStopped`. */
  client(client: TrialClient<Machine>): Promise<void>;
  /** The number of clients. Default 3. */
  readonly clients?: number;
  /** Checks a replica's state after each change. */
  check?(machine: Machine): void;
  /** Checks the state when everything is healed, all clients have ended, and all replicas have converged. */
  checkEnd?(machine: Machine): void;
}

interface Running {
  readonly node: Node;
  readonly environment: Environment;
  readonly machine: RunningMachine<ShadowedMachine>;
  /** The next offset to apply, as of the last observation. */
  seen: number;
}

function checkPlain(what: string, data: unknown): void {
  if (isPlain(data)) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${what} is no plain data: ${inspect(data)} comes out of the log as ${inspect(throughLog(data))}`,
  );
}

export interface TrialContext {
  readonly nodes: readonly SimNode[];
  /** Creates a client's environment. */
  readonly newEnvironment: (name: string) => Environment;
  readonly newRandom: () => Prng;
  readonly fail: (error: unknown) => void;
  /** Writes to the run's log. */
  readonly note: (line: string) => void;
}

export class MachineUnderTrial {
  readonly #trial: MachineTrial<StateMachine>;
  readonly #context: TrialContext;
  readonly #running = new Map<number, Running>();
  readonly #machines = new WeakSet<StateMachine>();
  #isStopped = false;
  /** Numbers of clients that have not returned. */
  readonly #busy = new Set<number>();
  readonly happened = { 'commands answered': 0, 'commands without an answer': 0 };

  constructor(trial: MachineTrial<StateMachine>, context: TrialContext) {
    this.#trial = trial;
    this.#context = context;
  }

  /** The machine factory that the nodes use. */
  createShadowed(): ShadowedMachine {
    return new ShadowedMachine(() => this.#create(), this.#context.fail);
  }

  /** Starts tracking the node's state machine once it exists, which is shortly after the node starts. */
  #findMachine({ id, node, machine: { process } }: SimNode): void {
    if (node === undefined || this.#running.get(id)?.node === node) return;
    const machine = node.machine<ShadowedMachine>(TRIAL_TOPIC, 0).local;
    if (machine === undefined) return;
    this.#running.set(id, { node, environment: process!.environment, machine, seen: 0 });
    void machine.stopped.then((reason) => {
      if (process!.isDead || EXPECTED.has(reason.code)) return;
      this.#context.fail(
        new RunError('crash', `the machine of node ${id} has ended: ${reason.message}`, { cause: reason }),
      );
    });
  }

  #create(): StateMachine {
    const created = this.#trial.create();
    if (this.#machines.has(created)) {
      this.#context.fail(
        new VarveError(
          'INVALID_ARGUMENT',
          'create() has given the same machine twice: each process needs one of its own',
        ),
      );
    }
    this.#machines.add(created);
    return created;
  }

  /** Called after each event of a node. */
  observe(id: number): void {
    this.#findMachine(this.#context.nodes[id - 1]!);
    const running = this.#running.get(id);
    if (running === undefined || running.seen === running.machine.next) return;
    running.seen = running.machine.next;
    try {
      this.#trial.check?.(running.machine.machine.original);
    } catch (cause) {
      const where = `the machine of node ${id}, which has applied everything below offset ${running.seen}`;
      throw new Error(`${where}: ${(cause as Error).message}`, { cause });
    }
  }

  async run(): Promise<void> {
    const { clients = CLIENTS } = this.#trial;
    const numbers = Array.from({ length: clients }, (_, i) => i + 1);
    for (const number of numbers) this.#busy.add(number);
    await Promise.all(
      numbers.map(async (number) => {
        await this.#trial.client(this.#client(number));
        this.#busy.delete(number);
      }),
    );
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** All clients and the sessions of dead processes have ended, and every machine has applied everything. */
  get isQuiet(): boolean {
    return (
      this.#busy.size === 0 &&
      this.#context.nodes.every((node) => {
        const running = this.#runningOn(node);
        if (running === undefined) return false;
        const { log, highWatermark } = running.node.replica(TRIAL_TOPIC, 0);
        const hasOrphans = [...running.machine.sessions.rows].some(
          (session) => this.#running.get(session.node)?.node.incarnation !== session.incarnation,
        );
        return running.machine.next === log.end && highWatermark === log.end && !hasOrphans;
      })
    );
  }

  /** Why `isQuiet` is false, for error messages. */
  get waitsFor(): string {
    return this.#busy.size === 0
      ? 'machines that lag behind'
      : `machine clients that have not returned: ${[...this.#busy].join(' ')}`;
  }

  /** @throws if nothing was tried, replicas differ, or the user's `checkEnd` fails */
  checkEnd(): void {
    if (this.happened['commands answered'] === 0)
      throw new Error('no command was answered: the clients have sent none, or catch an error that every one gets');
    const machines = this.#context.nodes.map((node) => this.#runningOn(node)!.machine.machine);
    const [first, ...others] = machines.map((machine) => machine.snapshot());
    checkPlain('the snapshot', first);
    for (const [i, other] of others.entries()) {
      assert.deepEqual(
        throughLog(other),
        throughLog(first),
        `the machines of nodes 1 and ${i + 2} have applied the same log, and differ`,
      );
    }
    const [difference] = machines.flatMap((machine) => machine.difference() ?? []);
    if (difference !== undefined) throw difference;
    this.#trial.checkEnd?.(machines[0]!.original);
  }

  #runningOn({ id, node }: SimNode): Running | undefined {
    const running = this.#running.get(id);
    return running !== undefined && running.node === node ? running : undefined;
  }

  #client(number: number): TrialClient<StateMachine> {
    const random = this.#context.newRandom();
    const environment = this.#context.newEnvironment(`machine client ${number}`);
    const submit = async (command: unknown, send: () => Promise<unknown>): Promise<unknown> => {
      checkPlain('the command', command);
      const answer = await send();
      this.happened['commands answered']++;
      this.#context.note(`machine client ${number}: ${shortly(command)} was answered ${shortly(answer)}`);
      return answer;
    };
    return {
      number,
      random,
      isStopped: () => this.#isStopped,
      now: () => environment.now(),
      sleep: (ms) => sleep(environment, ms),
      submit: (command, body) =>
        submit(command, () => this.#ask(environment, random, (machine) => machine.submit(command, body))),
      session: () => {
        const hosts = this.#context.nodes.flatMap(({ node, machine }) =>
          node === undefined ? [] : { process: machine.process!, handle: node.machine(TRIAL_TOPIC, 0) },
        );
        const session = new TrialSession(environment, hosts.length === 0 ? undefined : random.pick(hosts));
        return {
          submit: (command, body) => submit(command, () => session.submit(command, body)),
          close: () => session.close(),
        };
      },
      query: (read) => this.#ask(environment, random, (machine) => machine.query(({ original }) => read(original))),
    };
  }

  /** Simulates a request's round trip. A dead or paused process does not answer. */
  async #ask<T>(
    environment: Environment,
    random: Prng,
    call: (machine: RunningMachine<ShadowedMachine>) => Promise<T>,
  ): Promise<T> {
    const leaders = this.#context.nodes
      .flatMap((node) => this.#runningOn(node) ?? [])
      .filter(({ machine }) => machine.isLeading);
    if (leaders.length === 0) {
      await sleep(environment, LOOK_AGAIN_MS);
      throw new VarveError('NOT_LEADER', `${TRIAL_TOPIC}-0: nobody leads at present`);
    }
    const leader = random.pick(leaders);
    return new Promise<T>((resolve, reject) => {
      const timer = environment.after(ANSWER_MS, () => {
        this.happened['commands without an answer']++;
        reject(new VarveError('OUTCOME_UNKNOWN', `${TRIAL_TOPIC}-0: no answer within ${ANSWER_MS} ms`));
      });
      const arrive = (settle: () => void): void => {
        environment.after(random.next() * WAY_MS, () => {
          environment.cancel(timer);
          settle();
        });
      };
      leader.environment.after(random.next() * WAY_MS, () => {
        call(leader.machine).then(
          (answer) => arrive(() => resolve(answer)),
          (error: unknown) => arrive(() => reject(error)),
        );
      });
    });
  }
}
