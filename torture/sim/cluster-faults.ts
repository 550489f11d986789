/**
 * Injects faults into a simulated cluster at random times. Transient faults end after a while. Data is destroyed only while other
 * replicas have it, so a healed cluster must recover fully.
 */
import { Prng } from '../../harness/prng.js';
import type { DiskRot } from './disk-rot.js';
import { EventKind, type EventLoop } from './event-loop.js';
import type { SimHistory } from './sim-history.js';
import { FAST_DISK, type SimMachine, SLOW_DISK } from './sim-machine.js';
import { type SimNetwork, SLOW_LINK } from './sim-network.js';
import type { SimNode } from './sim-node.js';
import type { Choose } from '../twin/twin-file.js';

/**
 * The kinds of faults that the simulator makes; the option `faults` takes some of them:
 * `simulate(1, { faults: faults.filter((name) => name.startsWith('power')) })`.
 */
export const FAULTS = Object.freeze([
  'kill',
  'power-cut',
  'power-cut-of-all',
  /** A clean shutdown. */
  'stop',
  'pause',
  /** A node is paused with SIGSTOP for two to four election timeouts. */
  'long-pause',
  'partition',
  /** One direction of a link is cut. */
  'one-way-cut',
  'slow-link',
  /** Connections are reset, and a firewall refuses new ones. */
  'reset',
  'slow-disk',
  /** One disk call fails with EIO. */
  'disk-error',
  'disk-full',
  /** A wall clock jumps by up to an hour. */
  'clock-jump',
  /** A cut between a client and a node. */
  'client-cut',
  /** A node loses its disk. This fault and the next two strike only while other replicas have all the data. */
  'disk-lost',
  'bit-rot',
  'file-lost',
  /** One node is paused for 35 s while all others lose power. */
  'left-behind',
  /** A node loses its page cache without a reboot, and sometimes its shared memory. */
  'remount',
  /** A node is killed, and its last segment shortened or removed. Here and in `remount`, recovery may be killed too. */
  'tail-lost',
  /** The last fault of a run with relaxed flush: all nodes lose power when idle, and none may report data loss. */
  'idle-power-cut',
  /** A record, a header or a file's length is corrupted on the leader. The consumer reads it again, and must not notice. */
  'rot-under-reader',
] as const);
/** A kind of fault of the simulator. */
export type Fault = (typeof FAULTS)[number];
/** How often each kind of fault was injected. */
export type FaultCounts = Record<Fault, number>;

/** Probability that two faults strike together. */
const TOGETHER = 0.2;
/** Probability that a fault waits for the clients' next burst, and strikes while it is in flight. */
const AIMED = 0.5;
/** The approximate round trip of a write, from a client to the disks of all nodes and back. */
const UNDER_WAY_MS = 4;
/** The probability that a run gets the `left-behind` fault, if power cuts can lose acknowledged records in it. */
const LEFT_BEHIND = 0.25;
const LEFT_BEHIND_MS = 35_000;
/** About as long as a node takes to open its store. */
const OPENING_MS = 40;

/** The faults of what the nodes of a host share. They always strike all of them. */
const OF_HOSTS: readonly Fault[] = ['power-cut', 'slow-disk', 'disk-full', 'clock-jump'];
/** The faults that strike one process or, as often, all those of its host. */
const OF_PROCESSES: readonly Fault[] = ['kill', 'stop', 'pause', 'long-pause'];

/** The faults' names in the history. */
const NAMES = {
  kill: 'kill',
  'power-cut': 'power-cut',
  'power-cut-of-all': 'power-cut',
  stop: 'other',
  pause: 'pause',
  'long-pause': 'pause',
  partition: 'network',
  'one-way-cut': 'network',
  'slow-link': 'network',
  reset: 'network',
  'slow-disk': 'other',
  'disk-error': 'other',
  'disk-full': 'disk-full',
  'clock-jump': 'clock',
  'client-cut': 'network',
  'disk-lost': 'disk-lost',
  'bit-rot': 'other',
  'file-lost': 'other',
  'left-behind': 'power-cut',
  remount: 'power-cut',
  'tail-lost': 'power-cut',
  'idle-power-cut': 'power-cut',
  'rot-under-reader': 'other',
} as const satisfies Record<Fault, string>;

export interface ClusterFaultsParts {
  readonly loop: EventLoop;
  readonly random: Prng;
  readonly network: SimNetwork;
  readonly nodes: readonly SimNode[];
  /** The nodes of each host. Default: every node has a host of its own. */
  readonly hosts?: readonly (readonly SimNode[])[];
  readonly clients: readonly SimMachine[];
  readonly electionMs: number;
  readonly rot: DiskRot;
  /** Partitions of the checked topic. */
  readonly partitions: number;
  readonly leaderOf: (partition: number) => SimNode | undefined;
  /** Makes the partition's consumer read again from this offset. */
  readonly rewind: (partition: number, offset: number) => void;
  /** Whether all Raft groups outside the checked topic can survive the loss of a disk. */
  readonly mayLoseDisk: (node: SimNode) => boolean;
  /** Called before each fault. @returns the node to strike in place of the drawn one */
  readonly aim?: (fault: Fault, drawn: SimNode) => SimNode;
  readonly onDiskLost: (node: SimNode) => void;
  /** Mean time between two faults; 0: none. */
  readonly everyMs: number;
  readonly kinds: readonly Fault[];
  /** The numbers of the faults to inject, from 1; undefined: all. */
  readonly only: readonly number[] | undefined;
  /** The duration of the phase in which faults are injected. */
  readonly simulatedMs: number;
  /** The PRNG for the `left-behind` fault; undefined if power cuts lose no acknowledged records in this run. */
  readonly leftBehind: Prng | undefined;
  /** Whether the node has committed records that are on no other disk. */
  readonly knowsAlone: (node: SimNode) => boolean;
  readonly note: (line: string) => void;
  readonly history: SimHistory;
}

export class ClusterFaults {
  readonly #parts: ClusterFaultsParts;
  readonly #hosts: readonly (readonly SimNode[])[];
  readonly #latched = new Set<SimNode>();
  /** For each paused node or stalled disk, callbacks that record the end of the stall in the history. */
  readonly #still = new Map<SimNode, Set<() => void>>();
  /** Faults that wait for clients to send something. */
  #aimed: (() => void)[] = [];
  #isOver = false;
  /** Nodes that will be killed during their next recovery. */
  readonly #interrupted = new Set<SimNode>();
  /** The schedule has its own PRNG, so that omitting one fault does not change the others. */
  readonly #schedule: Prng;
  #number = 0;
  readonly struck: [number: number, fault: Fault][] = [];
  readonly counts = Object.fromEntries(FAULTS.map((fault) => [fault, 0])) as FaultCounts;

  constructor(parts: ClusterFaultsParts) {
    this.#parts = parts;
    this.#hosts = parts.hosts ?? parts.nodes.map((node) => [node]);
    this.#schedule = new Prng(parts.random.below(2 ** 32));
  }

  begin(): void {
    if (this.#parts.everyMs === 0) return;
    const { kinds } = this.#parts;
    // `left-behind` lasts for most of a run, and has its own PRNG.
    if (kinds.includes('left-behind')) this.#leaveBehind();
    const drawn = kinds.filter((fault) => fault !== 'left-behind' && fault !== 'idle-power-cut');
    if (drawn.length > 0) this.#next(drawn);
  }

  /**
   * Pauses one node while all others lose power, and resumes it after their unclean recovery. It then has committed records that no other
   * node has.
   */
  #leaveBehind(): void {
    const { leftBehind: dice, simulatedMs, nodes, only } = this.#parts;
    const lastMs = simulatedMs - LEFT_BEHIND_MS;
    if (dice === undefined || !dice.chance(LEFT_BEHIND) || lastMs <= 0) return;
    const number = ++this.#number;
    if (only?.includes(number) === false) return;
    const node = dice.pick(nodes);
    const strike = (): void => {
      if (this.#parts.knowsAlone(node)) this.#strike(number, 'left-behind', node);
      else this.#aimed.push(strike);
    };
    this.#after(dice.next() * lastMs, () => this.#aimed.push(strike));
  }

  #next(drawn: readonly Fault[]): void {
    const { everyMs, nodes, only } = this.#parts;
    const schedule = this.#schedule;
    this.#after(-Math.log(1 - schedule.next()) * everyMs, () => {
      if (this.#isOver) return;
      const isAimed = schedule.chance(AIMED);
      const count = schedule.chance(TOGETHER) ? 2 : 1;
      for (let i = 0; i < count; i++) {
        const [fault, node] = [schedule.pick(drawn), schedule.pick(nodes)];
        const number = ++this.#number;
        if (only?.includes(number) === false) continue;
        if (isAimed) this.#aimed.push(() => this.#strike(number, fault, node));
        else this.#strike(number, fault, node);
      }
      this.#next(drawn);
    });
  }

  /** Called when clients send a burst. */
  sending(): void {
    const underWayMs = this.#parts.random.next() * UNDER_WAY_MS;
    for (const strike of this.#aimed.splice(0)) {
      this.#after(underWayMs, () => {
        if (!this.#isOver) strike();
      });
    }
  }

  /** Stops injecting faults and ends the active ones. */
  heal(): void {
    this.#isOver = true;
    const { network, nodes, history } = this.#parts;
    for (const node of nodes) this.#goesOn(node);
    history.add({ op: 'heal' });
    network.heal();
    for (const node of nodes) {
      const { machine } = node;
      machine.disk = FAST_DISK;
      node.faults = undefined;
      machine.fileSystem.foreignBytes = 0;
      machine.process?.resume();
      if (!machine.isPowered) node.powerOn();
      if (this.#latched.has(node)) node.kill();
      this.#startSoon(node);
    }
  }

  /** Whether `cutIdlePower` is among the faults of this run. */
  get cutsIdlePower(): boolean {
    const { everyMs, kinds, only } = this.#parts;
    return everyMs > 0 && kinds.includes('idle-power-cut') && only?.includes(this.#number + 1) !== false;
  }

  /** The last fault of a run: all nodes lose power after the cluster has been healed and idle. */
  cutIdlePower(): void {
    this.#strike(++this.#number, 'idle-power-cut', this.#parts.nodes[0]!);
  }

  /** A node whose disk has failed needs a restart. */
  onDiskFailed(node: SimNode): void {
    this.#parts.history.add({ op: 'fault', fault: 'sync-error', nodes: [node.id] });
    this.restartSoon(node);
  }

  restartSoon(node: SimNode): void {
    this.#latched.add(node);
    this.#after(this.#while(), () => {
      if (!this.#latched.has(node)) return;
      node.kill();
      this.#startSoon(node);
    });
  }

  onEnded(node: SimNode): void {
    this.#startSoon(node);
  }

  #strike(number: number, fault: Fault, drawn: SimNode): void {
    const { random, network, nodes, note, history } = this.#parts;
    const target = this.#parts.aim?.(fault, drawn) ?? drawn;
    const node = fault === 'rot-under-reader' ? this.#rotUnderReader() : target;
    if (node === undefined || !this.#isPossible(fault, node)) return;
    const { machine } = node;
    this.counts[fault]++;
    this.struck.push([number, fault]);
    const others = nodes.filter((each) => each !== node);
    const struck = this.#victimsOf(fault, node);
    history.add({
      op: 'fault',
      fault: NAMES[fault],
      nodes: struck.map(({ id }) => id),
      note: `fault ${number}: ${fault}`,
    });
    note(`fault ${number}: ${fault} (node ${struck.map(({ id }) => id).join(', ')})`);
    switch (fault) {
      case 'kill':
        for (const each of struck) {
          each.kill();
          this.#startSoon(each);
        }
        break;
      case 'power-cut':
        this.#cutPower(struck);
        break;
      case 'power-cut-of-all':
      case 'idle-power-cut':
        for (const host of this.#hosts) this.#cutPower(host);
        break;
      case 'stop':
        for (const each of struck) void each.stop().then(() => this.#startSoon(each));
        break;
      case 'pause':
      case 'long-pause': {
        const ms = fault === 'pause' ? this.#while() : (2 + 2 * random.next()) * this.#parts.electionMs;
        for (const each of struck) this.#pause(each, ms);
        break;
      }
      case 'partition': {
        const side = new Set(this.#hosts.filter(() => random.chance(0.5)).flat());
        for (const a of nodes) {
          for (const b of nodes) if (side.has(a) !== side.has(b)) network.link(a.machine, b.machine).isCut = true;
        }
        this.#after(this.#while(), () => network.heal());
        break;
      }
      case 'one-way-cut': {
        const link = network.link(machine, random.pick(others).machine);
        link.isCut = true;
        this.#after(this.#while(), () => {
          link.isCut = false;
        });
        break;
      }
      case 'slow-link':
        network.link(machine, random.pick(others).machine).speed = SLOW_LINK;
        this.#after(this.#while(), () => network.heal());
        break;
      case 'reset':
        for (const stream of [...network.streams]) {
          if (stream.process.machine === machine && random.chance(0.5)) stream.reset();
        }
        if (!random.chance(0.5)) break;
        // Peers consider the node dead, while it still serves its clients.
        for (const other of others) network.link(other.machine, machine).isRefusing = true;
        this.#after(this.#while(), () => network.heal());
        break;
      case 'slow-disk': {
        const ms = this.#while();
        for (const each of struck) {
          each.machine.disk = SLOW_DISK;
          this.#standsStill(each, ms, () => {
            each.machine.disk = FAST_DISK;
          });
        }
        break;
      }
      case 'disk-error': {
        const operation = random.pick(['write', 'sync'] as const);
        machine.fileSystem.failedWriteShare = (number % 4) / 4;
        node.faults = (call) => {
          if (call.operation !== operation) return undefined;
          node.faults = undefined;
          return 'EIO';
        };
        break;
      }
      case 'disk-full': {
        const bytes = machine.fileSystem.freeSpace().freeBytes - random.pick([0, 4096, 65_536, 300_000]);
        for (const each of struck) each.machine.fileSystem.foreignBytes += bytes;
        this.#after(this.#while(), () => {
          for (const each of struck) each.machine.fileSystem.foreignBytes = 0;
        });
        break;
      }
      case 'clock-jump': {
        const ms = Math.floor((random.next() - 0.5) * 7_200_000);
        for (const each of struck) each.machine.wallOffsetMs += ms;
        break;
      }
      case 'client-cut':
        this.#cutClient(random.pick(this.#parts.clients), machine);
        break;
      case 'left-behind':
        this.#pause(node, LEFT_BEHIND_MS);
        for (const each of others) this.#cutPower([each], () => 0);
        break;
      case 'remount':
        this.#goesOn(node);
        node.remount(chooser(random), random.chance(0.3), random.chance(0.7));
        this.#crashed(node);
        break;
      case 'bit-rot':
      case 'file-lost':
      case 'tail-lost':
      case 'rot-under-reader':
        break;
      case 'disk-lost':
        node.loseDisk();
        this.#latched.delete(node);
        this.#parts.onDiskLost(node);
        this.#startSoon(node);
        break;
    }
  }

  #victimsOf(fault: Fault, node: SimNode): readonly SimNode[] {
    const { nodes, random } = this.#parts;
    if (fault === 'power-cut-of-all' || fault === 'idle-power-cut') return nodes;
    if (fault === 'left-behind') return nodes.filter((each) => each !== node);
    const host = this.#hosts.find((each) => each.includes(node))!;
    if (host.length === 1 || OF_HOSTS.includes(fault)) return host;
    return OF_PROCESSES.includes(fault) && random.chance(0.5) ? host : [node];
  }

  /** Whether the fault can strike now; file damage is also applied here. Data is destroyed only while other replicas have it. */
  #isPossible(fault: Fault, node: SimNode): boolean {
    const { random, rot, nodes } = this.#parts;
    if ((fault === 'one-way-cut' || fault === 'slow-link') && nodes.length === 1) return false;
    if (fault === 'disk-lost') return node.canLoseDisk && rot.isRepaired && this.#parts.mayLoseDisk(node);
    if (fault === 'bit-rot') return rot.flipBit(node, random);
    if (fault === 'file-lost') {
      node.kill();
      this.#startSoon(node);
      return rot.loseFile(node, random);
    }
    if (fault === 'tail-lost') {
      if (node.node === undefined) return false;
      node.kill();
      this.#crashed(node);
      return rot.loseTail(node, random.below(this.#parts.partitions), random);
    }
    return true;
  }

  /** Restarts a node that may have lost data. Sometimes the node is killed again during recovery. */
  #crashed(node: SimNode): void {
    if (this.#parts.random.chance(0.3)) this.#interrupted.add(node);
    this.#startSoon(node);
  }

  /** Corrupts a leader's log and makes the consumer reread the damaged part. @returns that leader, if anything was damaged */
  #rotUnderReader(): SimNode | undefined {
    const { random, rot, partitions, leaderOf, rewind } = this.#parts;
    const partition = random.below(partitions);
    const leader = leaderOf(partition);
    const offset = leader && rot.damageForReader(leader, partition, random);
    if (offset === undefined) return undefined;
    rewind(partition, offset);
    return leader;
  }

  #pause(node: SimNode, ms: number): void {
    const { process } = node.machine;
    process?.pause();
    this.#standsStill(node, ms, () => {
      // If `heal` has already ended this pause, do not resume: the process may be in a later pause.
      if (!this.#isOver) process?.resume();
    });
  }

  /** Stalls a node, and records the duration in the history: it affects what relaxed flush may lose in a power cut. */
  #standsStill(node: SimNode, ms: number, end: () => void): void {
    const { history } = this.#parts;
    const begin = history.now;
    const all = this.#still.get(node) ?? new Set();
    this.#still.set(node, all);
    const tell = (): void => {
      if (all.delete(tell)) history.add({ op: 'fault', fault: 'pause', nodes: [node.id], begin });
    };
    all.add(tell);
    this.#after(ms, () => {
      end();
      // A sync that started on the slow disk stays slow after the fault ends.
      const restMs = (node.machine.process?.syncsUntil ?? 0) - this.#parts.loop.now;
      if (restMs > 0) this.#after(restMs, tell);
      else tell();
    });
  }

  /** Ends the node's stalls early, as when its process dies. */
  #goesOn(node: SimNode): void {
    for (const tell of [...(this.#still.get(node) ?? [])]) tell();
  }

  /** Resets the client's connections, or cuts its link in one or both directions. */
  #cutClient(client: SimMachine, machine: SimMachine): void {
    const { random, network } = this.#parts;
    if (random.chance(0.5)) {
      for (const stream of [...network.streams]) if (stream.process.machine === client) stream.reset();
      return;
    }
    const links = [network.link(client, machine), network.link(machine, client)];
    const cut = random.chance(0.5) ? links : [random.pick(links)];
    for (const link of cut) link.isCut = true;
    this.#after(this.#while(), () => {
      for (const link of cut) link.isCut = false;
    });
  }

  #cutPower(host: readonly SimNode[], choose?: Choose): void {
    const { random } = this.#parts;
    const powered = host.filter(({ machine }) => machine.isPowered);
    if (powered.length === 0) return;
    for (const node of powered) {
      this.#goesOn(node);
      node.cutPower(choose ?? chooser(random), random.chance(0.3));
      this.#latched.delete(node);
    }
    this.#after(this.#while(), () => {
      for (const node of powered) {
        if (!node.machine.isPowered) node.powerOn();
        this.#startSoon(node);
      }
    });
  }

  #startSoon(node: SimNode): void {
    const { random } = this.#parts;
    this.#after(20 + random.next() * random.pick([50, 500, 3000]), () => {
      if (node.isRunning || !node.machine.isPowered) return;
      this.#latched.delete(node);
      this.#parts.note(`start node ${node.id}`);
      node.start();
      if (!this.#interrupted.delete(node)) return;
      this.#after(random.next() * OPENING_MS, () => {
        this.#parts.note(`kill node ${node.id} while it opens`);
        node.kill();
        this.#startSoon(node);
      });
    });
  }

  #while(): number {
    const { random } = this.#parts;
    return random.next() * random.pick([100, 1500, 6000, 15_000]);
  }

  #after(ms: number, task: () => void): void {
    this.#parts.loop.schedule(ms, EventKind.Control, undefined, task);
  }
}

/** A power cut keeps no unsynced data, all of it, or a random part. */
function chooser(random: Prng): Choose {
  const kept = random.pick([0, 1, 0.5, 0.9]);
  return (count) => (kept === 0 ? 0 : kept === 1 ? count - 1 : random.chance(kept) ? random.below(count) : 0);
}
