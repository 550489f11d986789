import { expect, test } from 'vitest';
import { Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import {
  AlterClientQuotas,
  DescribeClientQuotas,
  SaslAuthenticate,
  SaslHandshake,
} from '../../../../src/brokers/kafka/protocol/apis/security.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { useKafka } from '../support/cluster.js';

const kafka = useKafka({ kafka: { users: { alice: 'secret', bob: 'secret' }, allowAnonymous: true } });

type Names = Record<string, string | null>;

const entry = (names: Names, values: Record<string, number | null>) => ({
  entity: Object.entries(names).map(([entityType, entityName]) => ({ entityType, entityName })),
  ops: Object.entries(values).map(([key, value]) => ({ key, value: value ?? 0, remove: value === null })),
});

test('each entry of AlterClientQuotas has its own outcome, and unsupported quotas are refused', async () => {
  const client = await kafka.connect();
  const rate = { producer_byte_rate: 100 };
  const entries = [
    entry({ user: 'a' }, { ...rate, consumer_byte_rate: 2 ** 63, request_percentage: null }),
    entry({ user: 'b' }, { ...rate, request_percentage: 50 }),
    entry({ ip: '127.0.0.1' }, { connection_creation_rate: 5 }),
    entry({ user: 'c' }, { producer_byte_rate: 1.5 }),
    entry({ user: '' }, rate),
    entry({}, rate),
    entry({ user: 'd', 'client-id': null }, rate),
    entry({ 'client-id': null, user: 'd' }, rate),
    entry({ user: 'd' }, { max_connections: 0 }),
  ];
  for (const validateOnly of [true, false]) {
    expect(await kafka.node().quotas.list()).toEqual([]);
    const response = await client.send(AlterClientQuotas, 1, { entries, validateOnly });
    expect(response.entries.map(({ entity }) => entity)).toEqual(entries.map(({ entity }) => entity));
    expect(response.entries.map(({ errorCode }) => errorCode)).toEqual([
      0,
      ...Array(7).fill(Errors.INVALID_REQUEST),
      0,
    ]);
    expect(response.entries[1]!.errorMessage).toMatch(/^The quota request_percentage is not supported/);
  }
  expect(await kafka.node().quotas.list()).toEqual([
    { user: 'a', produceBytesPerSecond: 100, consumeBytesPerSecond: Number.MAX_SAFE_INTEGER },
    { user: 'd', maxConnections: 0 },
  ]);
  const removals = [
    entry({ user: 'a' }, { producer_byte_rate: null, consumer_byte_rate: null }),
    entry({ user: 'd' }, { max_connections: null }),
  ];
  await client.send(AlterClientQuotas, 0, { entries: removals });
  expect(await kafka.node().quotas.list()).toEqual([]);
});

test('DescribeClientQuotas matches by name, default or any, and in strict mode only entities without other components', async () => {
  const client = await kafka.connect();
  const entities = [{ user: 'a' }, { user: null }, { user: 'a', clientId: 'x' }, { clientId: null }];
  await kafka.node().quotas.change(entities.map((entity, i) => ({ ...entity, produceBytesPerSecond: i + 1 })));
  const find = async (strict: boolean, ...parts: [string, number, string?][]) => {
    const components = parts.map(([entityType, matchType, match = null]) => ({ entityType, matchType, match }));
    const { errorCode, entries } = await client.send(DescribeClientQuotas, 1, { components, strict });
    return entries?.map(({ values }) => values[0]!.value).sort() ?? errorCode;
  };
  expect(await find(false)).toEqual([1, 2, 3, 4]);
  expect(await find(true)).toEqual([]);
  expect(await find(false, ['user', 0, 'a'])).toEqual([1, 3]);
  expect(await find(true, ['user', 0, 'a'])).toEqual([1]);
  expect(await find(true, ['user', 1])).toEqual([2]);
  expect(await find(true, ['user', 2])).toEqual([1, 2]);
  expect(await find(true, ['user', 2], ['client-id', 2])).toEqual([3]);
  expect(await find(false, ['ip', 2])).toEqual([]);
  expect(await find(false, ['user', 0])).toBe(Errors.INVALID_REQUEST);
  expect(await find(false, ['user', 1], ['user', 2])).toBe(Errors.INVALID_REQUEST);
  expect(await find(false, ['group', 2])).toBe(Errors.UNSUPPORTED_VERSION);
});

test('a connection counts against the quota of the user that it logs in as, and not as anonymous before the login', async () => {
  await kafka.node().quotas.change([
    { user: 'ANONYMOUS', maxConnections: 0 },
    { user: null, maxConnections: 1 },
  ]);
  const use = async (user: string) => {
    const client = await kafka.connect();
    await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
    await client.send(SaslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0secret`) });
    await client.send(Metadata, 9, {});
  };
  await use('alice');
  await use('bob');
  await expect(use('alice')).rejects.toThrow('connection closed');
  expect(kafka.events.at(-1)!.details['message']).toMatch(/^the quota of user "alice" with client id "test" allows 1/);
});
