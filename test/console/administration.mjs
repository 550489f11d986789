/** Scenarios for the forms that change topics, routing and access. Real clients confirm each change. */
import assert from 'node:assert/strict';
import { TOPIC_CONFIGS } from '../../dist/src/brokers/kafka/configs/topic-configs.js';
import { answer, button, closeDrawer, link, refused, row, section, sees, tab } from './steps.mjs';
import { HOSTILE, HOSTILE_SHOWN, until } from './workload.mjs';

async function configsOf({ admin }, name, ...configNames) {
  const { resources } = await admin.describeConfigs({ resources: [{ type: 2, name, configNames }] });
  return Object.fromEntries(resources[0].configEntries.map((entry) => [entry.configName, entry.configValue]));
}

export const ADMINISTRATION = {
  async 'administer: topics'({ page, audit, kafka }) {
    await page.goto('/topics?internal=true&sort=partitions&descending=true');
    await row(page, '__consumer_offsets').waitFor();
    const areInternal = (await page.locator('tbody .name').allInnerTexts()).map((name) => name.startsWith('__'));
    assert.deepEqual(areInternal, areInternal.toSorted());

    await link(page, 'Defaults').click();
    await button(page, 'Edit defaults').click();
    await answer(page, 'Save', { retentionMs: '2 weeks', compression: 'gzip' });
    await row(page, 'Retention time', '14 days', 'retention.ms').waitFor();
    await audit('defaults');
    await section(page, 'Topics');
    await button(page, 'New topic').click();
    await answer(page, 'Create', { topic: 'tuned' });
    await tab(page, 'Settings');
    await row(page, 'Compression', 'gzip', 'compression.type').waitFor();
    const { settings } = await (await page.request.get('/v1/topic?topic=tuned')).json();
    for (const [name, { mapping }] of TOPIC_CONFIGS)
      if (mapping?.setting in settings) await row(page, name, mapping.setting).waitFor();
    await audit('settings');

    await button(page, 'Edit settings').click();
    await refused(page, 'Save', { retentionMs: '7 dys' }, /Retention time: invalid duration "7 dys"/);
    await refused(page, 'Save', { retentionMs: '7 days', segmentBytes: '1k' }, /expected 1MiB to 1GiB/);
    await audit('settings-form');
    // Another client changes a setting while the form is open.
    await page.request.post('/v1/topic/alter', { data: { topic: 'tuned', settings: { segmentMs: 60_000 } } });
    await answer(page, 'Save', { segmentBytes: '256 MiB', retentionBytes: '1.5 GB', cleanup: 'compact,delete' });
    await row(page, 'Retention size', '1536 MiB').waitFor();
    assert.deepEqual(
      await configsOf(kafka, 'tuned', 'retention.ms', 'retention.bytes', 'cleanup.policy', 'segment.ms'),
      {
        'cleanup.policy': 'compact,delete',
        'retention.bytes': '1610612736',
        'retention.ms': '604800000',
        'segment.ms': '60000',
      },
    );
    await button(page, 'Edit settings').click();
    await answer(page, 'Save', { retentionMs: 'No limit', segmentMs: '' });
    await row(page, 'Retention time', 'no limit').waitFor();
    await row(page, 'Segment age', '7 days').waitFor();

    await tab(page, 'Partitions');
    await button(page, 'Add partitions').click();
    await audit('partitions-form');
    await answer(page, 'Add', { partitions: '3' });
    await until('Kafka shows them', async () => {
      const { topics } = await kafka.admin.fetchTopicMetadata({ topics: ['tuned'] });
      return topics[0].partitions.length === 3;
    });
    await page.goto('/topic?name=payments&tab=settings');
    await button(page, 'Edit settings').click();
    await answer(page, 'Save', { localRetentionMs: '36h' });
    await row(page, '36 hours', 'local.retention.ms').waitFor();
    assert.deepEqual(await configsOf(kafka, 'payments', 'remote.storage.enable'), { 'remote.storage.enable': 'true' });
    await page.goto('/topic-defaults');
    await button(page, 'Edit defaults').click();
    await answer(page, 'Save', { retentionMs: '', compression: '' });
    await sees(page, 'No defaults are set.');
  },

  async 'administer: exchanges and bindings'({ page, audit, rabbit }) {
    const { channel } = rabbit;
    await channel.assertQueue('europe');
    const publish = async () => {
      channel.publish(HOSTILE, '', Buffer.from('hello'), { headers: { region: 'eu' } });
      await channel.waitForConfirms();
      return rabbit.depth('europe');
    };
    await section(page, 'Routing');
    await button(page, 'New exchange').click();
    await refused(page, 'Create', { name: '..' }, /cannot use the name/);
    await refused(page, 'Create', { name: 'amq.mine' }, /reserved/);
    await audit('exchange-form');
    await answer(page, 'Create', { name: HOSTILE, type: 'headers' });
    await channel.assertExchange(HOSTILE, 'headers', { durable: true });
    await row(page, HOSTILE_SHOWN, 'headers').waitFor();

    await button(page, 'New binding').click();
    await refused(page, 'Bind', { source: HOSTILE, destination: 'europe', arguments: '{region' }, /expected JSON/);
    await refused(page, 'Bind', { destination: 'asia', arguments: '{"region": "eu"}' }, /no queue 'asia'/i);
    await audit('binding-form');
    await answer(page, 'Bind', { destination: 'europe' });
    assert.equal(await publish(), 1);
    await link(page, 'europe (queue)').waitFor();
    await button(page, 'Remove a binding').click();
    await answer(page, 'Remove', { binding: { label: `${HOSTILE_SHOWN} → europe:  {"region":"eu"}` } });
    assert.equal(await publish(), 1);
    await button(row(page, HOSTILE_SHOWN), 'Remove').click();
    await answer(page, 'Remove', { confirm: HOSTILE_SHOWN });
    await row(page, HOSTILE_SHOWN).waitFor({ state: 'detached' });
  },

  async 'administer: users and permissions'({ page, audit, rabbit }) {
    const bob = { user: 'bob', password: ' pass word ' };
    await section(page, 'Access');
    await button(page, 'New user').click();
    await answer(page, 'Create', { name: bob.user, password: bob.password });
    await row(page, 'bob').waitFor();
    await button(page, 'New user').click();
    await refused(page, 'Create', { name: bob.user, password: 'other' }, /already exists/);
    await audit('user-form');
    await closeDrawer(page);
    await button(row(page, 'bob'), 'Edit').click();
    await answer(page, 'Save', { tags: 'monitoring, team-b' });
    await row(page, 'bob', 'monitoring, team-b').waitFor();
    await audit('users');
    await assert.rejects(rabbit.connect('bob', bob));

    await tab(page, 'Rights');
    await button(page, 'New permission').click();
    await refused(page, 'Save', { configure: '(?=x)' }, /RE2/);
    await audit('permission-form');
    await answer(page, 'Save', { configure: '^bob-' });
    await (await rabbit.connect('bob', bob)).assertQueue('bob-jobs');
    await button(row(page, 'bob', '^bob-'), 'Edit').click();
    await answer(page, 'Save', { read: '.*' });
    assert.equal(await (await rabbit.connect('bob', bob)).get('bob-jobs'), false);
    await button(row(page, 'bob', '^bob-', '.*'), 'Remove').click();
    await answer(page, 'Remove');
    await assert.rejects(rabbit.connect('bob', bob));
    await tab(page, 'Users');
    await button(row(page, 'bob'), 'Remove').click();
    await answer(page, 'Remove', { confirm: 'bob' });
    await row(page, 'bob').waitFor({ state: 'detached' });
  },

  async 'administer: policies'({ page, audit, rabbit }) {
    await page.goto('/access?tab=policies');
    await button(page, 'New policy').click();
    await refused(page, 'Save', { name: 'short', pattern: '^capped' }, /at least one key/);
    await audit('policy-form');
    await answer(page, 'Save', { 'message-ttl': '90 min' });
    await button(row(page, 'short', 'message-ttl: 90 minutes'), 'Edit').click();
    await answer(page, 'Save', { 'max-length': '2', 'max-length-bytes': '1m' });
    await row(page, 'message-ttl: 90 minutes', 'max-length-bytes: 1 MiB').waitFor();
    await audit('policies');
    await rabbit.channel.assertQueue('capped');
    for (const body of ['a', 'b', 'c']) rabbit.channel.sendToQueue('capped', Buffer.from(body));
    await rabbit.channel.waitForConfirms();
    assert.equal(await rabbit.depth('capped'), 2);
    await button(row(page, 'short'), 'Remove').click();
    await answer(page, 'Remove');
    await sees(page, 'There are no policies.');
  },

  async 'administer: quotas'({ page, audit, rabbit }) {
    await page.goto('/access?tab=quotas');
    await button(page, 'New quota').click();
    await refused(page, 'Save', { produceBytesPerSecond: '10 MB/s' }, /user/);
    await audit('quota-form');
    await answer(page, 'Save', { user: '<default>' });
    await button(page, 'New quota').click();
    await answer(page, 'Save', { user: 'alice', clientId: 'barred', maxConnections: '0' });
    await button(row(page, '<default>', '10 MiB/s'), 'Edit').click();
    await answer(page, 'Save', { produceBytesPerSecond: '', consumeBytesPerSecond: '512k' });
    await row(page, '<default>', '512 KiB/s').waitFor();
    await audit('quotas');
    assert.deepEqual((await (await page.request.get('/v1/access')).json()).quotas, [
      { user: null, consumeBytesPerSecond: 524_288 },
      { user: 'alice', clientId: 'barred', maxConnections: 0 },
    ]);
    await assert.rejects(rabbit.connect('barred'));
    for (const name of ['<default>', 'barred']) {
      await button(row(page, name), 'Remove').click();
      await answer(page, 'Remove');
    }
    await sees(page, 'There are no quotas.');
    await rabbit.connect('barred');
  },

  async 'administer: ACL rules'({ page, audit, url }) {
    await page.request.post('/v1/user/set', { data: { user: 'carol', password: 'secret' } });
    const asCarol = async (path) =>
      (await fetch(url + path, { headers: { authorization: `Basic ${btoa('carol:secret')}` } })).status;
    await page.goto('/access?tab=rights');
    await button(page, 'New rule').click();
    await sees(page.getByRole('dialog'), 'the first rule locks out');
    await refused(page, 'Add', { who: 'carol', may: 'consume', name: 'pay*' }, /User:/);
    await audit('rule-form');
    // Grant all rights, so that the other scenarios keep working once ACLs are enforced.
    await answer(page, 'Add', { who: 'User:alice', may: 'all', on: 'all', name: '' });
    await row(page, 'User:alice', 'everything').waitFor();
    await button(page, 'New rule').click();
    await answer(page, 'Add', { who: 'User:carol', may: 'consume', name: 'pay*' });
    await row(page, 'User:carol', 'topics pay*').waitFor();
    await button(page, 'New rule').click();
    await answer(page, 'Add', { who: 'User:carol', effect: 'deny', may: 'all', name: 'payments', host: '127.0.0.0/8' });
    await row(page, 'User:carol', 'deny', '127.0.0.0/8').waitFor();
    await audit('rights');
    assert.equal(await asCarol('/v1/topic?topic=payments'), 403);
    await button(row(page, 'deny'), 'Remove').click();
    await answer(page, 'Remove');
    await row(page, 'deny').waitFor({ state: 'detached' });
    assert.deepEqual([await asCarol('/v1/topic?topic=payments'), await asCarol('/v1/topic?topic=orders')], [200, 403]);
    await button(row(page, 'User:carol'), 'Remove').click();
    await answer(page, 'Remove');
    assert.equal(await asCarol('/v1/topic?topic=payments'), 403);
  },
};
