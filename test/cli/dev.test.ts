/** A newcomer's first steps. Each start of `varve dev` costs several processes, so each is used for several checks. */
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'amqplib';
import { expect, test } from 'vitest';
import { Metadata } from '../../src/brokers/kafka/protocol/apis/cluster.js';
import { chooseBackend } from '../../src/disk/disk-backend.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { freePorts } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { PROGRAM, startVarve, stop, varve, varveWithInput } from './varve.js';

const NOTICE = chooseBackend({ disk: 'auto' }) === 'portable' ? 'varve: using the portable store.*\n' : '';
const errorLine = (pattern: RegExp) => expect.stringMatching(new RegExp(`^${NOTICE}varve: ${pattern.source}\n$`));

function config(name: string, text: string): string[] {
  const path = join(temporaryDirectory(), name);
  writeFileSync(path, text);
  return ['--config', path, '--amqp', '0'];
}

/** RabbitMQ definitions whose only user with rights has these credentials. */
function definitions(credentials: object): string[] {
  const users = [
    { name: 'monitor', password: 'm' },
    { name: 'app', ...credentials },
  ];
  const permissions = [{ user: 'app', vhost: 'shop', configure: '.*', write: '.*', read: '.*' }];
  const queues = [{ name: 'mail', vhost: 'shop', durable: true }];
  return config('definitions.json', JSON.stringify({ vhosts: [{ name: 'shop' }], users, permissions, queues }));
}

async function expectMailQueue(url: string): Promise<void> {
  const connection = await connect(url);
  expect(await (await connection.createChannel()).checkQueue('mail')).toMatchObject({ queue: 'mail' });
  await connection.close();
}

test('a command reports that no node answers while it keeps retrying', async () => {
  const [port] = await freePorts(1);
  const ending = varve('consume', 'lines', '--broker', `127.0.0.1:${port}`);
  await Promise.race([once(process.stderr, 'written'), ending]);
  process.listeners('SIGINT').at(-1)!('SIGINT');
  const { stderr } = await ending;
  expect(stderr).toMatch(/^varve: CONNECTION_LOST: .* Is the node running, .* Retrying …\n$/);
});

test('a folder that cannot be created gives a one-line error and exit code 2', async () => {
  expect(await varve('dev', '--data', PROGRAM)).toMatchObject({
    code: 2,
    stderr: errorLine(/INVALID_CONFIG: .* cannot be used: EEXIST.* Choose another --data/),
  });
});

test('records survive a killed or terminated node and SIGINT, the AMQP URL works for a declared user or else for guest, and the nodes end when varve dev is killed', async () => {
  const [port] = await freePorts(1);
  const data = temporaryDirectory();
  const args = ['--nodes', '1', '--port', String(port), '--data', data, '--topic', 'lines:partitions=2', '--no-http'];
  const dev = await startVarve(
    'dev',
    ...args,
    ...config('varve.yaml', 'users: { alice: s3:cret }\nqueues: jobs, mail'),
  );
  expect(dev.line).toMatch(/^Started 1 node/);
  await expect.poll(() => dev.output.stdout).toContain('Ctrl-C');
  await expectMailQueue(dev.output.stdout.match(/amqp:\/\/alice:\S+/)![0]);
  const broker = ['--broker', `127.0.0.1:${port}`];

  const produced = await varveWithInput('a:1\r\nb:2\n3', 'produce', 'lines', '--key-separator', ':', ...broker);
  expect(produced).toEqual({
    code: 0,
    stdout: '',
    stderr: expect.stringMatching(/not found in 1 line .*\n3 records written to lines\n$/),
  });
  const whole = await varve('consume', 'lines', '--exit-at-end', '--key-separator', ':', ...broker);
  expect(whole.stdout.split('\n').sort()).toEqual(['', '3', 'a:1', 'b:2']);

  const [unused] = await freePorts(1);
  const status = await varve('status', '--json', '--broker', `127.0.0.1:${unused}, ${broker[1]}`);
  expect(JSON.parse(status.stdout)).toMatchObject({ nodeId: 1 });

  process.kill(JSON.parse(status.stdout).pid, 'SIGKILL');
  const first = await varve('consume', 'lines', '--name', 'me', '--count', '1', ...broker);
  const rest = await varve('consume', 'lines', '--name', 'me', '--exit-at-end', ...broker);
  expect(`${first.stdout}${rest.stdout}`.split('\n').sort()).toEqual(['', '1', '2', '3']);
  expect(first.stdout.split('\n')).toHaveLength(2);

  process.kill(JSON.parse((await varve('status', '--json', ...broker)).stdout).pid, 'SIGTERM');
  await expect
    .poll(() => dev.output.stdout + dev.output.stderr, { timeout: 60_000 })
    .toContain('was stopped by a signal');

  const json = await varve('consume', 'lines', '--exit-at-end', '--json', ...broker);
  const bad = await varveWithInput(`${json.stdout}{"value":7}\n`, 'produce', 'lines', '--from-json', ...broker);
  expect(bad).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/INVALID_ARGUMENT: line 4: .* 3 records written: lines 1-3/),
  });
  expect(await varveWithInput('x', 'produce', 'liens', ...broker)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      `UNKNOWN_TOPIC: line 1: .* create it with "varve topic create liens ${broker.join(' ')}"`,
    ),
  });

  expect(await varve('dev', ...args)).toMatchObject({
    code: 1,
    stderr: errorLine(/CLOSED: node 1 exited unexpectedly \(code 1\): varve: DIRECTORY_LOCKED: .*/),
  });

  expect(await stop(dev.child, 'SIGINT')).toBe(0);
  expect(await varve('dev', '--nodes', '3', '--data', data)).toMatchObject({ code: 2 });
  const hashed = definitions({ password_hash: Buffer.alloc(36).toString('base64') });
  const again = await startVarve('dev', ...args, ...hashed, '--json');
  const { brokers, urls, pids } = JSON.parse(again.line);
  expect(brokers).toEqual([broker[1]]);
  const kept = await varve('consume', 'lines', '--exit-at-end', ...broker);
  expect(kept.stdout.split('\n').sort()).toEqual(['', '1', '1', '2', '2', '3', '3']);

  expect(urls.amqp).toMatch(/^amqp:\/\/guest:guest@[\d.:]+$/);
  await (await connect(urls.amqp)).close();
  await expect.poll(() => again.output.stderr).toContain('the AMQP URL names guest');

  expect(runs(pids[0])).toBe(true);
  await stop(again.child, 'SIGKILL');
  await expect.poll(() => runs(pids[0])).toBe(false);
});

test('a command finds what was declared and Kafka on every node, its exit code is passed on, and the folder is removed', async () => {
  const [port, , ...kafkaPorts] = await freePorts(4, { consecutive: true });
  const args = `--json --no-http --nodes 2 --port ${port} --kafka ${kafkaPorts[0]}`.split(' ');
  // The shell's second `read` fails if `varve dev` has made their common standard input non-blocking.
  const command = ['sh', '-c', 'read -r _; echo "$AMQP_URL"; read -r code; exit "$code"'];
  const { child, line, output } = await startVarve(
    'dev',
    ...args,
    ...definitions({ password: 'p@ss' }),
    '--',
    ...command,
  );
  const { kafka, urls, data } = JSON.parse(line);
  expect(urls.amqp).toMatch(/^amqp:\/\/app:p%40ss@[\d.:]+\/shop$/);
  await expectMailQueue(urls.amqp);
  child.stdin.write('\n');
  await expect.poll(() => output.stdout).toContain(`\n${urls.amqp}`);

  expect(kafka).toEqual(kafkaPorts.map((each) => `127.0.0.1:${each}`));
  const client = await RawClient.connect(kafkaPorts[1]!);
  const ask = () => client.send(Metadata, 4, { topics: [{ name: 'new' }], allowAutoTopicCreation: true });
  await expect.poll(async () => (await ask()).topics[0]!.errorCode).toBe(0);
  const ports = async () => (await ask()).brokers.map((broker) => broker.port).sort();
  await expect.poll(ports).toEqual(kafkaPorts.toSorted());

  child.stdin.end('7\n');
  expect(await once(child, 'close')).toEqual([7, null]);
  expect(output).toEqual({ stdout: `${line}\n${urls.amqp}\n`, stderr: expect.not.stringContaining('names guest') });
  expect(existsSync(data)).toBe(false);
});

/** A zombie counts as ended, since an orphan stays one where no init process reaps it. */
function runs(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false;
  }
}
