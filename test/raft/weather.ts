/** The fault profile ("weather") of the Raft simulation: which events occur, and how often. */
import type { Prng } from '../../harness/prng.js';

/** The fault probabilities of a run. They are per step and node unless stated otherwise. */
export interface Weather {
  readonly loss: number;
  readonly duplication: number;
  /** Longest delay of a message in steps. */
  readonly delayMax: number;
  readonly crash: number;
  /** Probability that a crash under relaxed flush is a power cut. */
  readonly power: number;
  readonly restart: number;
  /** Probability that a process is paused (SIGSTOP). Its incoming messages wait. */
  readonly pause: number;
  /** Probability that a running replica finds out that it lost something it had acknowledged. */
  readonly forget: number;
  /** Probabilities that part of a log is corrupted, and that it is repaired. */
  readonly rot: number;
  readonly mend: number;
  /** Probability that a follower's log can't take an append: its disk is full. */
  readonly full: number;
  /** Probability of a network partition per step. In a third of them, one node is cut off in one direction. */
  readonly partition: number;
  readonly heal: number;
  /** Probability that a disk makes pending changes durable. */
  readonly sync: number;
  /** Probability that the disk's progress is reported to the core. */
  readonly report: number;
  /** Probability that a clock ticks: below 1 the clocks of the nodes drift apart. */
  readonly tick: number;
  readonly propose: number;
  readonly retention: number;
  /** Probability that a leader is asked to change the membership. */
  readonly change: number;
  /** Probability that a leader is asked to hand over to a voter. */
  readonly transfer: number;
  /** Probability that a node is asked for a read index. */
  readonly read: number;
  /** Probability that a node is told that its leader's process is gone, whether or not it is. */
  readonly gone: number;
  /** Probability that a disk is replaced while its node is down, if a majority of voters keeps its disks. */
  readonly wipe: number;
}

export const CALM: Weather = {
  loss: 0,
  duplication: 0,
  delayMax: 2,
  crash: 0,
  power: 0,
  restart: 1,
  pause: 0,
  forget: 0,
  rot: 0,
  mend: 1,
  full: 0,
  partition: 0,
  heal: 1,
  sync: 0.9,
  report: 1,
  tick: 1,
  propose: 0.2,
  retention: 0,
  change: 0,
  wipe: 0,
  transfer: 0,
  read: 0,
  gone: 0,
};

/** Draws a fault profile for each seed, so that both calm and rough runs of each kind occur. */
export function weatherOf(prng: Prng): Weather {
  return {
    loss: prng.pick([0, 0.02, 0.1, 0.3]),
    duplication: prng.pick([0, 0.1, 0.4]),
    delayMax: prng.pick([1, 3, 10, 25]),
    crash: prng.pick([0, 0.002, 0.01]),
    power: prng.pick([0, 0.3, 1]),
    restart: prng.pick([0.02, 0.2]),
    pause: prng.pick([0, 0, 0.01]),
    forget: prng.pick([0, 0, 0.0005]),
    rot: prng.pick([0, 0, 0.005]),
    mend: prng.pick([0.005, 0.1]),
    full: prng.pick([0, 0, 0.05, 0.5]),
    partition: prng.pick([0, 0.01, 0.03]),
    heal: prng.pick([0.02, 0.04, 0.1]),
    sync: prng.pick([0.05, 0.3, 0.9]),
    report: prng.pick([0.05, 0.3, 1]),
    tick: prng.pick([0.3, 0.6, 1]),
    propose: prng.pick([0.05, 0.3, 0.8]),
    retention: prng.pick([0, 0.02]),
    change: prng.pick([0, 0, 0.02, 0.1]),
    wipe: prng.pick([0, 0, 0.02]),
    transfer: prng.pick([0, 0, 0.02]),
    read: prng.pick([0, 0.02, 0.2]),
    gone: prng.pick([0, 0, 0.01, 0.1]),
  };
}
