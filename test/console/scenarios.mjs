/** User scenarios for each view. They run in order on one page, and real clients confirm each change. */
import assert from 'node:assert/strict';
import { ADMINISTRATION } from './administration.mjs';
import { answer, button, closeDrawer, field, link, row, section, sees, tab } from './steps.mjs';
import { FIRST_ORDER_AT, HOSTILE, HOSTILE_SHOWN, LOGIN, ORDERS, until } from './workload.mjs';

export const SCENARIOS = {
  async 'login, by keyboard'({ page, audit }) {
    await page.goto('/topics');
    await field(page, 'user').fill(LOGIN.user);
    await page.keyboard.press('Tab');
    await page.keyboard.type('wrong\n');
    await page.getByRole('alert').waitFor();
    await audit('login');
    await field(page, 'password').fill(LOGIN.password);
    await page.keyboard.press('Enter');
    await row(page, 'payments').waitFor();
    await audit('topics');
    await page.keyboard.type('/ord');
    await row(page, 'payments').waitFor({ state: 'detached' });
    await link(page, 'orders').press('Enter');
    await page.waitForURL('/topic?name=orders');
  },

  async overview({ page, audit }) {
    await section(page, 'Overview');
    await sees(page, /"failed" has 5 dead letters.*redrive/);
    await row(page, 'Node 3', 'ready', 'free').waitFor();
    await row(page, 'billing', '140').waitFor();
    await row(page, 'emails', '120').waitFor();
    await audit('overview');
  },

  async 'overview: moves, a stalled group, and unknown backlogs'({ page, audit }) {
    const move = {
      topic: 'orders',
      partition: 1,
      from: [1],
      to: [4],
      bytes: 5e6,
      reason: 'node-gone',
      obstacle: 'node 4 is not connected',
    };
    const subject = { type: 'group', name: 'billing', protocol: 'kafka' };
    const changed = {
      advice: [{ severity: 'warning', problem: 'It is stalled.', action: 'Check it.', subject }],
      moves: { total: 1, items: [move] },
      unknown: ['queues'],
      deepestQueues: [],
    };
    await page.route('**/v1/overview*', async (route) => {
      await route.fulfill({ json: { ...(await (await route.fetch()).json()), ...changed } });
    });
    await page.goto('/');
    await row(page, 'orders-1', 'node gone', 'waiting').waitFor();
    await sees(page, /Unknown, while partitions have no leader/);
    assert.equal(await link(page, 'Show the group').getAttribute('href'), '/group?name=billing&protocol=kafka');
    await audit('overview-moves');
    await page.unrouteAll({ behavior: 'wait' });
  },

  async 'topic: seek, search and export'({ page, audit }) {
    await page.goto('/topic?name=orders');
    await row(page, `order-${ORDERS - 1}`).waitFor();
    await audit('topic');
    await field(page, 'partition').selectOption('1');
    await field(page, 'from').selectOption('offset');
    await field(page, 'offset').fill('198');
    await button(page, 'Show').click();
    await sees(page, /^\s*2 records/);
    await row(page, 'order-595').waitFor();

    await field(page, 'partition').selectOption('');
    await field(page, 'from').selectOption('time');
    const seconds = new Date(FIRST_ORDER_AT + (ORDERS - 3) * 1000).toISOString().slice(0, 19);
    await field(page, 'time').fill(seconds.replace(/:00$/, ''));
    await button(page, 'Show').click();
    await sees(page, /^\s*3 records/);

    // The first step of the search is held back, so that there is something to cancel.
    const isSearch = (url) => url.pathname === '/v1/topic/records' && url.searchParams.has('search');
    await page.route(isSearch, () => {});
    await field(page, 'from').selectOption('earliest');
    await field(page, 'search').fill('TRACE-77-end');
    await field(page, 'in').selectOption('headers');
    await button(page, 'Show').click();
    await page.getByRole('progressbar').waitFor();
    await button(page, 'Cancel').click();
    await sees(page, 'Cancelled.');
    await page.unroute(isSearch);
    await button(page, 'Continue').click();
    await sees(page, `1 record found in ${ORDERS} of ${ORDERS}`);

    const [download] = await Promise.all([page.waitForEvent('download'), link(page, 'Export').click()]);
    const exported = Buffer.concat(await (await download.createReadStream()).toArray());
    assert.equal(JSON.parse(exported).key.data, 'order-77');
  },

  async 'topic: contents, tail and publish'({ page, audit, kafka }) {
    await page.goto('/topic?name=oddities');
    const dialog = page.getByRole('dialog');
    await row(page, '<script>').getByRole('button').click();
    await sees(dialog, `<script>alert(1)</script>${HOSTILE_SHOWN}`);
    await closeDrawer(page);
    await row(page, 'de ad be ef 00').getByRole('button').click();
    await sees(dialog, '000000 de ad be ef 00');
    await closeDrawer(page);
    await row(page, '"big"').getByRole('button').press('Enter');
    assert.equal(await dialog.locator('pre').textContent(), '{\n  "big": 12345678901234567890,\n  "list": []\n}');
    await audit('record');
    await closeDrawer(page);

    await kafka.producer.send({ topic: 'oddities', messages: [{ value: 'just in' }] });
    await row(page, 'just in').waitFor();
    await button(page, 'Publish').click();
    await answer(page, 'Publish', { key: 'by-hand', body: 'from the console', headers: '{"a":"b"}' });
    await row(page, 'by-hand', 'from the console').waitFor();
    await button(page, 'Delete').click();
    await answer(page, 'Delete', { confirm: 'oddities' });
    await until('the topic is gone', async () => !(await kafka.admin.listTopics()).includes('oddities'));
  },

  async group({ page, audit, kafka }) {
    await section(page, 'Groups');
    await link(page, 'billing').click();
    await row(page, 'billing-1', '120', '80').waitFor();
    await page.getByRole('img', { name: 'Lag by partition' }).locator('canvas').waitFor();
    await audit('group');
    await kafka.consumer.disconnect();
    await sees(page, 'No consumer is connected.');
    const committed = async () => {
      const [{ partitions }] = await kafka.admin.fetchOffsets({ groupId: 'billing', topics: ['orders'] });
      return partitions.sort((a, b) => a.partition - b.partition).map(({ offset }) => offset);
    };
    await button(page, 'Reset offsets').click();
    await row(page, 'orders-0', 'replays up to 150').waitFor();
    await field(page, 'to').selectOption('latest');
    await row(page, 'orders-1', 'skips up to 80').waitFor();
    await audit('reset');
    assert.deepEqual(await committed(), ['150', '120', '190']);
    await answer(page, 'Reset', { confirm: 'billing' });
    assert.deepEqual(await committed(), ['200', '200', '200']);
  },

  async queue({ page, audit, rabbit }) {
    await section(page, 'Queues');
    await link(page, 'emails').click();
    await button(page, 'Load more').click();
    await row(page, 'user-99@').waitFor();
    await field(page, 'search').fill('user-117@');
    await page.keyboard.press('Enter');
    await sees(page, '1 message found in 120');
    await page.locator('[name=search]:focus').waitFor();
    assert.equal(await rabbit.depth('emails'), 120);
    await button(page, 'Publish').click();
    await answer(page, 'Publish', { body: 'reminder', delay: '9000' });
    await tab(page, 'Delayed');
    await row(page, 'reminder', /2 h \d+ min/).waitFor();
    await button(page, 'Purge').click();
    await answer(page, 'Purge', { confirm: 'emails' });
    await sees(page, 'No message is delayed.');
    assert.equal(await rabbit.depth('emails'), 0);
    await tab(page, 'Ready');
    await sees(page, 'No message is waiting.');
    rabbit.channel.sendToQueue('emails', Buffer.from('latecomer'));
    await row(page, 'latecomer').waitFor();
    await page.goto('/queue?name=shipping&tab=held');
    await row(page, 'parcel 1', 'stuck-worker', /\d+ s/).waitFor();
    await audit('queue');
  },

  async 'dead letters'({ page, audit, rabbit }) {
    await section(page, 'Dead letters');
    await link(page, 'failed').click();
    const invoice = (i) => row(page, `{"invoice":${i}}`, 'rejected', 'invoices');
    await invoice(0).waitFor();
    await audit('dead-letters');
    await invoice(0).getByRole('button').click();
    await button(page, 'Redrive').click();
    await answer(page, 'Redrive');
    await sees(page, /^\s*4 messages/);
    await invoice(1).getByRole('button').click();
    await button(page, 'Edit and resend').click();
    await answer(page, 'Resend', { body: 'corrected' });
    await sees(page, /^\s*3 messages/);
    for (const i of [2, 4]) await invoice(i).getByRole('checkbox').check();
    await button(page, 'Redrive 2 selected').click();
    await answer(page, 'Redrive');
    await sees(page, /^\s*1 message/);
    await button(page, 'Redrive all').click();
    await answer(page, 'Redrive', { confirm: 'failed' });
    await sees(page, 'No message is waiting.');
    await until('the invoices are back', async () => (await rabbit.depth('invoices')) === 5);
    const bodies = [];
    while (bodies.length < 5) bodies.push(`${(await rabbit.channel.get('invoices', { noAck: true })).content}`);
    assert.deepEqual(bodies.sort(), ['corrected', ...[0, 2, 3, 4].map((i) => `{"invoice":${i}}`)]);
  },

  async routing({ page, audit, rabbit }) {
    await rabbit.channel.assertQueue(HOSTILE);
    await rabbit.channel.bindQueue(HOSTILE, 'shop', HOSTILE);
    await section(page, 'Routing');
    await field(page, 'exchange').selectOption('shop');
    await field(page, 'key').fill('order.created');
    await button(page, 'Try').click();
    await sees(page, 'Reaches 2 queues');
    for (const name of ['emails (reached)', 'audit (reached)', 'shipping (queue)', `${HOSTILE_SHOWN} (queue)`])
      await link(page, name).waitFor();
    await audit('routing');
    assert.equal(await rabbit.depth('audit'), 0);
    await link(page, `${HOSTILE_SHOWN} (queue)`).click();
    await page.getByRole('heading', { name: HOSTILE_SHOWN }).waitFor();
    await section(page, 'Queues');
    await link(page, HOSTILE_SHOWN).waitFor();
    await audit('queues');
  },

  async clients({ page, audit, rabbit }) {
    const channel = await rabbit.connect(HOSTILE);
    let isClosed = false;
    channel.on('close', () => (isClosed = true));
    await section(page, 'Clients');
    await row(page, 'checkout', 'kafka', LOGIN.user, '127.0.0.1:', 'B/s').waitFor();
    await row(page, '<img').waitFor();
    await audit('clients');
    await button(row(page, '<img'), 'Close').click();
    await answer(page, 'Close connection', { confirm: HOSTILE_SHOWN });
    await until('the client is disconnected', () => isClosed);
  },

  ...ADMINISTRATION,

  async 'failures, and a hidden tab'({ page }) {
    await page.goto('/queue?name=missing');
    await sees(page.getByRole('alert'), /missing/);
    const hidden = await page.context().newPage();
    await hidden.clock.install();
    await hidden.goto('/topics');
    await row(hidden, 'orders').waitFor();
    await hidden.evaluate(() => {
      Object.defineProperty(document, 'hidden', { value: true, configurable: true });
      window.requests = 0;
      window.fetch = async () => {
        window.requests++;
        throw new TypeError('offline');
      };
    });
    await hidden.clock.fastForward(60_000);
    assert.equal(await hidden.evaluate(() => window.requests), 0);
    await hidden.evaluate(() => {
      delete document.hidden;
      document.dispatchEvent(new Event('visibilitychange'));
    });
    await sees(hidden.getByRole('alert'), /does not answer.*out of date/);
    await hidden.close();
  },

  async cluster({ page, audit }) {
    await page.goto('/cluster?search=payments');
    await button(row(page, 'payments-0', /lag \d/), 'Move leader').click();
    await field(page, 'node').selectOption({ index: 0 });
    await answer(page, 'Move');
    await sees(page, /Node \d leads payments-0/);

    // Node 1 serves the page. The node to kill is read from the page, which must then show that it lost its leadership.
    await page.goto('/cluster');
    const victim = (
      await page
        .getByRole('cell', { name: /^Node [23]$/ })
        .first()
        .innerText()
    ).toLowerCase();
    await button(page, `Freeze ${victim}`).waitFor();
    await audit('cluster');
    await button(page, `Freeze ${victim}`).click();
    await answer(page, 'Freeze', { confirm: victim });
    await sees(page.getByRole('log'), `${victim} →`);
    await button(page, `Resume ${victim}`).click();
    await answer(page, 'Resume');
    await button(page, `Kill ${victim}`).click();
    await answer(page, 'Kill', { confirm: victim });
    await button(page, `Restart ${victim}`).waitFor();
    await section(page, 'Overview');
    await link(page, 'Show the node').first().waitFor();
    await audit('trouble');
    await button(page, 'Log out').click();
    await button(page, 'Log in').waitFor();
  },
};
