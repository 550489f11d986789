/** The defaults of job queues, which are the same in a folder, from a client and on a node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test, vi } from 'vitest';
import { deniedSourceOf } from '../../src/exchange/routing/queue-rights.js';
import { eventually } from '../cluster/harness.js';
import { FORMS, openForm } from './forms.js';

const bodiesOf = (listed) => listed.map(({ message }) => `${message.body}`);
const refused = (code: string, message = /./) => ({ code, message: expect.stringMatching(message) });
const QUIET = { onError() {} };

describe.each(FORMS)('%s', (form) => {
  test('a job that is rejected, out of attempts or timed out is kept with its cause, and can be retried by its id', async () => {
    const { queues } = await openForm(form);
    await queues.declare('mail', { maxDeliveries: 1, ackTimeoutMs: 1000 });
    await queues.declare('other', { deadLetter: { queue: 'dead' } });
    for (const name of ['mail/failed', 'dead']) {
      const results = [await queues.peek(name, 9), await queues.redrive(name), await queues.purge(name)];
      expect([await queues.stats(name), ...results]).toMatchObject([{ ready: 0 }, [], 0, 0]);
    }
    for (const name of ['other/failed', 'typo', 'typo/failed'])
      await expect(queues.stats(name)).rejects.toMatchObject(refused('UNKNOWN_QUEUE'));

    const handlers = {
      rejects: (job) => job.reject('no address'),
      throws: () => Promise.reject(new Error('no server')),
      hangs: ({ signal }) => sleep(600_000, undefined, { signal }),
    };
    const worker = await queues.work('mail', (job) => handlers[job.message.id](job), QUIET);
    for (const id of Object.keys(handlers)) await queues.publish('mail', { body: id, id });
    await eventually(async () => expect(await queues.stats('mail/failed')).toMatchObject({ ready: 3 }));
    await worker.stop();
    expect((await queues.peek('mail/failed', 9)).map(({ message }) => message.deadLetterDetail)).toEqual([
      'no address',
      'no server',
      expect.stringContaining('ackTimeoutMs'),
    ]);

    expect(await queues.redrive('mail/failed', { id: 'unknown' })).toBe(0);
    expect(await queues.redrive('mail/failed', { id: 'throws' })).toBe(1);
    expect(bodiesOf(await queues.peek('mail', 9))).toEqual(['throws']);
    expect(bodiesOf(await queues.peek('mail/failed', 9))).toEqual(['rejects', 'hangs']);
  });

  test('a full queue refuses a job, and drops one only as declared', async () => {
    const { queues } = await openForm(form);
    const fill = async (name: string, overflow?: string) => {
      await queues.declare(name, { maxLength: 2, overflow });
      const results = await Promise.all(
        [...'abc'].map((body) => queues.publish(name, { body }).catch(({ code }) => code)),
      );
      return [results.at(-1), bodiesOf(await queues.peek(name, 9)).join('')];
    };
    expect(await fill('default')).toEqual(['QUEUE_FULL', 'ab']);
    expect(await fill('rejects', 'reject')).toEqual([false, 'ab']);
    expect(await fill('drops', 'drop-head')).toEqual([true, 'bc']);
  });

  test('a full queue of failed jobs drops none', async () => {
    const { queues } = await openForm(form);
    await queues.declare('failed', { maxLength: 1 });
    await queues.declare('mail', { deadLetter: { queue: 'failed' } });
    await queues.work('mail', (job) => job.reject());
    for (const body of 'ab') await queues.publish('mail', { body });
    await eventually(async () => expect(bodiesOf(await queues.peek('failed', 9))).toEqual(['a', 'b']));
  });

  test('an id is unique among the waiting jobs, which can be found and removed by it', async () => {
    const { queues } = await openForm(form);
    await queues.declare('mail');
    const onDuplicate = vi.fn();
    for (const job of [
      { body: 'a', id: 'now' },
      { body: 'b', id: 'later', delayMs: 600_000 },
    ]) {
      expect([await queues.publish('mail', job), await queues.publish('mail', job)]).toEqual([true, true]);
      const other = { ...job, body: 'other' };
      await expect(queues.publish('mail', other)).rejects.toMatchObject(refused('DUPLICATE_ID', /"mail".*removeJob/));
      expect(await queues.publish('mail', other, { onDuplicate })).toBe(true);
    }
    expect(onDuplicate).toHaveBeenCalledTimes(2);
    expect(await queues.stats('mail')).toMatchObject({ ready: 1, delayed: 1 });
    const [now, later] = [await queues.findJob('mail', 'now'), await queues.findJob('mail', 'later')];
    expect([...bodiesOf([now, later]), now.dueAt, later.dueAt > Date.now()]).toEqual(['a', 'b', undefined, true]);

    const moved = { body: 'c', id: 'later' };
    const calls = [queues.removeJob('mail', 'later'), queues.removeJob('mail', 'later'), queues.publish('mail', moved)];
    expect(await Promise.all(calls)).toEqual([true, false, true]);
    expect(bodiesOf(await queues.peek('mail', 9))).toEqual(['a', 'c']);
    await queues.purge('mail');
    expect(await queues.findJob('mail', 'now')).toBeUndefined();
    await expect(queues.findJob('mail', 7)).rejects.toMatchObject(refused('INVALID_ARGUMENT'));
  });

  test('a running job cannot be removed, and may publish its successor', async () => {
    const { queues } = await openForm(form);
    await queues.declare('nightly');
    await queues.publish('nightly', { body: '1', id: 'report' });
    const seen = [];
    await queues.work('nightly', async () => {
      const before = [await queues.findJob('nightly', 'report'), await queues.removeJob('nightly', 'report')];
      seen.push([...before, await queues.publish('nightly', { body: '2', id: 'report', delayMs: 600_000 })]);
    });
    await eventually(async () =>
      expect(await queues.stats('nightly')).toMatchObject({ delayed: 1, unacknowledged: 0 }),
    );
    expect(seen).toEqual([[undefined, false, true]]);
    expect(bodiesOf([await queues.findJob('nightly', 'report')])).toEqual(['2']);
  });

  test("priorities count, and a group's jobs run one at a time, in order, through a retry and a job that is put back", async () => {
    const { queues } = await openForm(form);
    await queues.declare('orders', { backoffMs: [30], maxDeliveries: 2 });
    for (const group of ['ada', 'bob']) for (const body of 'abc') await queues.publish('orders', { body, group });
    await queues.publish('orders', { body: 'u', group: 'ada', priority: 255 });
    const steps = { ada: '', bob: '' };
    const handler = async (job) => {
      const { body, group } = job.message;
      steps[group] += `(${body}`;
      await sleep(5);
      steps[group] += ')';
      if (group === 'bob' && `${body}` === 'a' && job.redeliveries < 3) return job.requeue(10);
      if (group === 'ada' && `${body}` === 'b' && job.redeliveries === 0) throw new Error('once more');
    };
    await queues.work('orders', handler, { concurrency: 8, ...QUIET });
    await eventually(() => expect(steps).toEqual({ ada: '(u)(a)(b)(b)(c)', bob: '(a)(a)(a)(a)(b)(c)' }));
    expect(await queues.stats('orders/failed')).toMatchObject({ ready: 0 });
  });

  test('the backlog of a group that waits holds up no other', async () => {
    const { queues } = await openForm(form);
    await queues.declare('hooks', { backoffMs: [600_000] });
    await Promise.all(Array.from({ length: 1500 }, () => queues.publish('hooks', { body: 'event', group: 'down' })));
    const groups = [];
    await queues.work('hooks', ({ message }) => Promise.reject(new Error(`${groups.push(message.group)}`)), QUIET);
    await queues.publish('hooks', { body: 'event', group: 'small' });
    await eventually(() => expect(groups).toEqual(['down', 'small']));
  });

  test('a revision changes the limits that it names, and keeps the others', async () => {
    const { queues } = await openForm(form);
    await queues.declare('mail', { ttlMs: 1, maxLength: 1, singleActiveConsumer: false });
    await queues.declare('mail', { revision: 1, ttlMs: 600_000, deduplicationMs: 600_000 });
    const { queue } = await queues.declare('mail', { revision: 2, maxLength: 2 });
    expect(queue.settings).toMatchObject({ ttlMs: 600_000, deduplicationMs: 600_000, maxLength: 2 });
    for (const body of 'aab') await queues.publish([queue], { body: Buffer.from(body), id: body });
    await sleep(10);
    expect(bodiesOf(await queues.peek('mail', 9))).toEqual(['a', 'b']);
    await expect(queues.declare('mail', { revision: 2, singleActiveConsumer: true })).rejects.toMatchObject(
      refused('INVALID_ARGUMENT', /singleActiveConsumer false, not true.*delete the queue/),
    );
  });
});

test("a broker's calls mark no queue, and a broker's queue keeps its rules for an application", async () => {
  const { queues } = await openForm('node');
  const { queue: plain } = await queues.declare('plain', { maxLength: 1 });
  const { queue: brokers } = await queues.declare('brokers', { maxLength: 1, metadata: { amqp: {} } });
  for (const body of 'ab') {
    await queues.publish([plain], { body, id: 'same' });
    await queues.publish('brokers', { body, id: 'same' });
  }
  for (const queue of [plain, brokers]) {
    const { delivery } = await queues.get(queue);
    expect([`${delivery.message.body}`, await delivery.reject()]).toEqual(['b', true]);
  }
  await expect(queues.removeJob('brokers', 'same')).rejects.toMatchObject(refused('INVALID_ARGUMENT', /broker/));
  await expect(queues.stats('brokers/failed')).rejects.toMatchObject(refused('UNKNOWN_QUEUE'));
  expect(await queues.stats('plain/failed')).toMatchObject({ ready: 0 });
});

test('a revision that adds a limit drops nothing from a queue that is not marked yet, as one of 0.8.0 is', async () => {
  const { queues } = await openForm('node');
  const { queue } = await queues.declare('mail');
  for (const body of 'abc') await queues.publish([queue], { body });
  expect((await queues.declare('mail', { revision: 1, maxLength: 1 })).stats).toMatchObject({ ready: 3 });
});

test("a rule that denies a queue's jobs denies its failed ones to the listeners' readers too", async () => {
  const { queues } = await openForm('node');
  await queues.declare('payroll');
  await queues.work('payroll', (job) => job.reject());
  await queues.publish('payroll', { body: 'secret' });
  const failed = await vi.waitUntil(() => queues.topology.queue('payroll/failed'), 30_000);
  const deniedOn = (denied: string) => ({
    denialsOf:
      () =>
      ({ name }) =>
        name === denied,
  });
  expect(deniedSourceOf(deniedOn('payroll'), queues.topology, failed)).toEqual({ type: 'queue', name: 'payroll' });
  expect(deniedSourceOf(deniedOn('other'), queues.topology, failed)).toBeUndefined();
});
