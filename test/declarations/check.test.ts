import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { checkDeclarations } from '../../src/declarations/check.js';
import type { Declarations } from '../../src/declarations/declarations.js';
import { temporaryDirectory } from '../temporary-directory.js';

test.each<[object, string]>([
  [{ queus: [] }, 'queus: unknown key; did you mean "queues"?'],
  [{ queues: [{ name: 'q', auto_delete: true }] }, 'queues[0].auto_delete: unknown key; did you mean "autoDelete"?'],
  [{ queues: [{ name: 'q', arguments: { 'x-mesage-ttl': 1 } }] }, 'did you mean "x-message-ttl"?'],
  [{ queues: [{ name: 'q', arguments: { 'x-max-length': -1 } }] }, "queues[0]: invalid arg 'x-max-length'"],
  [{ queues: [{ name: 'q', arguments: { 'x-max-length': '9' } }] }, 'is text: write 9 without quotes'],
  [
    { definitions: { queues: [{ name: 'q', arguments: { 'x-dead-letter-exchange': '7', 'x-message-ttl': '60' } }] } },
    'definitions: queues[0]: the argument "x-message-ttl" is text: write 60 without quotes',
  ],
  [{ queues: ['q', { name: 'q' }] }, 'queues[1]: queue "q" is already declared at queues[0]'],
  [{ queues: [{ name: 'q', vhost: 'shop' }] }, 'queues[0]: vhost "shop" is not declared under "vhosts"'],
  [{ queues: [{}] }, 'queues[0]: the key "name" is missing'],
  [{ exchanges: [{ name: 'x', type: 'topics' }] }, 'unsupported exchange type "topics"; did you mean "topic"?'],
  [{ queues: ['mail'], bindings: [{ exchange: 'amq.topic', queue: 'mial' }] }, 'did you mean "mail"?'],
  [{ bindings: [{ exchange: 'amq.topic' }] }, 'bindings[0]: a binding needs either'],
  [{ topics: [{ name: 't', partitions: 0 }] }, 'topics[0].partitions: '],
  [{ topics: ['__consumer_offsets'] }, 'reserved for an internal topic'],
  [{ users: ['alice'] }, 'users: expected a mapping of keys to values, not a list'],
  [{ users: { alice: undefined } }, 'users.alice: expected text, but there is no value'],
  [{ definitions: { name: 'my-package' } }, 'definitions: these are not RabbitMQ definitions'],
  [{ definitions: { queues: [{ vhost: '/' }] } }, 'definitions: queues[0]: the key "name" is missing'],
])('the declaration %j is refused with its location', (declarations, message) => {
  expect(() => checkDeclarations(declarations as Declarations)).toThrow(message);
});

const EXPORT = {
  rabbit_version: '4.2.0',
  vhosts: [{ name: 'shop', metadata: { default_queue_type: 'classic' }, limits: [] }],
  global_parameters: [{ name: 'internal_cluster_id', value: 'x' }],
  parameters: [{ name: 'move', component: 'shovel', vhost: 'shop', value: {} }],
  exchanges: [
    { name: 'in', vhost: 'shop', type: 'topic', durable: true, auto_delete: false, internal: false, arguments: {} },
    { name: 'hash', vhost: 'shop', type: 'x-random' },
  ],
  queues: [
    { name: 'größe', vhost: 'shop', type: 'quorum', durable: true, arguments: [] },
    { name: 'log', vhost: 'shop', arguments: { 'x-queue-type': 'mqtt' } },
  ],
  bindings: [
    ['in', 'größe'],
    ['in', 'log'],
    ['hash', 'größe'],
  ].map(([source, destination]) => ({
    source,
    destination,
    vhost: 'shop',
    destination_type: 'queue',
    routing_key: '#',
  })),
};

test.each(['utf8', 'utf16le'] as const)(
  'definitions in %s with a BOM and CRLF are read, and what is left out is listed',
  (encoding) => {
    const path = join(temporaryDirectory(), 'definitions.json');
    writeFileSync(path, `\ufeff${JSON.stringify(EXPORT, null, 2).replaceAll('\n', '\r\n')}`, encoding);
    const plan = checkDeclarations({ definitions: path });
    expect(plan).toMatchObject({
      vhosts: ['/', 'shop'],
      exchanges: [{ name: 'in', type: 'topic' }],
      queues: [{ name: 'größe', arguments: { 'x-queue-type': 'quorum' } }],
      bindings: [{ source: 'in', destination: 'größe', routingKey: '#' }],
    });
    expect(plan.skipped.map((line) => line.slice(path.length).split(': ')[1])).toEqual([
      'exchanges[1]',
      'queues[1]',
      'bindings[1]',
      'bindings[2]',
      'parameters[0]',
    ]);
  },
);

test.each([
  ['{\n"users": [{ "password": "secret", }]\n}', 2],
  ['{\n"users": [\n{ "password": "secret" },\n]\n}', 4],
  ['{\n"users":\n[{ "password": secret }]\n\n\n}', 3],
  ['{\n"users": [{ "password": "secret\n}]\n}', 2],
  ['{\r\n"a"\r\n: 1\r\n"b": "secret"\r\n}', 4],
  ['{\n"users": [\n"secret",\n\n', 3],
  ['{\n}\nsecret\n\n1', 3],
])('the invalid JSON %j is refused with line %i, and is not quoted', (text, line) => {
  const path = join(temporaryDirectory(), 'definitions.json');
  writeFileSync(path, text);
  expect(() => checkDeclarations({ definitions: path })).toThrow(
    new RegExp(`^(?!.*secret).*json:${line}: invalid JSON`),
  );
});
