/**
 * Decides what self-healing does next (docs/guides/self-healing.md). Pure. The goals, in order of priority:
 *
 *   1. replace the voters whose disk was replaced, or whose node is gone
 *   2. move replicas off a disk that is filling
 *   3. spread the partitions that have several replicas in one rack, or on one machine or disk
 *   4. give new nodes their share
 *
 * Every move replaces one voter of a partition whose majority is in sync. Its result passes the check of ../replica-set.ts, and it
 * goes to a disk with room. That check lets no move crowd a partition more, and goal 3 always crowds it less, so the goals cannot undo
 * each other.
 */
import { invariant } from '../../errors/errors.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { DEFAULT_REPLICAS } from '../records.js';
import { fromHealing, type HealingMove, type NamedPlace, partitionKey } from '../moves.js';
import { addReplicas, type Candidate, PARTNER_ADVANTAGE } from '../placement.js';
import { nodesOnDisk } from '../colocation.js';
import type { Improvement } from '../failure-domains.js';
import { describeObjection } from '../replica-set.js';
import { cheapest, Layout, type Slot, Tally } from './layout.js';
import { nextForCounts } from './replica-plan.js';
import { AMPLE_FREE, type DiskSpace, roomOn } from './room.js';
import { isPresent, type NodeFacts, SurveyedNodes } from './surveyed-nodes.js';
import { minimizesPartners, teamsOf } from './teams.js';
import { admit, MOVES_MAX } from './throttle.js';

/** A disk gives replicas away below this share of free space. The gap to `AMPLE_FREE` keeps replicas from moving back and forth. */
const FILLING_FREE = 0.15;

export interface PartitionFacts extends NamedPlace {
  /** The partition's size. Undefined if it has no leader, and none of its replicas has reported the size. */
  readonly bytes: number | undefined;
  /** 0 if there is none. */
  readonly leader: number;
  readonly voters: readonly number[];
  /** The voters whose replica is in an earlier data directory of their node. */
  readonly lost: readonly number[];
  readonly inSync: readonly number[];
  /** Something else is changing the partition's replicas. */
  readonly isBusy: boolean;
  /** The partition does not move for the sake of balance. */
  readonly isPinned: boolean;
  /**
   * Whether the partition may be moved to spread its replicas over more racks or machines. False if an operator has chosen its voters, or
   * below feature level 10.
   */
  readonly maySpread: boolean;
}

export interface ClusterFacts {
  readonly nodes: readonly NodeFacts[];
  readonly partitions: readonly PartitionFacts[];
  readonly running: readonly HealingMove[];
  /** The node ids that two processes have claimed lately. */
  readonly twins: readonly number[];
}

export interface HealingPlan {
  /** Why nothing may move; empty if it may. */
  readonly halt: string;
  /** The moves to make, the most urgent first. A new node's share is planned a few moves at a time. */
  readonly moves: readonly HealingMove[];
  /** The moves that are needed and cannot be made, as sentences for an operator. */
  readonly obstacles: readonly string[];
  /** The new nodes that can get no more replicas. */
  readonly served: readonly number[];
  readonly takeovers?: readonly Takeover[];
  /** Set while a partition's replicas could be spread over more racks or machines, even if no move is possible yet. */
  readonly isCrowded?: true;
}

/** A partition that has lost one of two replicas, and continues from the other if that has every committed record. */
export interface Takeover extends Pick<PartitionFacts, 'topicId' | 'partition'> {
  readonly survivor: number;
  readonly from: number;
  readonly to: number;
}

export function isFilling(disk: DiskSpace | null): boolean {
  return disk !== null && disk.freeBytes < FILLING_FREE * disk.totalBytes;
}

export function planHealing(facts: ClusterFacts): HealingPlan {
  const { nodes, partitions, twins } = facts;
  // A node is missed no longer once it is left only in logs that are on every node, as a new cluster's internal logs are.
  const holders = new Set(partitions.flatMap(({ voters }) => (voters.length < nodes.length ? voters : [])));
  const missing = nodes.filter((node) => !isPresent(node) && holders.has(node.id)).map(({ id }) => id);
  const halted = (halt: string): HealingPlan => ({ halt, moves: [], obstacles: [], served: [] });
  if (twins.length > 0) return halted(`two processes claim node id ${twins.join(', ')}: stop the wrong one`);
  if (missing.length > Math.max(1, nodes.length / 3))
    return halted(`nodes ${missing.join(', ')} of ${nodes.length} are missing: start them, or run "varve node remove"`);
  return new Planner(facts).make(missing.length === 0);
}

/** The first of the planned moves that may run beside the `running` ones. */
export function movesToStart(planned: readonly HealingMove[], { running, partitions }: ClusterFacts): HealingMove[] {
  // The move of a leaderless partition copies nothing, and must not hold up the others.
  const led = new Set(partitions.filter(({ leader }) => leader !== 0).map(partitionKey));
  const admitted = admit([...running, ...planned].map(fromHealing), (move) => led.has(partitionKey(move)));
  const keys = new Set(admitted.map(partitionKey));
  return planned.filter((move) => keys.has(partitionKey(move)));
}

class Planner {
  readonly #nodes: ReadonlyMap<number, NodeFacts>;
  readonly #survey: SurveyedNodes;
  readonly #layout: Layout;
  readonly #facts = new Map<Slot, PartitionFacts>();
  /** The partitions with a running or planned move. */
  readonly #moving = new Set<Slot>();
  /** By node id: the nodes on its disk, and the bytes that moves bring to that disk. */
  readonly #onDisk: ReadonlyMap<number, readonly number[]>;
  readonly #incomingBytes = new Tally<number>();
  /** The nodes that are a voter of any partition, including the internal logs. */
  readonly #holders: ReadonlySet<number>;
  /** The targets of the running and planned moves. */
  readonly #receivers = new Set<number>();
  readonly #moves: HealingMove[] = [];
  readonly #takeovers: Takeover[] = [];
  /** The names of the partitions that cannot move, by cause. */
  readonly #obstacles = new Map<string, string[]>();
  /** The nodes to which a move would spread a partition's replicas over more racks or machines. */
  readonly #wanted = new Set<number>();

  constructor({ nodes, partitions, running }: ClusterFacts) {
    this.#nodes = new Map(nodes.map((node) => [node.id, node]));
    this.#onDisk = new Map(nodes.map(({ id }) => [id, nodesOnDisk(nodes, id)]));
    this.#holders = new Set(partitions.flatMap(({ voters }) => voters));
    this.#survey = new SurveyedNodes(nodes);
    const placed = partitions.map(({ topic, partition, bytes = 0, voters: replicas, isPinned: isFixed }) => {
      return { topic, partition, bytes, replicas, learners: [], isFixed, isInternal: isInternalTopic(topic) };
    });
    this.#layout = new Layout(nodes, placed);
    const moves = new Map(running.map((move) => [partitionKey(move), move]));
    for (const [i, slot] of this.#layout.slots.entries()) {
      this.#facts.set(slot, partitions[i]!);
      const move = moves.get(partitionKey(partitions[i]!));
      if (move !== undefined) this.#count(slot, move);
    }
  }

  make(isComplete: boolean): HealingPlan {
    const { slots } = this.#layout;
    for (const isInternal of [true, false]) {
      for (const slot of slots) if (slot.source.isInternal === isInternal) this.#repair(slot);
    }
    for (const node of this.#nodes.values()) if (isFilling(node.disk)) this.#relieve(node);
    for (const slot of slots) this.#spread(slot);
    const served = isComplete && this.#moves.length === 0 ? this.#share() : [];
    const obstacles = Array.from(this.#obstacles, ([cause, [first, ...others]]) => {
      return `${first}${others.length > 0 ? ` and ${others.length} more` : ''} cannot move: ${cause}`;
    });
    return {
      halt: '',
      moves: this.#moves,
      obstacles: [...obstacles, ...this.#describeUnlinkedNewcomers()],
      served,
      ...(this.#wanted.size > 0 && { isCrowded: true }),
      ...(this.#takeovers.length > 0 && { takeovers: this.#takeovers }),
    };
  }

  #repair(slot: Slot): void {
    const facts = this.#facts.get(slot)!;
    const { topicId, partition, voters, lost, inSync, isBusy, leader } = facts;
    // A log that is on every node keeps a gone node's vote. That needs no remedy while it has the usual number of replicas.
    const mayKeepGone = voters.length >= this.#nodes.size && inSync.length >= DEFAULT_REPLICAS;
    const members = voters.flatMap((id) => this.#nodes.get(id) ?? []);
    const from =
      members.find(({ id, state }) => state === 'up' && lost.includes(id)) ??
      members.find(({ state }) => state === 'gone' && !mayKeepGone);
    if (from === undefined || isBusy || (this.#moving.has(slot) && leader !== 0)) return;
    const isGone = from.state === 'gone';
    const what = `node ${from.id} ${isGone ? 'is gone' : 'has lost its disk'}`;
    const isPair = leader === 0 && voters.length === 2;
    const survivor = members.find(({ id, state }) => isPair && state === 'up' && !lost.includes(id))?.id;
    if (survivor !== undefined) this.#facts.set(slot, { ...facts, leader: survivor });
    else if (!this.#hasHealthyMajority(slot)) {
      this.#block(slot, `${what}, and no majority of the replicas is in sync. See "varve partition list --unhealthy"`);
      return;
    }
    if (facts.bytes === undefined) {
      this.#block(
        slot,
        `${what}, and node ${survivor} has not told its size. Upgrade that node, or see "varve partition recover"`,
      );
      return;
    }
    const isRefilled = !isGone && this.#canTake(slot, from, 0);
    const to = isRefilled ? from : (this.#target(slot, from, AMPLE_FREE) ?? this.#target(slot, from, 0));
    if (to !== undefined && survivor !== undefined) {
      this.#takeovers.push({ topicId, partition, survivor, from: from.id, to: to.id });
      this.#count(slot, { from: from.id, to: to.id, bytes: facts.bytes });
    } else if (to !== undefined) this.#plan(slot, from.id, to, isGone ? 'node-gone' : 'empty-disk');
    else this.#block(slot, `${what}, and ${this.#whyNoTarget(slot, from)}. Add a node`);
  }

  #relieve(node: NodeFacts): void {
    const { id, disk, releasable } = node;
    const freedBy = (slot: Slot): number => releasable.get(partitionKey(this.#facts.get(slot)!)) ?? 0;
    const held = this.#layout.slots.filter((slot) => freedBy(slot) > 0);
    let lack = FILLING_FREE * disk!.totalBytes - disk!.freeBytes;
    for (const each of this.#onDisk.get(id)!) lack -= this.#leavingBytes(this.#nodes.get(each)!);
    const movable = held.filter(
      (slot) => slot.replicas.includes(id) && slot.replicas.length < this.#nodes.size && this.#isSound(slot, id),
    );
    const placeable = new Set(lack > 0 ? movable.filter((slot) => this.#target(slot, node, AMPLE_FREE)) : []);
    for (let count = 0; lack > 0 && count < MOVES_MAX; ) {
      // The smallest replica that ends the lack goes first, or else the largest.
      const slot = cheapest(placeable, (each) => [Number(freedBy(each) < lack), Math.abs(freedBy(each) - lack)]);
      if (slot === undefined) break;
      placeable.delete(slot);
      const to = this.#target(slot, node, AMPLE_FREE);
      if (to === undefined) continue;
      this.#plan(slot, id, to, 'disk-filling');
      lack -= freedBy(slot);
      count++;
    }
    if (lack <= 0 || placeable.size > 0) return;
    for (const slot of movable) {
      if (this.#moving.has(slot)) continue;
      this.#block(
        slot,
        `the disk of node ${id} is filling, and ${this.#whyNoTarget(slot, node)}. Free some space, or add a node`,
      );
    }
  }

  /** Replicas that are leaving a node, or have just left, will free their space soon. */
  #leavingBytes({ id, releasable }: NodeFacts): number {
    let bytes = 0;
    for (const [slot, facts] of this.#facts) {
      const mayBeArriving = facts.isBusy && !this.#moving.has(slot);
      if (!slot.replicas.includes(id) && !mayBeArriving) bytes += releasable.get(partitionKey(facts)) ?? 0;
    }
    return bytes;
  }

  #spread(slot: Slot): void {
    if (!this.#facts.get(slot)!.maySpread) return;
    const improvements = this.#survey.improvements(slot.replicas);
    for (const { to } of improvements) this.#wanted.add(to);
    if (improvements.length === 0 || this.#moves.length >= MOVES_MAX || !this.#isSound(slot)) return;
    const obstacleTo = ({ from, to }: Improvement): string | undefined => {
      const node = this.#nodes.get(to)!;
      if (node.state !== 'up') return `node ${to} is not ready. Start it`;
      if (!this.#isInUse(node)) return `node ${to} counts as drained. To use it again, run "varve cluster balance"`;
      const objection = this.#survey.objectionTo(slot.replicas, from, to);
      if (objection !== undefined) return `${describeObjection(objection)}. Check the network`;
      return this.#canTake(slot, node, AMPLE_FREE)
        ? undefined
        : `node ${to} lacks room, or does not hear the leader. Free some space there`;
    };
    const costOf = ({ from, to, crowding }: Improvement): number[] => {
      const staying = slot.replicas.filter((id) => id !== from).map((id) => this.#candidateOf(id));
      const { missingLinks = 0, load, partners } = this.#candidateOf(to);
      const strangers = staying.filter(({ id }) => partners?.has(id) === false).length;
      return [...crowding, missingLinks, load + PARTNER_ADVANTAGE * strangers - this.#layout.node(from).replicas];
    };
    const best = cheapest(
      improvements.filter((each) => obstacleTo(each) === undefined),
      costOf,
    );
    if (best !== undefined) this.#plan(slot, best.from, this.#nodes.get(best.to)!, 'crowded');
    else
      this.#block(
        slot,
        `it should be spread better, but ${obstacleTo(cheapest(improvements, costOf)!)}, or add a node`,
      );
  }

  /** @returns the new nodes that can get no more replicas */
  #share(): number[] {
    // A new node gets no replicas while it cannot reach some other node, whose clients could then not use the partitions that it leads.
    const newcomers = this.#newcomers.filter(({ id }) => this.#survey.cutOffFrom(id).length === 0);
    if (newcomers.length === 0) return [];
    const targets = new Set(newcomers.map(({ id }) => id));
    const mayMove = (slot: Slot, from: number, to: number): boolean =>
      this.#isSound(slot) &&
      this.#canTake(slot, this.#nodes.get(to)!, AMPLE_FREE) &&
      this.#survey.objectionTo(slot.replicas, from, to) === undefined;
    const teams = teamsOf(this.#layout);
    while (this.#moves.length < MOVES_MAX) {
      // A team receives one replica at a time. Otherwise each of its nodes would begin another partition, and none would arrive whole.
      const busy = teams.filter((team) => team.some(({ id }) => this.#receivers.has(id))).flat();
      const free = new Set([...targets].filter((id) => busy.every((node) => node.id !== id)));
      const move = nextForCounts(this.#layout, teams, free, mayMove);
      if (move === undefined) break;
      this.#plan(move.slot, move.from.id, this.#nodes.get(move.to.id)!, 'new-node');
    }
    const isSettled = this.#layout.slots.every((slot) => slot.source.isFixed || this.#isSound(slot));
    const isWaiting = teams.flat().some(({ id }) => this.#receivers.has(id));
    // Below feature level 11, drains are not recorded: an empty node that is not marked as new counts as drained, and gets no replicas. So
    // an empty node stays marked as new while some partition needs it to spread its replicas over more racks or machines.
    const isDone = (id: number): boolean => !this.#wanted.has(id) || this.#holders.has(id);
    return isSettled && !isWaiting ? [...targets].filter(isDone) : [];
  }

  get #newcomers(): NodeFacts[] {
    return [...this.#nodes.values()].filter(({ isNewcomer, state }) => isNewcomer && state === 'up');
  }

  #describeUnlinkedNewcomers(): string[] {
    return this.#newcomers.flatMap(({ id }) => {
      const others = this.#survey.cutOffFrom(id);
      if (others.length === 0) return [];
      return `node ${id} gets no share, since it does not hear node ${others.join(', ')}. Check the network, or remove it`;
    });
  }

  #whyNoTarget(slot: Slot, from: NodeFacts): string {
    const [objection] = this.#withRoom(slot, 0).flatMap(
      ({ id }) => this.#survey.objectionTo(slot.replicas, from.id, id) ?? [],
    );
    if (objection === undefined) return 'no other node with room can take its replica';
    return `no node with room can take its replica safely, since ${describeObjection(objection)}`;
  }

  #withRoom(slot: Slot, keptFree: number): NodeFacts[] {
    return [...this.#nodes.values()].filter(
      (node) => !slot.replicas.includes(node.id) && this.#canTake(slot, node, keptFree),
    );
  }

  #isInUse({ id, staysEmpty }: NodeFacts): boolean {
    return !staysEmpty || this.#holders.has(id);
  }

  #candidateOf(id: number): Candidate {
    return {
      id,
      ...this.#survey.domains.siteOf(id),
      partners: minimizesPartners(this.#layout) ? this.#layout.partners.of(id) : undefined,
      load: this.#layout.node(id)?.replicas ?? 0,
      isUp: true,
      isCutOffFrom: (other) => this.#survey.areLinked(id, other) === false,
      missingLinks: this.#survey.cutOffFrom(id).length,
    };
  }

  #hasHealthyMajority(slot: Slot): boolean {
    const { voters, lost, inSync } = this.#facts.get(slot)!;
    return voters.filter((id) => inSync.includes(id) && !lost.includes(id)).length > voters.length / 2;
  }

  /** Whether a working replica may be given up: nothing else moves, and all voters are in sync, apart from `leaving`. */
  #isSound(slot: Slot, leaving = 0): boolean {
    const { voters, lost, inSync, isBusy } = this.#facts.get(slot)!;
    if (isBusy || this.#moving.has(slot) || lost.length > 0 || !this.#hasHealthyMajority(slot)) return false;
    return voters.every((id) => id === leaving || inSync.includes(id));
  }

  /** @param keptFree the share of the node's disk that must stay free */
  #canTake(slot: Slot, { id, state, disk }: NodeFacts, keptFree: number): boolean {
    const { leader, bytes } = this.#facts.get(slot)!;
    if (state !== 'up' || disk === null || bytes === undefined || !this.#nodes.get(leader)?.reaches.includes(id))
      return false;
    return this.#incomingBytes.of(id) + bytes < roomOn(disk, keptFree);
  }

  #target(slot: Slot, from: NodeFacts, keptFree: number): NodeFacts | undefined {
    const able = this.#withRoom(slot, keptFree).filter(
      ({ id }) => this.#survey.objectionTo(slot.replicas, from.id, id) === undefined,
    );
    if (able.length === 0) return undefined;
    const inUse = able.filter((node) => this.#isInUse(node));
    const others = slot.replicas.filter((id) => id !== from.id).map((id) => this.#candidateOf(id));
    const choices = (inUse.length > 0 ? inUse : able).map(({ id }) => this.#candidateOf(id));
    return this.#nodes.get(addReplicas(others, choices, others.length + 1, slot.source.partition).at(-1)!.id);
  }

  #plan(slot: Slot, from: number, { id: to, directory }: NodeFacts, reason: HealingMove['reason']): void {
    invariant(!this.#moving.has(slot), 'a partition has one healing move at a time');
    const { topicId, partition, bytes } = this.#facts.get(slot)!;
    invariant(bytes !== undefined, 'a partition moves only if its size is known');
    const move = { topicId, partition, from, to, directory, bytes, reason };
    this.#moves.push(move);
    this.#count(slot, move);
  }

  #count(slot: Slot, { from, to, bytes }: Pick<HealingMove, 'from' | 'to' | 'bytes'>): void {
    this.#moving.add(slot);
    for (const id of this.#onDisk.get(to) ?? []) this.#incomingBytes.add(id, bytes);
    this.#receivers.add(to);
    const isPending = slot.replicas.includes(from) && !slot.replicas.includes(to);
    if (isPending && this.#nodes.has(from) && this.#nodes.has(to))
      this.#layout.move(slot, this.#layout.node(from), this.#layout.node(to));
  }

  #block({ source }: Slot, cause: string): void {
    if (!this.#obstacles.has(cause)) this.#obstacles.set(cause, []);
    this.#obstacles.get(cause)!.push(`${source.topic}-${source.partition}`);
  }
}
