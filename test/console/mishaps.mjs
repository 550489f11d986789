/** An operator's ordinary mistakes and outages, on a `varve dev` without users. The page must say what is true, and ask before it destroys. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { compiled } from '../../dist/harness/package-root.js';
import { openQueues } from '../../dist/src/queue/main.js';
import { answer, button, closeDrawer, field, refused, row, section, sees, tab } from './steps.mjs';
import { startCluster, until } from './workload.mjs';

const CLI = compiled('src/cli/main.js');
const EVENTS = { topic: 'events' };

export async function startOpenCluster(cleanup) {
  const ports = await startCluster(cleanup, { topics: ['events:partitions=1,retentionMs=36h', 'large'] });
  const [url, broker] = [`http://127.0.0.1:${ports.http}`, `127.0.0.1:${ports.port}`];
  const api = async (path, body) => {
    const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
    const response = await fetch(`${url}/v1/${path}`, body && post);
    assert.equal(response.status, 200, await response.clone().text());
    return response.json();
  };
  const varve = async (...args) =>
    (await promisify(execFile)(process.execPath, [CLI, ...args, '--broker', broker])).stdout;
  for (const data of ['a', 'b', 'c']) await api('topic/publish', { ...EVENTS, value: { encoding: 'utf8', data } });
  return { url, secondUrl: `http://127.0.0.1:${ports.http + 1}`, broker, api, varve };
}

async function addRule(page, rule) {
  await page.goto('/access?tab=rights');
  await button(page, 'New rule').click();
  await answer(page, 'Add', rule);
}

async function stopEnforcing({ api, varve }) {
  for (const { who } of (await api('access')).rules)
    await varve('acl', 'remove', '--who', who, '--may', 'admin', '--cluster');
  await varve('acl', 'disable');
}

export const MISHAPS = {
  async 'mishap: a retention without a unit'({ page, audit, api }) {
    const retentionMs = async () => (await api('topic?topic=events')).settings.retentionMs;
    await page.goto('/topic?name=events&tab=settings');
    await sees(page, /^(up to )?3$/);
    await button(page, 'Edit settings').click();
    await refused(page, 'Save', { retentionMs: '7' }, /Retention time: give a unit/);
    await closeDrawer(page);
    for (const change of [{ retentionMs: '7 ms' }, { retentionBytes: '1 KiB' }, { cleanup: 'compact' }]) {
      const [[name, value]] = Object.entries(change);
      await button(page, 'Edit settings').click();
      await (name === 'cleanup' ? field(page, name).selectOption(value) : field(page, name).fill(value));
      await button(page, 'Save').click();
      await sees(page.getByRole('dialog'), 'can delete up to 3 records');
      if (name === 'cleanup') await audit('deletion');
      await closeDrawer(page);
    }
    assert.equal(await retentionMs(), 36 * 3_600_000);
    await button(page, 'Edit settings').click();
    await answer(page, 'Save', { retentionMs: '7 days' });
    assert.equal(await retentionMs(), 7 * 86_400_000);
    await row(page, 'Retention time', '7 days').waitFor();
    await button(page, 'Edit settings').click();
    await field(page, 'retentionMs').fill('1 day');
    await button(page, 'Save').click();
    await answer(page, 'Save and delete', { confirm: 'events' });
    assert.equal(await retentionMs(), 86_400_000);
  },

  async 'mishap: a policy that drops messages, and unusable names'({ page, api, varve }) {
    await page.goto('/queues');
    await button(page, 'New queue').click();
    await refused(page, 'Create', { queue: '  ' }, /visible character/);
    await refused(page, 'Create', { queue: '..' }, /cannot use the name/);
    await answer(page, 'Create', { queue: 'parcels' });
    for (const data of ['a', 'b']) await api('queue/publish', { queue: 'parcels', body: { encoding: 'utf8', data } });
    await until('both are counted', async () => (await api('queue?queue=parcels')).counts?.ready === 2);
    await page.goto('/access?tab=policies');
    await button(page, 'New policy').click();
    for (const [name, value] of Object.entries({ name: 'short', pattern: '^parc', 'max-length': '1' }))
      await field(page, name).fill(value);
    await button(page, 'Save').click();
    await sees(page.getByRole('dialog'), 'can delete up to 2 messages');
    await closeDrawer(page);
    assert.deepEqual((await api('access')).policies, []);
    await varve('policy', 'set', 'full', '--pattern', '^parc', 'max-length=2', 'overflow=reject-publish');
    await button(row(page, 'full'), 'Edit').click();
    await field(page, 'overflow').selectOption('drop-head');
    await button(page, 'Save').click();
    await sees(page.getByRole('dialog'), 'can delete up to 2 messages');

    await page.goto('/queue?name=parcels');
    await sees(page, /^\s*2 messages/);
    await api('queue/purge', { queue: 'parcels' });
    await sees(page, 'No message is waiting.');
  },

  async 'mishap: a failed job'({ page, audit, broker }) {
    const queues = await openQueues({ brokers: [broker] });
    await queues.declare('failed-mail');
    await queues.declare('mail', { maxDeliveries: 1, deadLetter: { queue: 'failed-mail' } });
    for (const body of ['ann', 'bob']) await queues.publish('mail', { body });
    const fail = ({ message }) =>
      Promise.reject(new Error(`mailbox ${message.body.toString().toUpperCase()}7 is full`));
    const worker = await queues.work('mail', fail, { onError() {} });
    await until('both have failed', async () => (await queues.stats('failed-mail')).ready === 2);
    await worker.stop();
    await queues.close();

    await page.goto('/queue?name=failed-mail');
    await row(page, 'ann').getByRole('button').click();
    await sees(page.getByRole('dialog'), 'mailbox ANN7 is full');
    await audit('failed-job');
    await button(page, 'Redrive').click();
    await refused(page, 'Redrive', { to: 'failed-mail' }, /in this queue already/);
    await closeDrawer(page);
    await field(page, 'search').fill('bob7 is full');
    await page.keyboard.press('Enter');
    await sees(page, '1 message found in 2');
  },

  async "mishap: a client's worker"({ page, broker, varve }) {
    const queues = await openQueues({ brokers: [broker] });
    const done = new AbortController();
    await queues.declare('reports');
    await queues.publish('reports', { body: 'yearly' });
    const worker = await queues.work('reports', () => once(done.signal, 'abort'), { concurrency: 7 });
    await page.goto('/queue?name=reports&tab=consumers');
    await row(page, '127.0.0.1:', 'reports', '7', /\d+ s/).waitFor();
    await tab(page, 'Held');
    await row(page, 'yearly', '127.0.0.1:').waitFor();
    assert.match(await varve('activity', 'consumers'), /reports .*127\.0\.0\.1:\d+ .* 7 │ +1 │/);
    done.abort();
    await worker.stop();
    await queues.close();
  },

  async 'mishap: large values'({ page, api }) {
    const json = JSON.stringify(Array.from({ length: 8000 }, (_, id) => ({ id })));
    for (const data of ['word '.repeat(200_000), json])
      await api('topic/publish', { topic: 'large', value: { encoding: 'utf8', data } });
    await page.goto('/topic?name=large');
    for (const start of ['word word', '[{"id":0}']) {
      await row(page, start).getByRole('button').click();
      const shown = page.getByRole('dialog').locator('pre').first();
      await button(page, 'Show more').waitFor();
      const { length } = await shown.textContent();
      assert.ok(length < 32 * 1024, `${length} characters at first`);
      await button(page, 'Show more').click();
      await until('more is shown', async () => (await shown.textContent()).length > 3 * length);
      await closeDrawer(page);
    }
  },

  async "mishap: a running consumer's offsets"({ page, broker, api }) {
    const consumer = spawn(process.execPath, [
      CLI,
      'consume',
      'events',
      '--name',
      'audit',
      '--from',
      'earliest',
      '--broker',
      broker,
    ]);
    try {
      const printed = consumer.stderr.toArray();
      await until('it has committed', async () => (await api('groups')).items.some(({ lag }) => lag === 0));
      await page.goto('/group?name=audit&protocol=varve');
      await button(page, 'Reset offsets').click();
      await sees(page.getByRole('dialog'), "Stop the group's consumers first");
      await row(page, 'replays up to 3').waitFor();
      await answer(page, 'Reset', { confirm: 'audit' });
      const exited = once(consumer, 'exit');
      await api('topic/publish', { ...EVENTS, value: { encoding: 'utf8', data: 'd' } });
      await exited;
      assert.match(Buffer.concat(await printed).toString(), /offsets of group "audit" in events-0 were reset/);
    } finally {
      consumer.kill();
    }
  },

  async 'mishap: a first rule'(cluster) {
    const { page, audit } = cluster;
    await page.goto('/access?tab=rights');
    await button(page, 'New rule').click();
    await sees(page.getByRole('dialog'), /running producers and consumers are refused.*varve acl disable/);
    await answer(page, 'Add', { who: 'User:bob', may: 'consume', name: 'events' });
    await button(row(page, 'User:bob'), 'Remove').click();
    await answer(page, 'Remove');
    await sees(page, 'varve acl disable');
    await section(page, 'Topics');
    await sees(page, 'you see only the topics that you have a right on');
    await audit('restricted');
    await stopEnforcing(cluster);
    await page.reload();
    await row(page, 'events').waitFor();
    assert.equal(await page.getByText('you have a right on').count(), 0);
  },

  async "mishap: removing one's own rule"(cluster) {
    const { page, api, varve } = cluster;
    await addRule(page, { who: 'User:bob', may: 'admin', on: 'cluster' });
    await button(row(page, 'User:ANONYMOUS'), 'Remove').click();
    await refused(page, 'Remove', {}, /would take admin on the cluster from you.*varve acl remove/);
    await closeDrawer(page);
    await button(page, 'New rule').click();
    await refused(page, 'Add', { who: '*', effect: 'deny', may: 'all', on: 'all' }, /varve acl add/);
    await closeDrawer(page);

    // Another administrator may remove it.
    await api('user/set', { user: 'bob', password: 'secret' });
    await page.reload();
    await button(page, 'Log in').click();
    await answer(page, 'Log in', { user: 'bob', password: 'secret' });
    await button(page, 'Log out').waitFor();
    await button(row(page, 'User:ANONYMOUS'), 'Remove').click();
    await answer(page, 'Remove');
    await varve('acl', 'remove', '--who', 'User:bob', '--may', 'admin', '--cluster');
    await varve('acl', 'disable');
    await varve('user', 'remove', 'bob');
  },

  async "mishap: the page's node is killed"({ page, audit, api, secondUrl }) {
    await page.goto(secondUrl);
    await page.getByRole('heading', { name: /All is well|Needs/ }).waitFor();
    await api('node/fault', { node: 2, fault: 'kill' });
    await page.getByRole('heading', { name: 'Health is unknown' }).waitFor();
    assert.equal(await page.getByRole('heading', { name: /All is well|Needs/ }).count(), 0);
    await audit('stale');
    await api('node/fault', { node: 2, fault: 'restart' });
    await page.getByRole('heading', { name: /All is well|Needs/ }).waitFor();
  },

  async 'mishap: two nodes are down'({ page, api }) {
    for (const node of [2, 3]) await api('node/fault', { node, fault: 'kill' });
    await page.goto('/topics');
    await row(page, 'events', /–\s*–/).waitFor();
    assert.doesNotMatch(await row(page, 'events').innerText(), /in sync|0 B/);
  },
};
