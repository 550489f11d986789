/** Brokers in `varve node` and `varve dev`, and `varve user`. */
import { once } from 'node:events';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parseUsers } from '../../src/access/users.js';
import { Authenticator } from '../../src/listener/authenticator.js';
import { explained } from '../../src/cli/broker-command.js';
import { parseConfig } from '../../src/cli/config-file.js';
import { nodeSettings } from '../../src/cli/settings.js';
import type { BrokerSecurity } from '../../src/main.js';
import { dial } from '../../src/rpc/dial.js';
import { CLIENT } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { varve, varveWithInput } from './varve.js';

const brokersOf = (text: string) =>
  nodeSettings(parseConfig(`id: 1\nclusterId: a\ndata: d\nlisten: 127.0.0.1:1\n${text}`, 'node.yaml')).brokers;

test("a broker's section becomes the options of its listener", () => {
  expect(brokersOf('kafka:\n')).toEqual([]);
  const text =
    'kafka:\n  listen: 0.0.0.0:9092\n  maxRequestBytes: 1MiB\n  tls:\n    certFile: a.pem\n    keyFile: a.key\n';
  expect(brokersOf(text)[0]!.options).toEqual({
    listen: { host: '0.0.0.0', port: 9092 },
    maxRequestBytes: 2 ** 20,
    tls: { certFile: 'a.pem', keyFile: 'a.key' },
  });
  expect(brokersOf('kafka: { listen: "a:1", plaintext: true }')[0]!.options.tls).toBe(false);
  expect(brokersOf('amqp: { listen: "a:1", vhosts: [/, 007] }')[0]!.options).toMatchObject({ vhosts: ['/', '007'] });
});

test.each([
  ['kafka: { autoCreateTopics: true }', '--kafka-auto-create-topics needs --kafka-listen'],
  ['kafka: { listen: "a:1", tls: { caFile: a } }', 'requires both --kafka-tls-cert-file and --kafka-tls-key-file'],
  ['kafka: { listen: "a:1", plaintext: true, tls: { certFile: a, keyFile: b } }', '--kafka-plaintext contradicts'],
  ['kafka: { tls: { certfile: a } }', 'node.yaml:5: unknown setting "kafka.tls.certfile"; did you mean "certFile"'],
  ['sessionTimeoutMs: 31s', 'node.yaml:5: sessionTimeoutMs: invalid duration "31s"'],
  ['kafka: 9092', 'node.yaml:5: kafka must be a mapping'],
])('the broker configuration %s is refused', (text, message) => {
  expect(() => brokersOf(text)).toThrow(message);
});

test.each([
  ['--kafka-listen 0.0.0.0:0', 'kafka listener: listening on 0.0.0.0 without TLS'],
  ['--kafka-listen 127.0.0.1:0 --kafka-default-partitions 0', 'invalid defaultPartitions 0'],
])('varve node %s exits with 2 before it formats the directory', async (flags, message) => {
  const data = join(temporaryDirectory(), 'data');
  const args = `node --id 1 --cluster-id a --listen 127.0.0.1:0 --format-if-missing ${flags}`.split(' ');
  expect(await varve(...args, '--data', data)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
  expect(existsSync(data)).toBe(false);
});

test.each([
  ['Kafka', '', /Is it a Kafka listener, [^?]*\? Is the node running/],
  ['AMQP', 'AMQP\0\0\x09\x01', /answered in another protocol .* Is it an AMQP listener/],
])(
  'a native client that gets the answer of a listener for %s names the likely mistake',
  async (_name, answer, message) => {
    const server = createServer((socket) => socket.on('error', () => {}).once('data', () => socket.end(answer)));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const target = { host: '127.0.0.1', port: (server.address() as AddressInfo).port, timeoutMs: 100_000 };
    const handshake = CLIENT;
    const error = await dial({ ...target, handshake }).catch((reason) => reason);
    expect(explained(error).message).toMatch(message);
  },
);

test('varve dev refuses overlapping ports', async () => {
  expect(await varve('dev', '--kafka', '9099')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--kafka 9099 overlaps --port 9101'),
  });
});

test('varve user edits the users file, keeps its other content, and stores no plain-text password', async () => {
  const path = join(temporaryDirectory(), 'users.yaml');
  const user = (command: string[], input = '') => varveWithInput(input, 'user', ...command, '--users-file', path);
  expect((await user(['set', 'alice'], '\ufeffpäss word \r\n')).code).toBe(0);
  expect(statSync(path).mode & 0o777).toBe(0o600);
  writeFileSync(path, `${readFileSync(path)}  # legacy\n  007: { password: 0042 }\n  bob: { password: x }\n`);
  expect((await user(['remove', 'bob'])).code).toBe(0);
  expect((await user(['list'])).stdout).toBe('alice\n007\n');

  const text = readFileSync(path, 'utf8');
  expect(text).toContain('# legacy');
  expect(text).not.toContain('päss');
  const authenticator = new Authenticator({ users: parseUsers(text, path) } as unknown as BrokerSecurity, undefined);
  await authenticator.checkPassword('alice', 'päss word ');
  await authenticator.checkPassword('007', '0042');

  expect((await user(['set', 'carol', '--rocketmq'], '0042\n')).code).toBe(0);
  const carol = parseUsers(readFileSync(path, 'utf8'), path).get('carol');
  expect(carol).toEqual({ scram: expect.any(Object), signingSecret: '0042' });
});

test.each([
  ['', 'users.yaml:1: expected one key, "users"'],
  ['users:\n  - alice\n', 'users.yaml:1: expected one key, "users"'],
  ['users:\n  alice: hunter2\n', 'users.yaml:2: user "alice" needs either'],
  ['users:\n  alice:\n    scram: hunter2\n', 'users.yaml:3: invalid SCRAM credential'],
  ['users:\n  alice:\n    password: *hunter2\n', 'users.yaml:3: invalid YAML'],
  ['users:\n  alice:\n    password: >hunter2\n', 'users.yaml:3: invalid YAML'],
])('the users file %j is refused, without quoting a secret', (text, message) => {
  expect(() => parseUsers(text, 'users.yaml')).toThrow(message);
  expect(() => parseUsers(text, 'users.yaml')).not.toThrow('hunter2');
});
