/** One program gives the same results in a folder, from a client and on a node. */
import { Server } from 'node:net';
import { describe, expect, test, vi } from 'vitest';
import { openQueues } from '../../src/queue/main.js';
import { eventually } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { FORMS, openForm } from './forms.js';

describe.each(FORMS)('%s', (form) => {
  test('jobs are retried, dead-lettered, listed and retried again, and each failure names its job', async () => {
    const { queues, logged } = await openForm(form);
    await queues.declare('mail', { maxDeliveries: 2, backoffMs: [0], deadLetter: { queue: 'failed' } });
    await queues.declare('plain', { maxDeliveries: 1 });
    const sent: Buffer[] = [];
    let isDown = true;
    const send = ({ message }) => {
      if (isDown) throw new Error('no server');
      sent.push(message.body);
    };
    const workers = [await queues.work('mail', send), await queues.work('plain', send)];
    await queues.publish('mail', { body: 'héllo', id: 'mail-7' });
    await eventually(async () => expect(await queues.stats('failed')).toMatchObject({ ready: 1 }));
    await queues.publish('plain', { body: Uint8Array.of(1), id: 'plain-1' });
    await eventually(() => expect(logged('job-failed')).toHaveLength(3));
    expect(logged('job-failed').map(({ queue, id, outcome }) => `${queue} ${id} ${outcome}`)).toEqual([
      'mail mail-7 retried',
      'mail mail-7 dead-lettered',
      'plain plain-1 dead-lettered',
    ]);
    expect(await queues.peek('failed', 10)).toMatchObject([
      { message: { id: 'mail-7', deadLetterQueue: 'mail', deadLetterDetail: expect.stringContaining('no server') } },
    ]);

    isDown = false;
    expect(await queues.redrive('failed')).toBe(1);
    await eventually(() => expect(sent).toEqual([Buffer.from('héllo')]));
    expect(await Promise.all(workers.map((worker) => worker.stop()))).toEqual([true, true]);
    // A worker that stops waits only a second for the end of its consumer.
    await eventually(async () =>
      expect(await queues.stats('mail')).toMatchObject({ ready: 0, unacknowledged: 0, consumers: 0 }),
    );
  });

  test('a duplicate is reported, delayed jobs are listed, and a handle means only its own queue', async () => {
    const { queues } = await openForm(form);
    const { queue } = await queues.declare('mail', { deduplicationMs: 60_000 });
    const onDuplicate = vi.fn();
    for (const id of ['a', 'a', 'b'])
      expect(await queues.publish('mail', { body: id, id }, { onDuplicate })).toBe(true);
    expect(onDuplicate).toHaveBeenCalledOnce();
    const before = Date.now();
    for (const delayMs of [900_000, 600_000]) void queues.publish([queue], { body: `${delayMs}`, delayMs });
    const delayed = await queues.peek('mail', 10, { state: 'delayed' });
    expect(delayed.map(({ message, dueAt }) => [`${message.body}`, Math.round((dueAt - before) / 100_000)])).toEqual([
      ['600000', 6],
      ['900000', 9],
    ]);
    await expect(queues.delete(queue, { ifEmpty: true })).rejects.toMatchObject({ code: 'QUEUE_NOT_EMPTY' });
    expect([await queues.purge('mail'), await queues.delete(queue)]).toEqual([4, 0]);

    const unknown = { code: 'UNKNOWN_QUEUE' };
    await expect(queues.publish('mail', { body: 'x' })).rejects.toMatchObject(unknown);
    await expect(queues.work('mail', () => {})).rejects.toMatchObject(unknown);
    await queues.declare('mail');
    await expect(queues.publish(queue, { body: 'x' })).rejects.toMatchObject(unknown);
    await expect(queues.purge(queue)).rejects.toMatchObject(unknown);
    await expect(queues.publish('mail', { body: { to: 'x' } })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  test('a declaration that differs is refused, a higher revision changes the queue, and a lower one warns once', async () => {
    const { queues, logged } = await openForm(form);
    const [first, second] = [
      { maxDeliveries: 1 },
      { maxDeliveries: 3, backoffMs: [0], deadLetter: { queue: 'failed' } },
    ];
    await queues.declare('mail', { ...first, maxLength: 100 });
    await queues.publish('mail', { body: 'stored before the change' });
    for (const settings of [{}, first]) await queues.declare('mail', settings);
    await expect(queues.declare('mail', second)).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringMatching(/maxDeliveries 1, not 3.*\{ revision: 1 \}/),
    });

    // Old and new code start in turns.
    for (const settings of [{ ...second, revision: 1 }, first, { ...second, revision: 1 }, first])
      expect((await queues.declare('mail', settings)).queue.settings).toMatchObject({ ...second, maxLength: 100 });
    expect(logged('queue-settings-differ')).toEqual([
      { queue: 'mail', message: expect.stringMatching(/maxDeliveries 3, not 1\. It has the newer revision 1/) },
    ]);
    const fail = vi.fn(() => Promise.reject(new Error('no server')));
    await queues.work('mail', fail);
    await eventually(async () => expect(await queues.stats('failed')).toMatchObject({ ready: 1 }));
    expect(fail).toHaveBeenCalledTimes(3);
  });
});

test('a folder opens no port, keeps its jobs, and is open in one place at a time', async () => {
  const listen = vi.spyOn(Server.prototype, 'listen');
  const directory = `${temporaryDirectory()}/new/jobs`;
  const first = await openQueues({ directory });
  await first.declare('mail');
  await first.publish('mail', { body: 'kept' });
  await expect(openQueues({ directory })).rejects.toMatchObject({ code: 'DIRECTORY_LOCKED' });
  await first.close();

  const second = await openQueues({ directory });
  expect(await second.peek('mail', 1)).toMatchObject([{ message: { body: Buffer.from('kept') } }]);
  await second.close();
  expect(listen).not.toHaveBeenCalled();
});
