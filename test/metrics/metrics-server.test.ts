import { readFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { MetricsServer } from '../../src/exports/broker.js';
import type { Node } from '../../src/cluster/node/node.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { dial } from '../../src/rpc/dial.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { clientTransport } from '../../src/rpc/tls-transport.js';
import { batchOf, CLIENT, startCluster, until } from '../cluster/harness.js';
import { Authority } from '../security/authority.js';

async function serve(node: Node): Promise<(path: string) => Promise<{ status: number; text: string }>> {
  const server = await MetricsServer.open(node, { host: '127.0.0.1', port: 0 });
  onTestFinished(() => server.close());
  return async (path) => {
    const response = await fetch(`http://127.0.0.1:${server.port}${path}`);
    return { status: response.status, text: await response.text() };
  };
}

/** Returns the value of a series, given in Prometheus notation: name{label="…"}. */
function valueIn(text: string, series: string): number | undefined {
  const line = text.split('\n').find((each) => each.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length + 1));
}

describe('the metrics of a node', () => {
  test('report what it stores, leads, has written and has refused', async () => {
    const cluster = await startCluster(1, { topics: [{ name: 'events', partitions: 2 }] });
    for (const { log } of cluster.node(1).replicas) await cluster.leader(log.topic, log.partition);
    const client = await cluster.client(1);
    await client.produce(batchOf('a', 'b', 'c'));
    await client.connection.request(FrameType.Fetch, ['nothing', 0, 0, 100, 0, 0]).catch(() => {});
    const get = await serve(cluster.node(1));
    const { text } = await get('/metrics');

    const { log, highWatermark } = cluster.node(1).replica('events', 0);
    const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'));
    const expected: Record<string, number> = {
      [`varve_node_info{node="1",cluster="test",version="${version}"}`]: 1,
      // The count includes the cluster's internal logs.
      varve_partitions: cluster.node(1).replicas.length,
      varve_partitions_offline: 0,
      varve_partitions_under_replicated: 0,
      varve_peers: 0,
      varve_connections: 1,
      varve_disk_failed: 0,
      'varve_refused_requests_total{code="UNKNOWN_TOPIC"}': 1,
      'varve_partition_leader{topic="events",partition="0"}': 1,
      'varve_partition_high_watermark{topic="events",partition="0"}': highWatermark,
      'varve_partition_log_end_offset{topic="events",partition="0"}': log.end,
      'varve_partition_size_bytes{topic="events",partition="0"}': Buffer.concat(log.viewsFrom(0, 2 ** 20).views).length,
      'varve_request_duration_seconds_count{request="produce"}': 1,
      'varve_request_duration_seconds_bucket{request="produce",le="+Inf"}': 1,
      'varve_request_duration_seconds_count{request="fetch"}': 1,
    };
    for (const [series, value] of Object.entries(expected)) expect(valueIn(text, series), series).toBe(value);
    for (const series of [
      'varve_disk_free_bytes',
      'varve_logs_size_bytes',
      'varve_request_duration_seconds_sum{request="produce"}',
      'varve_journal_appended_bytes_total',
      'process_resident_memory_bytes',
      'nodejs_eventloop_active_seconds_total',
    ]) {
      expect(valueIn(text, series), series).toBeGreaterThan(0);
    }
    expect(valueIn(text, 'nodejs_eventloop_lag_p99_seconds')).toBeDefined();
  });

  test("include an fsync histogram whose buckets add up, and follow Prometheus' conventions for help, types and counter names", async () => {
    const cluster = await startCluster(1);
    const client = await cluster.client(await cluster.leader());
    for (let i = 0; i < 20; i++) await client.produce(batchOf('x'));
    const get = await serve(cluster.node(1));
    const { text } = await get('/metrics');
    const { syncs } = cluster.node(1).status().journal;
    const name = 'varve_journal_sync_duration_seconds';
    const buckets = [...text.matchAll(new RegExp(`${name}_bucket{le="([^"]+)"} (\\d+)`, 'g'))];
    const counts = buckets.map((match) => Number(match[2]));
    expect(buckets.at(-1)![1]).toBe('+Inf');
    expect(counts).toEqual([...counts].sort((a, b) => a - b));
    expect(valueIn(text, `${name}_count`)).toBe(counts.at(-1));
    expect(counts.at(-1)).toBeGreaterThanOrEqual(20);
    expect(counts.at(-1)).toBeLessThanOrEqual(syncs);
    expect(valueIn(text, `${name}_sum`)).toBeGreaterThan(0);

    const types = [...text.matchAll(/^# TYPE (varve_\S+) (\S+)$/gm)];
    expect(types.length).toBeGreaterThan(25);
    for (const [, name, type] of types) {
      expect(text).toMatch(new RegExp(`^# HELP ${name} \\S`, 'm'));
      expect(name!.endsWith('_total'), name).toBe(type === 'counter');
    }
  });

  test('show a lost follower, and a cluster without a majority', async () => {
    const cluster = await startCluster(3);
    const leader = await cluster.leader();
    for (const topic of ['events', '__controller', '__positions']) {
      await cluster.leader(topic);
      await cluster.settled(topic);
    }
    const get = await serve(cluster.node(leader));
    const figure = async (name: string): Promise<number> => valueIn((await get('/metrics')).text, name)!;
    await until('the node is ready', async () => (await get('/readyz')).status === 200);
    expect(await figure('varve_partitions_under_replicated')).toBe(0);

    const partitions = cluster.node(leader).replicas.length;
    const [first, second] = [1, 2, 3].filter((id) => id !== leader);
    await cluster.stopNode(first!);
    await until('it is missed', async () => (await figure('varve_partitions_under_replicated')) > 0);
    expect(await figure('varve_peers_connected')).toBe(1);
    await cluster.stopNode(second!);
    await until('nobody leads', async () => (await figure('varve_partitions_offline')) === partitions);
    const { status, text } = await get('/readyz');
    expect(status).toBe(503);
    expect(JSON.parse(text)).toEqual({
      ready: false,
      reasons: [`${partitions} of ${partitions} partitions have no known leader`],
      warnings: [
        expect.stringContaining(`without a leader: ${partitions}`),
        ...Array(2).fill(expect.stringContaining('is not connected')),
      ],
      findings: expect.arrayContaining([expect.objectContaining({ code: 'no-leader', severity: 'unready' })]),
    });
    expect((await get('/healthz')).status).toBe(200);
  });
});

test('the alerts in deploy/ use only existing metrics', async () => {
  const authority = new Authority();
  const cluster = await startCluster(1, { tls: authority.node(1), machines: queueMachines(), authorize: () => false });
  await (await openQueues(cluster.node(1), { shards: 1 })).declare('jobs');
  await (await cluster.client(1, authority.client('a'))).fetch(0).catch(() => {});
  await cluster.client(1).catch(() => {});
  const handshake = { ...CLIENT, clusterId: 'other' };
  const { host, port } = cluster.peers[0]!;
  await dial({ host, port, handshake, transport: clientTransport(authority.client('a')) }).catch(() => {});
  const { text } = await (await serve(cluster.node(1)))('/metrics');
  const rules = readFileSync(new URL('../../deploy/prometheus/alerts.yaml', import.meta.url), 'utf8');
  const { groups } = parse(rules) as { groups: { rules: { expr: string }[] }[] };
  const names = groups.flatMap(({ rules }) => rules).flatMap(({ expr }) => expr.match(/\b(varve|nodejs)_\w+/g) ?? []);
  expect(names.length).toBeGreaterThan(9);
  // Stalls have series only after minutes: see stalled-applications.test.ts.
  for (const name of names)
    expect(text).toMatch(new RegExp(`^${name.includes('_stalled_') ? '# TYPE ' : ''}${name}[ {]`, 'm'));
});

test('an unknown path and a port in use get clear errors', async () => {
  const cluster = await startCluster(1);
  const get = await serve(cluster.node(1));
  expect(await get('/')).toMatchObject({ status: 404, text: expect.stringContaining('/metrics') });
  const server = await MetricsServer.open(cluster.node(1), { host: '127.0.0.1', port: 0 });
  onTestFinished(() => server.close());
  await expect(MetricsServer.open(cluster.node(1), { host: '127.0.0.1', port: server.port })).rejects.toMatchObject({
    code: 'INVALID_CONFIG',
    message: expect.stringContaining('EADDRINUSE'),
  });
});

test('/can-stop refuses the stop of an only node unless its outage is accepted, and /metrics shows readiness', async () => {
  const node = (await startCluster(1)).node(1);
  const get = await serve(node);
  await until('it is ready', () => node.status().health.reasons.length === 0);
  expect(await get('/can-stop')).toEqual({ status: 503, text: expect.stringContaining('too few replicas') });
  expect((await get('/can-stop?node=1&allow-offline=true')).status).toBe(200);
  expect((await get('/can-stop?node=2')).status).toBe(400);
  expect(valueIn((await get('/metrics')).text, 'varve_ready')).toBe(1);
  node.addReadinessCheck(() => ({ reasons: ['loading'], warnings: ['slow'] }));
  const { text } = await get('/metrics');
  expect([valueIn(text, 'varve_ready'), valueIn(text, 'varve_health_warnings')]).toEqual([0, 1]);
});
