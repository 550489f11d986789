/** `varve dev` with a file, and with a command. */
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { connect } from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { devSettings, listenerFlags } from '../../src/cli/dev-settings.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { startDev, varve, varveProcess } from './varve.js';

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

test('a command run by varve dev finds what was declared, its exit code is passed on, and the folder is removed', async () => {
  const config = file('varve.yaml', 'nodes: 1\nport: 0\namqp: 0\nusers: { alice: s3:cret }\nqueues: jobs, mail');
  const program = `
    const connection = await (await import('amqplib')).connect(process.env.AMQP_URL);
    console.log((await (await connection.createChannel()).checkQueue('mail')).queue);
    console.log(process.env.AMQP_URL);
    process.exit(7);`;
  const command = [process.execPath, '--input-type=module', '-e', program];
  const { code, stdout } = await varveProcess('dev', '--config', config, '--json', '--', ...command);
  const [ready, ...output] = stdout.split('\n');
  expect({ code, output }).toEqual({ code: 7, output: ['mail', JSON.parse(ready!).urls.amqp, ''] });
  expect(existsSync(JSON.parse(ready!).data)).toBe(false);
});

test.each([
  [{ password: 'p@ss' }, /^amqp:\/\/app:p%40ss@[\d.:]+\/shop$/, false],
  [{ password_hash: Buffer.alloc(36).toString('base64') }, /^amqp:\/\/guest:guest@[\d.:]+$/, true],
])(
  'if the definitions give a user the credentials %j, the AMQP URL matches %s and works',
  async (secret, url, isExplained) => {
    const definitions = {
      vhosts: [{ name: 'shop' }],
      users: [
        { name: 'monitor', password: 'm' },
        { name: 'app', ...secret },
      ],
      permissions: [{ user: 'app', vhost: 'shop', configure: '.*', write: '.*', read: '.*' }],
    };
    const { stdout, stderr } = await startDev(
      ...['--nodes', '1', '--port', '0', '--amqp', '0', '--no-http', '--json', '--data', temporaryDirectory()],
      ...['--config', file('definitions.json', JSON.stringify(definitions))],
    );
    const { urls } = JSON.parse(stdout);
    expect(urls.amqp).toMatch(url);
    await (await connect(urls.amqp)).close();
    expect(stderr.includes('the AMQP URL names guest')).toBe(isExplained);
  },
);
