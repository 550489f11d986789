// Builds short histories for the reference model, step by step.
import { expect } from 'vitest';
import { ModelError, ReplicatedLogModel, type Step } from '../../../torture/model/replicated-log.js';

export const EMPTY = { term: 0, vote: 0, start: 0, end: 0, lastEpoch: -1, highWatermark: 0 };

/** A history of three voters, with helpers for steps that involve several nodes. */
export class History {
  readonly model: ReplicatedLogModel;

  constructor(countBy: 'durable' | 'written' = 'durable') {
    this.model = new ReplicatedLogModel({ voters: [1, 2, 3], outgoing: [] }, countBy);
    for (const node of [1, 2, 3]) this.did({ node, did: 'start', ...EMPTY });
  }

  did(...steps: Step[]): this {
    for (const step of steps) this.model.observe(step);
    return this;
  }

  refuses(step: Step, why: RegExp): void {
    expect(() => this.model.observe(step)).toThrow(ModelError);
    expect(() => this.model.observe(step)).toThrow(why);
  }

  /** Sets a node's hard state, and makes it durable. */
  state(node: number, term: number, vote: number): this {
    return this.did({ node, did: 'decide', term, vote }, { node, did: 'decided', term, vote });
  }

  vote(node: number, term: number, candidate: number): this {
    return this.state(node, term, candidate).did({ node, did: 'vote', term, candidate });
  }

  elect(node: number, term: number, voter: number): this {
    return this.state(node, term, node).vote(voter, term, node).did({ node, did: 'lead', term });
  }

  /** Appends one record. */
  append(node: number, start: number, epoch: number, value = epoch): this {
    return this.did({ node, did: 'append', batch: { start, end: start + 1, epoch, value } });
  }

  ack(node: number, term: number, leader: number, end: number): this {
    return this.did(
      { node, did: 'durable', end },
      { node, did: 'acknowledge', term, leader, written: end, durable: end },
    );
  }

  powerCut(node: number, found: Partial<typeof EMPTY> & { abstaining?: boolean }): this {
    return this.did({ node, did: 'crash', power: true }, { node, did: 'start', ...EMPTY, ...found });
  }

  /** Node 1 leads term 1 and commits a record with node 2. */
  committed(): this {
    this.elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    return this.did({ node: 1, did: 'durable', end: 1 }).ack(2, 1, 1, 1).did({ node: 1, did: 'commit', end: 1 });
  }
}
