/** docs/guides/from-rabbitmq.md: a virtual host with a user, a policy, a binding and a quorum queue with messages. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'amqplib';
import { condaPackage } from '../../dist/bench/peers/install.js';
import { eventually } from '../deploy/tools.mjs';

const MESSAGES = 500;
const DEFINITIONS = {
  vhosts: [{ name: 'shop' }],
  users: [
    { name: 'admin', password: 'old', tags: ['administrator'] },
    { name: 'app', password: 'secret', tags: [] },
  ],
  permissions: ['admin', 'app'].map((user) => ({ user, vhost: 'shop', configure: '.*', write: '.*', read: '.*' })),
  policies: [
    {
      vhost: 'shop',
      name: 'cap',
      pattern: '^jobs',
      'apply-to': 'queues',
      priority: 0,
      definition: { 'max-length': 9000 },
    },
  ],
  exchanges: [{ vhost: 'shop', name: 'work', type: 'topic', durable: true, auto_delete: false, arguments: {} }],
  queues: [{ vhost: 'shop', name: 'jobs', durable: true, auto_delete: false, arguments: { 'x-queue-type': 'quorum' } }],
  bindings: [
    {
      vhost: 'shop',
      source: 'work',
      destination: 'jobs',
      destination_type: 'queue',
      routing_key: 'job.*',
      arguments: {},
    },
  ],
};

export const software = [condaPackage('rabbitmq', '4.2.5', 'rabbitmq-server')];

async function startRabbitmq({ env, folder, installed: [installed], shell, start }) {
  writeFileSync(join(folder, 'plugins'), '[rabbitmq_management, rabbitmq_shovel].\n');
  writeFileSync(join(folder, 'rabbitmq.conf'), 'listeners.tcp.default = 25000\nmanagement.tcp.port = 25001\n');
  writeFileSync(join(folder, 'source.json'), JSON.stringify(DEFINITIONS));
  Object.assign(env, {
    PATH: `${env.PATH}:${installed}/bin`,
    HOME: folder,
    LANG: 'C.UTF-8',
    RABBITMQ_NODENAME: 'source@localhost',
    RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
    RABBITMQ_MNESIA_BASE: join(folder, 'rabbitmq-data'),
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '+sbwt none +sbwtdcpu none +sbwtdio none',
  });
  await start('rabbitmq', `${installed}/lib/rabbitmq/sbin/rabbitmq-server`).logged('completed with');
  shell('curl -fsS -u guest:guest --json @source.json http://127.0.0.1:25001/api/definitions');
}

async function publish(channel, from, to) {
  for (let i = from; i < to; i++) {
    channel.publish('work', 'job.mail', Buffer.from(`${i}`), { persistent: true, messageId: `m${i}`, headers: { i } });
  }
  await channel.waitForConfirms();
}

export async function migrate(context) {
  const { blocks, env, folder, shell } = context;
  await startRabbitmq(context);
  Object.assign(env, { RABBITMQ: 'http://admin:old@127.0.0.1:25001', CA: join(folder, 'varve-cluster/ca.pem') });
  const source = await connect('amqp://app:secret@127.0.0.1:25000/shop');
  const old = await source.createConfirmChannel();
  await publish(old, 0, MESSAGES);

  const [definitions, shovel, finish] = blocks;
  shell(definitions + shovel);
  const target = await connect('amqps://app:secret@localhost/shop', { ca: [readFileSync(env.CA)] });
  const channel = await target.createConfirmChannel();
  await eventually(async () => assert.equal((await channel.checkQueue('jobs')).messageCount, MESSAGES));
  assert.match(shell(finish), new RegExp(String.raw`jobs\W+${MESSAGES} `));
  await eventually(async () => assert.equal((await old.checkQueue('jobs')).messageCount, 0));
  assert.match(shell('. varve-cluster/admin/env; varve policy list'), /max-length\W+9000/);

  await publish(channel, MESSAGES, MESSAGES + 1);
  for (let i = 0; i <= MESSAGES; i++) {
    const { content, properties } = await channel.get('jobs', { noAck: true });
    assert.deepEqual([`${content}`, properties.messageId, properties.headers.i], [`${i}`, `m${i}`, i]);
  }
  await Promise.all([source.close(), target.close()]);
}
