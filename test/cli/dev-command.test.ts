/** The settings of `varve dev`, from flags and from a file. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { devSettings, listenerFlags } from '../../src/cli/dev-settings.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { varve } from './varve.js';

function file(name: string, text: string, encoding: BufferEncoding = 'utf8'): string {
  const path = join(temporaryDirectory(), name);
  writeFileSync(path, text, encoding);
  return path;
}

test('--all and listener flags without a port use the standard ports, and a flag overrides the file', () => {
  const config = file(
    'varve.yaml',
    '\ufeffall: true\r\nstomp: off\r\nkafka: 1000\r\nqueues: [0042]\r\nusers: { 007: 1.10 }\r\n',
    'utf16le',
  );
  const { firstPorts, plan } = devSettings({ config, kafka: true, amqp: 2000 }, false);
  expect(firstPorts).toMatchObject({
    varve: 9101,
    kafka: 9092,
    amqp: 2000,
    openwire: 61_616,
    rocketmq: 9876,
    http: 15_672,
  });
  expect(firstPorts).not.toHaveProperty('stomp');
  expect(plan).toMatchObject({ queues: [{ name: '0042' }], users: [{ name: '007', password: '1.10' }] });
});

test("a JSON configuration is read either as RabbitMQ definitions, which enable AMQP, or in Varve's own format", () => {
  const definitions = file('definitions.json', '{"queues":[{"name":"q","auto_delete":true}]}');
  expect(devSettings({ config: definitions }, false)).toMatchObject({
    firstPorts: { amqp: 5672 },
    plan: { queues: [{ autoDelete: true }] },
  });
  expect(devSettings({ config: file('varve.json', '{"topics":["t"]}') }, false).plan.topics).toHaveLength(1);
});

test('on all interfaces, listeners admit everybody only if no users are declared', () => {
  const flags = (more: object) =>
    listenerFlags(devSettings({ bind: '0.0.0.0', amqp: true, ...more }, false), 'amqp', 'h:1');
  expect(flags({})).toEqual(['--amqp-listen', 'h:1', '--amqp-allow-anonymous']);
  expect(flags({ config: file('varve.yaml', 'users: { a: b }') })).toEqual(['--amqp-listen', 'h:1']);
});

test.each([
  [
    'amqp: true\nqueues:\n  - name: q\n    durabel: true',
    ':4: queues[0].durabel: unknown key; did you mean "durable"?',
  ],
  ['queues:\n\t- q', ':2: invalid YAML; indent with spaces, not tabs'],
  ['all: true\nall: false', ':2: invalid YAML; this key is given twice'],
  ['queues:\n  - name: q\n   durable: true', ':3: invalid YAML; check the indentation'],
  ['amqp:\n  port: 5673', ':1: amqp: expected true, false or a port'],
  ['rabbitmq: true', ':1: rabbitmq: unknown key; did you mean "amqp"?'],
  ['queues: [q]', ':1: queues[0]: a queue needs the amqp, openwire or stomp listener'],
  ['bind: 0.0.0.0:9092', ':1: bind: invalid host "0.0.0.0:9092"'],
  ['bindings:\n  - exchange: amq.topic\n    queue: q\n    routingKey: #', ':2: bindings[0]: routingKey has no value'],
])('the file %j is refused with its line', async (text, message) => {
  const config = file('varve.yaml', text);
  expect(await varve('dev', '--config', config)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(config + message),
  });
});

test('varve dev names a port that is already in use', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  expect(
    await varve('dev', '--nodes', '1', '--port', '0', '--kafka', `${port}`, '--data', temporaryDirectory()),
  ).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`port ${port} (--kafka) is already in use`),
  });
});
