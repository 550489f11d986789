import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { connectRemote } from '../../bench/remote/flags.js';
import { planFrom } from '../../bench/plan/options.js';
import { fittedTo } from '../../bench/remote/fitted-plan.js';
import { KafkaClient } from '../../bench/remote/kafka-client.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { readResult } from '../../bench/result/read-result.js';
import { compiled } from '../../harness/package-root.js';
import { listenKafka } from '../../src/exports/kafka.js';
import { Admin } from '../../src/client/admin/admin.js';
import { useKafka } from '../brokers/kafka/support/cluster.js';
import { varve } from '../cli/varve.js';
import { Authority } from '../security/authority.js';
import { sharedDirectory } from '../temporary-directory.js';

const folder = sharedDirectory();
const [json, usersFile] = [join(folder, 'result.json'), join(folder, 'users.yaml')];
writeFileSync(usersFile, 'users:\n  "a=l,ice": { password: s3cret }\n', { mode: 0o600 });
const open = useKafka();
const secured = useKafka({ node: { usersFile } });

const SHORT = '--rounds 1 --seconds 0.05 --warmup 0 --producers 2 --window 8 --size 200 --batch 1k'.split(' ');
const addressOf = (kind: string): string => `127.0.0.1:${kind === 'kafka' ? open.port() : open.node().port}`;

async function topics(): Promise<string[]> {
  const admin = new Admin({ node: open.node() });
  const all = await admin.listTopics().finally(() => admin.close());
  return all.map(({ name }) => name).filter((name) => name.startsWith('varve-bench'));
}

test.each([
  ['kafka', []],
  ['broker', ['--flush', 'sync']],
])('--%s reads every record back, reports its conclusions, and deletes only its own topics', async (kind, more) => {
  await open.createTopic({ name: `varve-bench-of-${kind}` });
  const before = await topics();
  const flags = [
    ...SHORT,
    ...more,
    ...'--preset start --acks 0,all --compression none,zstd --partitions 2 --p99 20'.split(' '),
  ];
  const { code, stdout, stderr } = await varve('bench', `--${kind}`, addressOf(kind), ...flags, '--json', json);
  expect(code, stderr + stdout).toBe(0);
  const { cells, survival, lightLoads, workloadAdvice, slicedRates } = readResult(json);
  for (const { settings, rounds } of cells) {
    expect(rounds).toMatchObject([{ errors: 0, verified: { lost: 0, misplaced: 0, outOfOrder: 0 } }]);
    expect(rounds[0]!.verified.verified).toBeGreaterThan(0);
    expect(rounds[0]!.compressionRatio > 1).toBe(settings.compression === 'zstd');
  }
  expect([cells.length, survival.length, lightLoads!.length]).toEqual([3, 0, 3]);
  expect(stdout).toContain('Use acks=all');
  const pipelined = slicedRates!.filter(
    ({ writers, settings }) => writers === undefined && settings.client === undefined,
  );
  expect(pipelined.map(({ settings, compressionRatio }) => `${settings.acks} ${compressionRatio > 1}`)).toEqual([
    'all false',
    '0 false',
    'all true',
  ]);
  expect(workloadAdvice!.present.measured.bytesPerRecord).toBeGreaterThan(200);
  expect(await topics()).toEqual(before);
  expect((await varve('bench', '--rerun', json)).stderr).toContain(`name it again with --${kind}`);
});

test.each(['kafka', 'broker'])('a sustained run with --%s times a consumer at each rate', async (kind) => {
  const before = await topics();
  const setting = [
    '--preset',
    'sustained',
    '--acks',
    'all',
    '--partitions',
    '2',
    ...(kind === 'broker' ? ['--flush', 'none'] : []),
  ];
  const { code, stdout, stderr } = await varve(
    'bench',
    `--${kind}`,
    addressOf(kind),
    ...SHORT,
    ...setting,
    '--json',
    json,
  );
  expect(code, stderr + stdout).toBe(0);
  const [{ points }] = readResult(json).curves!;
  expect(points).toMatchObject(
    Array(5).fill({ consumer: { p99Ms: expect.any(Number) }, deletedRecords: expect.any(Number) }),
  );
  expect(Math.max(...points.map(({ consumer }) => consumer.p99Ms))).toBeGreaterThan(0);
  expect(stdout).toContain('p99 by offered rate');
  expect(await topics()).toEqual(before);
});

test('a run stops at --max-bytes, and deletes its topic', async () => {
  const before = await topics();
  const { code, stderr } = await varve(
    'bench',
    '--kafka',
    addressOf('kafka'),
    ...SHORT,
    '--max-bytes',
    '1k',
    '--json',
    json,
  );
  expect([code, stderr]).toEqual([2, expect.stringContaining('--max-bytes was used up')]);
  expect(await topics()).toEqual(before);
});

test('Ctrl-C deletes the benchmark topic', async () => {
  const before = await topics();
  const flags = ['--kafka', addressOf('kafka'), '--rate', '10', '--seconds', '1h', '--warmup', '0', '--json', json];
  const child = spawn(process.execPath, [compiled('src/cli/main.js'), 'bench', ...flags], { stdio: 'ignore' });
  onTestFinished(() => void child.kill('SIGKILL'));
  await expect.poll(topics).toHaveLength(before.length + 1);
  child.kill('SIGINT');
  expect(await once(child, 'exit')).toEqual([130, null]);
  expect(await topics()).toEqual(before);
});

test('--kafka logs in over TLS with each SASL mechanism, and reports why a login fails', async () => {
  const { certFile, keyFile, caFile } = new Authority().issue({ names: ['IP:127.0.0.1'] });
  const listener = await listenKafka(secured.node(), { tls: { certFile, keyFile }, authenticationTimeoutMs: 120_000 });
  onTestFinished(() => listener.close());
  const connect = async (flags: object) =>
    (await connectRemote('kafka', { kafka: `127.0.0.1:${listener.port}`, ...flags })).close();
  const login = { tlsCaFile: caFile, saslUsername: 'a=l,ice' };
  vi.stubEnv('VARVE_SASL_PASSWORD', 's3cret');
  for (const saslMechanism of ['plain', 'scram-sha-256', 'scram-sha-512']) await connect({ ...login, saslMechanism });
  vi.stubEnv('VARVE_SASL_PASSWORD', 'wrong');
  await expect(connect(login)).rejects.toThrow('cannot log in as a=l,ice: SASL_AUTHENTICATION_FAILED');
  await expect(connect({ tls: true })).rejects.toThrow('certificate');
  for (const flags of [{}, { tlsCaFile: caFile }])
    await expect(connect(flags)).rejects.toThrow('--tls and --sasl flags');
});

test.each(['--faults kill-all', '--survival every', '--round-trip 5', '--far-replica 70'])(
  '--kafka refuses %s',
  async (flag) => {
    const { code, stderr } = await varve('bench', '--kafka', addressOf('kafka'), ...flag.split(' '));
    expect([code, stderr]).toEqual([
      2,
      expect.stringContaining(`${flag.split(' ')[0]}: only for the benchmark's own nodes`),
    ]);
  },
);

test('--flush sync,none compares flush.messages=1 with the default of a Kafka cluster, with idempotent producers', async () => {
  const created = vi.spyOn(KafkaClient.prototype, 'createTopic');
  const configs: unknown[] = [];
  const { deleteTopic } = KafkaClient.prototype;
  vi.spyOn(KafkaClient.prototype, 'deleteTopic').mockImplementation(async function (topic) {
    configs.push(
      `${topic.replace(/^varve-bench-\w+-/, '')} ${(await this.describeTopic(topic)).configs['flush.messages'] === '1'}`,
    );
    return deleteTopic.call(this, topic);
  });
  const finished = vi.spyOn(BatchBuilder.prototype, 'finishCompressed');
  onTestFinished(() => void vi.restoreAllMocks());
  const flags = '--flush sync,none --rounds 3 --seconds 0.05 --warmup 0 --window 8'.split(' ');
  const { code, stdout, stderr } = await varve('bench', '--kafka', addressOf('kafka'), ...flags, '--json', json);
  expect(code, stderr + stdout).toBe(0);
  expect(created).toHaveBeenCalledTimes(4);
  expect(configs).toEqual(expect.arrayContaining(['sync-1x1 true', 'sync-12x1 true']));
  expect(finished.mock.calls.some(([, producer]) => producer?.baseSequence > 0)).toBe(true);
  expect(stdout).toMatch(/^all +flush\.messages=1 .*\nall +default /m);
  expect(stdout.replace(/\s+/g, ' ')).toContain('idempotence on, 1 broker.');
  expect(readResult(json)).toMatchObject({ failed: false, problems: [] });
});

test.each([
  ['--flush async', '--flush: with --kafka, give sync'],
  ['--replicas 1,3', "--replicas: 3 is more than the cluster's brokers, which are 1"],
  ['--min-insync 1,2', '--min-insync: 2 is more than the replication factor, which is 1'],
])('--kafka with %s is refused before any load', async (flag, message) => {
  const { code, stderr } = await varve('bench', '--kafka', addressOf('kafka'), ...flag.split(' '));
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

test('a cluster that gives out no producer ids is measured without idempotence, unless that is asked for', async () => {
  const cluster = { client: { nodes: 3, allowsIdempotence: async () => false }, close: async () => {} };
  expect((await fittedTo(cluster, planFrom({}, 'kafka'))).variants).toEqual([{ idempotence: false }]);
  await expect(fittedTo(cluster, planFrom({ idempotence: 'on,off' }, 'kafka'))).rejects.toThrow('no producer id');
});
