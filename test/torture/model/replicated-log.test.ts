// The reference model permits exactly what the protocol does. Each test is a short history, most ending in a step to
// refuse.
import { describe, expect, it } from 'vitest';
import { EMPTY, History } from './history.js';

describe('the model accepts as valid', () => {
  it('an election, replication and a commit', () => {
    const { model } = new History().committed().did({ node: 2, did: 'commit', end: 1 });
    expect(model.committedEnd).toBe(1);
  });

  it('a power cut that keeps any prefix of the unsynced records', () => {
    for (const end of [1, 2, 3]) {
      const history = new History().committed().append(1, 1, 1).append(1, 2, 1);
      history.powerCut(1, { term: 1, vote: 1, end, lastEpoch: 1 });
    }
  });

  it('a leader of a later term to truncate uncommitted records', () => {
    const history = new History().committed().append(1, 1, 1);
    history.did({ node: 2, did: 'commit', end: 1 }).elect(2, 2, 3).append(2, 1, 2);
    history.did({ node: 1, did: 'decide', term: 2, vote: 0 }, { node: 1, did: 'truncate', to: 1 }).append(1, 1, 2);
  });

  it('a commit of unsynced records, if the flush mode counts written records as replicated', () => {
    const history = new History('written').elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    history.did({ node: 2, did: 'acknowledge', term: 1, leader: 1, written: 1, durable: 0 });
    history.did({ node: 1, did: 'commit', end: 1 });
  });
});

describe('the model refuses', () => {
  it('two votes in one term, also after a restart', () => {
    const history = new History().elect(1, 1, 2).state(3, 1, 3);
    history.refuses({ node: 2, did: 'decide', term: 1, vote: 3 }, /it has voted for node 1/);
    history.powerCut(2, { term: 1, vote: 1 });
    history.refuses({ node: 2, did: 'decide', term: 1, vote: 3 }, /it has voted for node 1/);
  });

  it('a vote that is not on disk', () => {
    const history = new History().state(1, 1, 1).did({ node: 2, did: 'decide', term: 1, vote: 1 });
    history.refuses({ node: 2, did: 'vote', term: 1, candidate: 1 }, /its disk says/);
  });

  it('a vote for a less up-to-date log', () => {
    const history = new History().committed().state(3, 2, 3);
    history.refuses({ node: 2, did: 'decide', term: 2, vote: 3 }, /its log \(epoch 1, end 1\) is better/);
  });

  it('a leader without a majority, and a second one of a term', () => {
    const history = new History().state(1, 1, 1);
    history.refuses({ node: 1, did: 'lead', term: 1 }, /no majority voted for it/);
    history.vote(2, 1, 1).did({ node: 1, did: 'lead', term: 1 });
    history.refuses({ node: 1, did: 'lead', term: 1 }, /election safety/);
  });

  it('records of an epoch that its leader did not write, or that differ from what it wrote', () => {
    const history = new History().elect(1, 1, 2).append(1, 0, 1);
    const other = { start: 0, end: 1, epoch: 1, value: 'other' };
    history.refuses({ node: 2, did: 'append', batch: other }, /log matching/);
    history.refuses({ node: 2, did: 'append', batch: { ...other, epoch: 2 } }, /only the leader of an epoch/);
  });

  it('an acknowledgement of records that are not on disk, or that do not match the log of the leader', () => {
    const history = new History().elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    const ack = { did: 'acknowledge', leader: 1, written: 1, durable: 1 } as const;
    history.refuses({ node: 2, term: 1, ...ack }, /its disk has the log up to 0/);
    history.did({ node: 2, did: 'durable', end: 1 }, { node: 2, term: 1, ...ack });
    // Node 3 leads term 2 with a record of its own at 0, where node 1 still has the one of epoch 1.
    history.did({ node: 1, did: 'durable', end: 1 }, { node: 2, did: 'truncate', to: 0 });
    history.elect(3, 2, 2).append(3, 0, 2).state(1, 2, 0);
    history.refuses({ node: 1, ...ack, term: 2, leader: 3 }, /its log does not equal the leader's/);
  });

  it('a commit that no majority acknowledged, and a commit of an older epoch by counting replicas', () => {
    const history = new History().elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    history.refuses({ node: 1, did: 'commit', end: 1 }, /no majority has acknowledged it/);
    history.elect(1, 2, 2).did({ node: 1, did: 'durable', end: 1 }).ack(2, 2, 1, 1);
    history.refuses({ node: 1, did: 'commit', end: 1 }, /epoch 1 is not its own/);
  });

  it('counting an acknowledgement after the leader has met a later incarnation of its sender', () => {
    const history = new History('written').elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    history.did({ node: 2, did: 'acknowledge', term: 1, leader: 1, written: 1, durable: 0 });
    history.powerCut(2, { term: 1, vote: 1, abstaining: true }).did({ node: 1, did: 'meet', peer: 2 });
    history.refuses({ node: 1, did: 'commit', end: 1 }, /no majority has acknowledged it/);
  });

  it('committed records that are truncated, or missing on a later leader', () => {
    const history = new History().committed().state(1, 2, 0);
    history.refuses({ node: 1, did: 'truncate', to: 0 }, /its high watermark is 1/);
    history.state(2, 2, 0);
    history.refuses({ node: 2, did: 'truncate', to: 0 }, /some of it is committed/);
  });

  it('a disk that loses durable records, or gains records that were never written', () => {
    const history = new History().committed().did({ node: 1, did: 'crash', power: true });
    const found = { node: 1, did: 'start', ...EMPTY, term: 1, vote: 1 } as const;
    history.refuses(found, /no crash of what this node had/);
    history.refuses({ ...found, end: 2, lastEpoch: 1 }, /no crash of what this node had/);
    history.refuses({ ...found, term: 0, vote: 0, end: 1, lastEpoch: 1 }, /no crash of what this node had/);
  });
});

describe('a replica that may have lost unflushed data', () => {
  /** Node 1 leads term 1; node 2 acknowledged its record in memory, and lost it. */
  function abstaining(): History {
    const history = new History('written').elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    history.did({ node: 2, did: 'acknowledge', term: 1, leader: 1, written: 1, durable: 0 });
    history.did({ node: 1, did: 'commit', end: 1 });
    return history.powerCut(2, { term: 1, vote: 1, abstaining: true });
  }

  it('must record the possible loss', () => {
    const history = new History('written').elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    history.did({ node: 2, did: 'crash', power: true });
    history.refuses({ node: 2, did: 'start', ...EMPTY, term: 1, vote: 1 }, /the power failed/);
    history.refuses({ node: 2, did: 'start', ...EMPTY, term: 1, vote: 1, end: 1, lastEpoch: 1 }, /the power failed/);
  });

  it('is not suspected of a loss, and may campaign, if its whole log was durable at the power cut', () => {
    const history = new History('written').elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    history.did({ node: 2, did: 'durable', end: 1 }).powerCut(2, { term: 1, vote: 1, end: 1, lastEpoch: 1 });
    history.did({ node: 2, did: 'decide', term: 2, vote: 2 });
  });

  it('has a shorter log after a kill only if a fault removed its tail, and must then record the loss', () => {
    const history = new History('written').elect(1, 1, 2).append(1, 0, 1).append(2, 0, 1);
    const start = { node: 2, did: 'start', ...EMPTY, term: 1, vote: 1 } as const;
    history.did({ node: 2, did: 'crash', power: false });
    history.refuses({ ...start, abstaining: true }, /no crash of what this node had/);
    history.did({ node: 2, did: 'lose-tail' });
    history.refuses(start, /has less, and does not abstain/);
    history.did({ ...start, abstaining: true });
  });

  it('still records the possible loss after another restart', () => {
    const history = abstaining().did({ node: 2, did: 'crash', power: false });
    history.refuses({ node: 2, did: 'start', ...EMPTY, term: 1, vote: 1 }, /it had durably noted/);
  });

  it('does not campaign', () => {
    abstaining().refuses({ node: 2, did: 'decide', term: 2, vote: 2 }, /does not campaign/);
  });

  it('votes only for the leader of the records that it lost, whatever its log', () => {
    const history = abstaining().state(3, 2, 3);
    history.refuses({ node: 2, did: 'decide', term: 2, vote: 3 }, /it forgot in 1, who asks led 0/);
    history.state(1, 3, 1).vote(2, 3, 1).did({ node: 1, did: 'lead', term: 3 });
  });

  it('does not count towards a commit', () => {
    const history = abstaining().did({ node: 1, did: 'meet', peer: 2 }).elect(1, 2, 2);
    history.append(2, 0, 1).append(1, 1, 2).append(2, 1, 2);
    history.did({ node: 2, did: 'acknowledge', term: 2, leader: 1, written: 2, durable: 0 });
    history.refuses({ node: 1, did: 'commit', end: 2 }, /no majority has acknowledged it/);
  });

  it('stops abstaining only once it reaches the log end that a leader reported after seeing it restart', () => {
    const history = abstaining();
    history.refuses({ node: 1, did: 'report', peer: 2, end: 1 }, /it has not seen this incarnation/);
    history.did({ node: 1, did: 'meet', peer: 2 });
    history.refuses({ node: 2, did: 'recover' }, /no leader of term 1 has reported/);
    history.did({ node: 1, did: 'report', peer: 2, end: 1 });
    history.refuses({ node: 2, did: 'recover' }, /before the reported 1/);
    history.append(2, 0, 1).did({ node: 2, did: 'recover' });
    history.did({ node: 2, did: 'decide', term: 2, vote: 2 });
  });
});

describe('after an unclean recovery', () => {
  /** All hold a committed record, node 3 one more; nodes 1 and 2 lose everything, and node 1 leads after an unclean recovery. */
  function recovered(): History {
    const history = new History('written').elect(1, 1, 2).state(3, 1, 0);
    for (const node of [1, 2, 3]) history.append(node, 0, 1);
    history.did({ node: 2, did: 'acknowledge', term: 1, leader: 1, written: 1, durable: 0 });
    for (const node of [1, 3]) history.did({ node, did: 'commit', end: 1 });
    history.append(1, 1, 1).append(3, 1, 1).did({ node: 3, did: 'crash', power: true });
    for (const node of [1, 2]) {
      history.powerCut(node, { term: 1, vote: 1, abstaining: true }).did({ node, did: 'by-logs' });
    }
    history.state(1, 2, 1).vote(2, 2, 1).did({ node: 1, did: 'go-on' }, { node: 1, did: 'lead', term: 2 });
    expect(history.model.losses).toEqual([0]);
    return history.append(1, 0, 2);
  }

  const AWAY = { node: 3, did: 'start', term: 1, vote: 0, start: 0, end: 2, lastEpoch: 1, abstaining: true } as const;

  it('a replica that was down may report lost records as committed, until it discards its log', () => {
    const history = recovered().did({ ...AWAY, highWatermark: 1, byLogs: true });
    expect(history.model.committedEnd).toBe(0);
    history.did({ node: 3, did: 'give-up' }).append(3, 0, 2);
  });

  it('a replica that discards its log also lowers the log ends that it recorded for its peers', () => {
    const history = recovered().did({ ...AWAY, highWatermark: 1, byLogs: true }, { node: 3, did: 'meet', peer: 2 });
    history.did({ node: 3, did: 'give-up' }).state(3, 2, 0).append(3, 0, 2);
    history.did({ node: 1, did: 'meet', peer: 3 }, { node: 1, did: 'report', peer: 3, end: 1 });
    history.did({ node: 3, did: 'recover' }).elect(3, 3, 1);
    history.did({ node: 3, did: 'report', peer: 2, end: 1 });
  });

  it('a replica may not report records as committed that never were', () => {
    const history = recovered();
    expect(() => history.did({ ...AWAY, highWatermark: 2 })).toThrow(/only 1 was ever committed/);
  });

  it('a replica may not report its own record as committed where another has been committed since', () => {
    const history = recovered().append(2, 0, 2).append(1, 1, 2).append(2, 1, 2);
    history.did({ node: 1, did: 'meet', peer: 2 }, { node: 1, did: 'report', peer: 2, end: 2 });
    history.did({ node: 2, did: 'recover' });
    history.did({ node: 2, did: 'acknowledge', term: 2, leader: 1, written: 2, durable: 0 });
    history.did({ node: 1, did: 'commit', end: 2 });
    expect(() => history.did({ ...AWAY, highWatermark: 2 })).toThrow(/\[1, 2\) of epoch 1 was never committed/);
  });
});
