// Every command that uses Kafka, against the difficult one. The conditions apply all at once; at full size, also one by one.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { parseBrokers } from '../../src/input/address.js';
import { readClientConfig } from '../../src/kafka-client/client-config.js';
import { KafkaCluster } from '../../src/kafka-client/kafka-cluster.js';
import { Source } from '../../src/migration/source.js';
import { varve } from '../cli/varve.js';
import { batch, commit, committed, contents, partitionOf, useMigration } from '../migration/clusters.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import {
  busyTokenEndpoint,
  type Condition,
  cleanedEnd,
  difficultKafka,
  PASSING_CONDITIONS,
  slowRemoteReads,
  tiered,
} from './difficult-kafka.js';

const { from, to, topicWith } = useMigration();
const SHORT = '--seconds 0.05'.split(' ');
const BENCH =
  '--rounds 1 --warmup 0 --producers 1 --window 8 --size 200 --batch 1k --acks all --compression none'.split(' ');

/** Runs a command against a new broker with these conditions. */
async function against(conditions: Condition[], ...words: string[]) {
  const { address, config, violations } = await difficultKafka(from.port(), ...conditions);
  const source =
    words[0] === 'bench' ? ['--kafka', address] : ['--from', address, '--broker', `127.0.0.1:${to.node().port}`];
  const ended = await varve(...words, ...source, '--command-config', config);
  expect(violations).toEqual([]);
  return ended;
}

/** @returns the command's output */
async function succeeds(conditions: Condition[], ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await against(conditions, ...words);
  expect(code, stderr + stdout).toBe(0);
  return stdout;
}

async function connect<T extends KafkaCluster>(Client: new (...args) => T, ...conditions: Condition[]) {
  const kafka = await difficultKafka(from.port(), ...conditions);
  return { ...kafka, client: new Client(parseBrokers(kafka.address), readClientConfig(kafka.config)) };
}

/** A compacted topic with one record in each batch, of which the last is the newest. */
async function compactedTopic(records: number) {
  const { name, partition } = await topicWith({ cleanup: 'compact' });
  for (let i = 0; i < records; i++)
    await partition.append(batch(`k${i}=${'v'.repeat(100)}`, undefined, Date.now() - 1000 + i));
  return name;
}

const ALL = [['all conditions', Object.values(PASSING_CONDITIONS)]];
const EACH = Object.entries(PASSING_CONDITIONS).map(([name, condition]) => [name, [condition]]);

describe.each(sized(ALL, [...ALL, ...EACH]))('with %s', (_, makers) => {
  const conditions = () => makers.map((make) => make());
  const run = (...words: string[]) => succeeds(conditions(), ...words);

  async function report(...words: string[]) {
    const file = join(temporaryDirectory(), 'report.json');
    await run('bench', ...words, '--json', file);
    return JSON.parse(readFileSync(file, 'utf8'));
  }

  test('each step of a migration succeeds, and all records and offsets arrive', async () => {
    const name = await compactedTopic(3);
    await commit(from, `of-${name}`, name, 2);
    expect(await run('migrate', 'plan', name)).toContain(`groups: of-${name}`);
    await run('migrate', 'copy', '--once', '--acls', name);
    expect(await contents(to, name)).toEqual(await contents(from, name));
    expect(await run('migrate', 'verify', name)).toMatch(/equal, 3 records\n.*1 group\n$/);
    expect(await run('migrate', 'switch', '--dry-run', name)).toContain(`${name}: ready`);
    expect(await run('migrate', 'switch', '--quiet-period', '0', name)).toContain('open for writes');
    expect(await committed(to, `of-${name}`)).toEqual(['2']);
  });

  test('a benchmark has no failed send, and deletes its topics', async () => {
    const { cells, distortions = [] } = await report(...SHORT, ...BENCH);
    expect(cells[0].rounds).toMatchObject([{ errors: 0, verified: { lost: 0 } }]);
    expect(distortions).toEqual([]);
    expect(from.node().cluster.view.topics.filter(({ name }) => name.startsWith('varve-bench'))).toEqual([]);
  });

  test('tune samples a topic, and a survey measures it', async () => {
    const { name } = await topicWith({}, ...Array.from({ length: 30 }, (_, i) => `k=${i} k=${i} k=${i} k=${i}`));
    const tune = ['bench', 'tune', '--topic', name, '--rate', '100', '--producers', '1', ...SHORT];
    // Its exit code also says whether the replay on local nodes has kept up, which depends on the machine.
    expect((await against(conditions(), ...tune)).stdout).toContain('from 120 records');
    const { topics } = await report('tune', '--topic', `${name}*`);
    expect(topics[0]).toMatchObject({
      topic: name,
      stored: { bytes: expect.any(Number) },
      sample: { recordsPerBatch: 4 },
    });
    expect(topics[0].unknown).toBeUndefined();
  });
});

test("a benchmark's measured send is not repeated, and its failure shows", async () => {
  const sends: string[] = [];
  const refusing: Condition = {
    response({ api, request, response }) {
      if (api === 'Produce' && sends.push(request.topicData[0].partitionData[0].records.toString('base64')) === 1)
        response.responses[0].partitionResponses[0].errorCode = Errors.NOT_LEADER_OR_FOLLOWER;
    },
  };
  const { stdout, stderr } = await against([refusing], 'bench', ...SHORT, ...BENCH);
  expect(stdout + stderr).toContain('1 sends failed');
  expect(sends.lastIndexOf(sends[0]!)).toBe(0);
});

describe('a token endpoint', () => {
  test('is asked again after throttling and after a network error', async () => {
    const { client, requests } = await connect(KafkaCluster, busyTokenEndpoint([429, 'reset']));
    await client.metadata().finally(() => client.close());
    expect(requests.filter((each) => each === 'token')).toHaveLength(3);
  });

  test.each([401, 501])('is not asked again after status %i', async (status) => {
    const { client, requests } = await connect(KafkaCluster, busyTokenEndpoint([status]));
    await expect(client.metadata()).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' });
    expect(requests).toEqual(['token']);
  });
});

describe('empty fetches at the end of a compacted topic', () => {
  const failingLookups: Condition = {
    response({ api, request, response }) {
      if (api === 'ListOffsets' && request.topics[0].partitions[0].timestamp === 0)
        Object.assign(response.topics[0].partitions[0], { errorCode: Errors.REQUEST_TIMED_OUT, offset: -1 });
    },
  };

  test.each([
    ["the log's first record lies there", 0, [slowRemoteReads(Infinity)]],
    ['its newest record lies there', 1, [slowRemoteReads(Infinity, 1)]],
    ['ListOffsets fails', 1, [cleanedEnd(1), failingLookups]],
    ['the topic is tiered', 1, [cleanedEnd(1), tiered()]],
    ['Confluent has tiered the topic', 1, [cleanedEnd(1), tiered('confluent.tier.enable')]],
  ])('are no gap if %s', async (_, offset, conditions) => {
    const name = await compactedTopic(3);
    const { client: source } = await connect(Source, ...conditions);
    const position = { partition: (await source.topic(name)).partitions[0]!, offset, isCompacted: true };
    const read = source.read(position, { partitionMaxBytes: 1024 }).finally(() => source.close());
    await expect(read).rejects.toThrow(new RegExp(`no records at offset ${offset}.*write one more`));
  });

  test("are a gap where Kafka's cleaner has left one, which verify names, and which switches", async () => {
    const name = await compactedTopic(3);
    const run = (...words: string[]) => succeeds([cleanedEnd(1)], 'migrate', ...words, name);
    await run('copy', '--once');
    expect(await run('verify')).toMatch(
      /equal, 1 record\n.*partition 0: the source returns nothing from offset 1 up to 3/s,
    );
    await run('switch', '--quiet-period', '0');
    expect((await partitionOf(to, name)).highWatermark).toBe(3);
  });
});
