import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { Deadlines } from '../../../src/brokers/mqtt/deadlines.js';
import { FilterIndex } from '../../../src/brokers/mqtt/filter-index.js';
import { Mailbox } from '../../../src/brokers/mqtt/mailbox.js';
import { messageOf } from '../../../src/brokers/mqtt/messages.js';
import { isFilter, matches } from '../../../src/brokers/mqtt/topics.js';
import { sized } from '../../size.js';

test('the deadline queue returns exactly the items that are due', () => {
  const [random, deadlines, model] = [new Prng(1), new Deadlines<number>(), new Map<number, number>()];
  for (let now = 0; now < sized(700, 2000); now++) {
    const [item, time] = [random.below(100), random.below(5) === 0 ? Infinity : now + random.below(200)];
    deadlines.set(item, time);
    model.set(item, time);
    const due = [...model.keys()].filter((each) => model.get(each)! <= now && model.delete(each));
    expect([[...deadlines.takeDue(now)].sort(), deadlines.next]).toEqual([due.sort(), Math.min(...model.values())]);
  }
});

test('the filter index agrees with a linear scan of the filters', () => {
  const [random, index, all] = [new Prng(1), new FilterIndex(), [] as { filter: string }[]];
  const path = (levels: string[]) => Array.from({ length: 1 + random.below(3) }, () => random.pick(levels)).join('/');
  const sorted = (items: readonly { filter: string }[]) => items.map(({ filter }) => filter).sort();
  for (let i = 0; i < sized(400, 1000); i++) {
    const [item, topic] = [{ filter: path(['x', '$a', '', '+', '#']) }, path(['x', '$a', '']) || 'x'];
    if (all.length > random.below(80)) index.delete(all.splice(random.below(all.length), 1)[0]);
    if (isFilter(item.filter) && all.push(item)) index.add(item);
    expect(sorted(index.matching(topic))).toEqual(sorted(all.filter(({ filter }) => matches(filter, topic))));
  }
});

test('mailboxes share one copy of a message, and when memory is full the longest-stalled one is emptied', () => {
  const [all, dropped] = [{ bytes: 0, waiting: new Set<Mailbox>() }, Array(7).fill(0)];
  const mailboxes = dropped.map((_, i) => new Mailbox(all, (count) => (dropped[i] += count)));
  const direct = (bytes: number) => ({
    message: messageOf({ topic: 'a', payload: Buffer.alloc(bytes) }, []),
    publisher: '',
    receivedAt: 0,
  });
  const shared = direct(1e6);
  for (const mailbox of mailboxes) mailbox.add(shared);
  expect(all.bytes).toBeLessThan(1.01e6);
  for (const mailbox of mailboxes.slice(0, 6)) mailbox.add(direct(1e7));
  mailboxes[0].take();
  mailboxes[6].add(direct(1e7));
  expect(dropped).toEqual([0, 2, 0, 0, 0, 0, 0]);
  for (const mailbox of mailboxes) mailbox.clear();
  expect([all.bytes, all.waiting.size]).toEqual([0, 0]);
});
