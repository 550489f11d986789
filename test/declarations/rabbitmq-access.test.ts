import { createHash } from 'node:crypto';
import { connect } from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { startAmqp } from '../../src/exports/amqp.js';
import { applyDeclarations, listenerOptionsFor } from '../../src/declarations/apply.js';
import { checkDeclarations } from '../../src/declarations/check.js';

const salt = Buffer.from('salt');
const hash = Buffer.concat([salt, createHash('sha256').update(salt).update('old').digest()]).toString('base64');
const everything = { vhost: 'shop', configure: '.*', write: '.*', read: '.*' };
const definitions = {
  vhosts: [
    { name: '/' },
    { name: 'shop', metadata: { description: 'Shop', tags: [], default_queue_type: 'undefined' } },
  ],
  users: [
    { name: 'ann', password_hash: hash, hashing_algorithm: 'rabbit_password_hashing_sha256', tags: ['management'] },
    { name: 'bob', password_hash: hash, tags: 'administrator,monitoring' },
    { name: 'md5', password_hash: 'AAAA', hashing_algorithm: 'rabbit_password_hashing_md5', tags: '' },
    { name: 'eve', password: 'plain', tags: '' },
  ],
  permissions: [
    { ...everything, user: 'ann', configure: '^ann' },
    { ...everything, user: 'bob' },
    { ...everything, user: 'md5' },
    { ...everything, user: 'eve' },
    { ...everything, user: 'eve', vhost: '/', write: '^(?!amq\\.)' },
  ],
  topic_permissions: [{ user: 'eve', vhost: 'shop', exchange: 'amq.topic', write: '^eve', read: '.*' }],
  policies: [{ vhost: 'shop', name: 'ha', pattern: '^a', definition: { 'ha-mode': 'all', 'max-length': 3 } }],
};

test('permissions that cannot be expressed are reported as skipped, and none is widened', () => {
  expect(checkDeclarations({ definitions }).skipped).toEqual(
    [
      /users\[2\]: user "md5": invalid algorithm/,
      /topic_permissions\[0\]/,
      /permissions\[2\].* the user is not taken over/,
      /permissions\[3\].* would allow more/,
      /permissions\[4\].* lookaround/,
      /policies\[0\]: a key of policy "ha": 'ha-mode' is not supported/,
    ].map((pattern) => expect.stringMatching(pattern)),
  );
});

test('users log in with their old or their declared password, and keep their permissions', async () => {
  const plan = checkDeclarations({ definitions, users: { bob: 'new' } });
  const broker = await startAmqp(listenerOptionsFor(plan, 'amqp'));
  onTestFinished(() => broker.close());
  for (let i = 0; i < 2; i++) await applyDeclarations(broker.node, plan, ['amqp']);
  const declare = async (login: string, queue: string): Promise<boolean> => {
    const connection = await connect(`amqp://${login}@127.0.0.1:${broker.port}/shop`).catch(() => undefined);
    const channel = (await connection?.createChannel())?.on('error', () => {});
    const declared = await channel?.assertQueue(queue).catch(() => undefined);
    await connection?.close();
    return declared !== undefined;
  };
  const attempts = ['ann:old ann1', 'ann:old other', 'bob:new other', 'bob:old other', 'eve:plain other'];
  const results = await Promise.all(attempts.map((attempt) => declare(...(attempt.split(' ') as [string, string]))));
  expect(results).toEqual([true, false, true, false, false]);
  expect((await broker.node.access.describe()).policies).toEqual([
    { vhost: 'shop', name: 'ha', pattern: '^a', applyTo: 'all', priority: 0, definition: { 'max-length': 3 } },
  ]);
});

test("settings that would have no effect are reported, unless they come from Varve's own export", () => {
  const accepted = {
    metadata: { default_queue_type: 'quorum' },
    users: [
      { name: 'ops', password: 'x', tags: ['policymaker'] },
      { name: 'root', password: 'x', tags: ['policymaker', 'administrator', 'impersonator'] },
      { name: 'device', password_hash: '' },
    ],
    queues: [{ name: 'jobs', arguments: { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': 5 } }],
    policies: [{ name: 'near', pattern: '', definition: { 'queue-leader-locator': 'client-local' } }],
  };
  const vhosts = [true, false].map((is) => ({ name: `${is}`, metadata: { protected_from_deletion: is } }));
  const { skipped, warnings } = checkDeclarations({ definitions: { ...accepted, vhosts } });
  expect(skipped).toEqual([]);
  expect(warnings).toEqual(
    [
      /vhosts\[0\].*protected_from_deletion/,
      /"x-quorum-initial-group-size" of queue "jobs"/,
      /"policymaker" of user "ops"/,
      /the login of user "device"/,
      /"queue-leader-locator" of policy "near"/,
      /default queue type "quorum"/,
    ].map((pattern) => expect.stringMatching(pattern)),
  );
  expect(checkDeclarations({ definitions: { ...accepted, product_name: 'Varve' } }).warnings).toEqual([]);
});
