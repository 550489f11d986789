import { X509Certificate } from 'node:crypto';
import { chmodSync, copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../../harness/free-ports.js';
import { accessDigestsOf } from '../../../src/access/access-digests.js';
import { probe } from '../../../src/cli/setup/address-probe.js';
import { checkCluster, judgeCluster } from '../../../src/cli/setup/cluster-checks.js';
import { doctorCommand } from '../../../src/cli/setup/doctor-command.js';
import { type Finding, judgeFsync } from '../../../src/cli/setup/findings.js';
import { judgeFileSystem, judgeLimits, judgePorts } from '../../../src/cli/setup/host-checks.js';
import { found } from '../../../src/cluster/finding.js';
import { basicFindings, healthOf, worded } from '../../../src/cluster/reported-health.js';
import { Node } from '../../../src/main.js';
import { Authority } from '../../security/authority.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { startVarve, stop, varve } from '../varve.js';

/** One node on loopback, from `varve cluster init`, with its files where they were written. */
async function initialized(...flags: string[]) {
  const [out, data] = [temporaryDirectory(), temporaryDirectory()];
  const [port, kafka, metrics, unused] = await freePorts(4);
  const ports = ['--port', `${port}`, '--kafka', `${kafka}`, '--metrics-port', `${metrics}`];
  await varve('cluster', 'init', '127.0.0.1', '--cluster-id', 'test', '--out', out, '--data', data, ...ports, ...flags);
  const host = join(out, 'hosts/127.0.0.1');
  const config = join(host, 'node-1.yaml');
  const edit = (from: string, to: string) => writeFileSync(config, readFileSync(config, 'utf8').replaceAll(from, to));
  edit('/etc/varve', host);
  return { out, data, host, config, edit, port, kafka, unused };
}

async function doctor(...args: string[]) {
  const { code, stdout } = await varve('doctor', '--json', '--timeout', '2m', ...args);
  const { host, cluster } = JSON.parse(stdout) as Record<string, Finding[]>;
  return { code, host: host!, cluster: cluster! };
}

const problems = (findings: readonly Finding[], ...checks: string[]) =>
  findings
    .filter(({ level, check }) => level !== 'ok' && (checks.length === 0 || checks.includes(check)))
    .map(({ level, message }) => `${level}: ${message}`);

test('doctor checks a host and its running node, and reports an advertised address that nothing listens on', async () => {
  const { out, config, edit, port, kafka, unused } = await initialized();
  const before = await doctor('--config', config, '--wait', '0');
  expect(before).toMatchObject({ code: 1, cluster: [{ level: 'failure', check: 'nodes' }] });

  edit(`kafka: 127.0.0.1:${kafka}`, `kafka: 127.0.0.1:${unused}`);
  const { child } = await startVarve('node', '--config', config, '--journal-file-bytes', '1MiB');
  const asNode = ['--tls-ca-file', join(out, 'ca.pem'), '--tls-cert-file', config.replace('.yaml', '.pem')];
  const found = [
    'cluster',
    'found',
    '--broker',
    `127.0.0.1:${port}`,
    '--tls-key-file',
    config.replace('.yaml', '.key'),
  ];
  const unfounded = await doctor('--config', config, '--wait', '0', '--timeout', '3s');
  expect(problems(unfounded.cluster, 'nodes', 'health')).toEqual([expect.stringContaining('varve cluster found')]);
  expect(await varve(...found, ...asNode)).toMatchObject({ code: 0, stdout: 'founded the cluster\n' });
  // The node's first election may be under way.
  await vi.waitFor(async () => {
    const { code, host, cluster } = await doctor('--config', config);
    expect(problems(cluster, 'nodes', 'replicas', 'listeners', 'certificates', 'addresses')).toEqual([
      `failure: node 1 advertises 127.0.0.1:${unused} for kafka, which this machine cannot reach (ECONNREFUSED)`,
    ]);
    expect(code).toBe(1);
    expect(problems(host, 'config', 'certificates')).toEqual([]);
    expect(host.map(({ message }) => message)).toContainEqual(expect.stringMatching(/^node 1 may open \d+ files/));
  }, 100_000);

  const admin = ['cert-file', 'admin/admin.pem', 'key-file', 'admin/admin.key', 'ca-file', 'ca.pem'];
  const tls = admin.map((word, i) => (i % 2 === 0 ? `--tls-${word}` : join(out, word)));
  await expect
    .poll(async () => (await varve('doctor', '--broker', `127.0.0.1:${port}`, '--timeout', '2m', ...tls)).stdout)
    .toMatch(/^cluster:\n {2}ok +nodes +cluster test: 1 node.*FAILURE +addresses [^\n]*\n +Set advertise.kafka on/s);
  expect(await stop(child, 'SIGINT')).toBe(0);
});

test('doctor waits for a cluster that is still starting', async () => {
  const [port] = await freePorts(1);
  const listen = { host: '127.0.0.1', port };
  const options = { nodeId: 1, clusterId: 'test', dataDirectory: temporaryDirectory(), listen, formatIfMissing: true };
  const start = vi.fn(() => Node.start({ ...options, store: { journalFileBytes: 1 << 20 } }));
  const { findings } = await checkCluster({ brokers: [`127.0.0.1:${port}`], timeoutMs: 120_000 }, 120_000, start);
  onTestFinished(async () => (await start.mock.results[0].value).close());
  expect(start).toHaveBeenCalledOnce();
  expect(findings.filter(({ level }) => level === 'failure')).toEqual([]);
});

test('doctor reports mistakes in the files of a host before its node starts', async () => {
  const { data, host, config, edit, kafka } = await initialized('--days', '3');
  const found = async () => problems((await doctor('--config', config, '--no-cluster')).host, 'config', 'certificates');
  const expiry = expect.stringMatching(/^warning: .*node-1.pem expires on/);
  expect(await found()).toEqual([expiry]);
  expect(readdirSync(data)).toEqual([]);

  edit(`kafka: 127.0.0.1:${kafka}`, 'kafka: broker.example:9093');
  copyFileSync(join((await initialized()).out, 'ca.pem'), join(host, 'ca.pem'));
  expect(await found()).toEqual([
    expiry,
    expect.stringMatching(/^failure: .*node-1.pem is not signed by a CA in/),
    expect.stringMatching(/^failure: .*is not valid for the advertised host broker.example/),
  ]);

  chmodSync(join(host, 'node-1.key'), 0o644);
  expect(await found()).toEqual([expect.stringMatching(/^failure: others can read the private key/)]);
  edit('rack:', 'rak:');
  expect(await found()).toEqual([expect.stringContaining('did you mean "rack"?')]);
});

test("a named listener's certificate must name the host that it advertises", async () => {
  const { config, edit, unused } = await initialized();
  const entry = `{ name: external, listen: "127.0.0.1:${unused}", advertise: "outside.example:443" }`;
  edit('\nkafka:\n', `\nkafka:\n  listeners: [${entry}]\n`);
  expect(problems((await doctor('--config', config, '--no-cluster')).host, 'config', 'certificates')).toEqual([
    expect.stringMatching(/^failure: .*is not valid for the advertised host outside.example/),
  ]);
});

test("doctor's durations keep their units", () => {
  const command = doctorCommand();
  command.parseOptions(['--timeout', '2m', '--wait', '30s']);
  expect(command.opts()).toMatchObject({ timeout: 120_000, wait: 30_000 });
});

test('doctor checks disks, limits and ports', () => {
  const ext4 = { type: 0xef53, bavail: 5e6, blocks: 1e7, bsize: 4096 };
  const levelOf = (changes: object) => judgeFileSystem('/d', { ...ext4, ...changes })[0]!.level;
  expect([{}, { type: 0x1021994 }, { type: 0x6969 }, { bavail: 9e5 }, { bavail: 10 }].map(levelOf)).toEqual([
    'ok',
    'failure',
    'warning',
    'warning',
    'failure',
  ]);
  expect([1, 50].map((ms) => judgeFsync('/d', ms).level)).toEqual(['ok', 'warning']);
  const limits = (files: number, space: string) =>
    `Max open files            ${files}    524288    files\nMax address space         ${space}    unlimited    bytes\n`;
  expect(problems(judgeLimits('it', limits(9000, 'unlimited'), 9000))).toEqual([]);
  expect(problems(judgeLimits('it', limits(1024, '4096'), 9000))).toEqual([
    'warning: it may open 1024 files',
    'warning: it has a limit on its address space',
  ]);
  expect(problems(judgePorts([9101, 40000, 50001, 61613], '32768\t60999\n', '1,50000-50002\n'))).toEqual([
    'warning: an outgoing connection may take port 40000 while its node restarts',
  ]);
});

const at = (host: string, port = 9101) => ({ host, port });
const node = (id: number, host: string, advertised: object, isUp = true) => {
  return { id, ...at(host, 9100 + id), rack: '', isUp, advertised };
};
const replica = { membership: { configuration: { voters: [], learners: [], outgoing: [] } } };
const status = (nodeId: number, changes: object) => ({
  ...{ nodeId, version: '1', peers: [], warnings: [], missingFounders: [], replication: { offline: 0 } },
  ...{ controller: replica, positions: replica, partitions: [], diskFailure: '', store: { full: false } },
  ...{ clockSkewMs: 0, journal: { syncLatencyBuckets: [0, 0, 9] }, ...changes },
});

const FULL = { store: { full: true, shortage: 'space' }, missingFounders: [] };
const health = (...findings) => ({ health: healthOf(findings.flat().map(worded)) });

test('doctor reports differences between nodes', () => {
  const expired = new X509Certificate(readFileSync(new Authority().issue({ commonName: 'k', days: -1 }).certFile));
  const findings = judgeCluster({
    cluster: {
      controller: 1,
      nodes: [node(1, 'a', { kafka: {} }), node(2, 'a', { kafka: {} }), node(3, 'b', {}), node(4, 'c', {}, false)],
    },
    endpoints: [
      { node: 1, listener: 'varve', address: at('a') },
      { node: 2, listener: 'varve', address: at('a') },
      { node: 1, listener: 'kafka', address: at('localhost', 9093), certificate: expired },
    ],
    statuses: [
      status(1, { peers: [{ nodeId: 4, lastError: 'wrong cluster' }] }),
      status(2, { version: '2', clockSkewMs: -5000, ...FULL, ...health(basicFindings(FULL)) }),
      status(3, { journal: { syncLatencyBuckets: [1, ...Array(11).fill(0), 9] }, warnings: ['one voter'] }),
    ],
  });
  expect(problems(findings)).toEqual([
    'failure: node 4 is not connected: wrong cluster',
    'warning: the nodes run the versions 1, 2',
    expect.stringMatching(/^failure: node 2 is not ready: the disk is full, so writes are refused: free some/),
    'warning: nodes 1, 2 share the host a but not a rack, so it may hold a majority of a partition',
    'failure: the kafka listener is missing on node 3',
    'failure: node 2 advertises a:9101 for varve, as node 1 does',
    'warning: node 1 advertises localhost:9093 for kafka, which clients on other machines cannot reach',
    expect.stringMatching(/^failure: the certificate CN=k of node 1 expired on/),
    'failure: the certificate CN=k of node 1 is not valid for the advertised host localhost',
    'warning: one voter',
    "warning: the clock of node 2 is 5.0 s behind the cluster's",
    'warning: node 3, since its start: the median fsync takes 49.2 ms',
  ]);
  expect(findings.filter(({ level, advice }) => level !== 'ok' && !advice)).toEqual([]);
});

test('doctor gives its own cause for an absent node that no peer dials', () => {
  const cluster = { controller: 1, nodes: [node(1, 'a', {}), node(2, 'b', {}, false)] };
  const findings = judgeCluster({ cluster, endpoints: [], statuses: [], absences: new Map([[2, 'refused']]) });
  expect(problems(findings, 'nodes')).toEqual(['failure: node 2 is not connected: refused']);
});

test('doctor gives the address to which this machine resolves a host that it cannot reach, once', async () => {
  const [port] = await freePorts(1);
  expect((await probe(at('localhost', port), undefined, 60_000)).resolved).toContain('127.0.0.1');
  const refused = { error: 'ECONNREFUSED', resolved: ['10.0.0.4'] };
  const endpoints = [
    { node: 1, listener: 'varve', address: at('a'), ...refused },
    { node: 1, listener: 'kafka', address: at('a', 9093), ...refused },
    { node: 2, listener: 'varve', address: at('b') },
    { node: 2, listener: 'kafka', address: at('b', 9093), ...refused },
  ];
  expect(problems(judgeCluster({ cluster: { controller: 1, nodes: [] }, endpoints, statuses: [] }))).toEqual([
    'failure: this machine reaches no port of a, which it resolves to 10.0.0.4 (ECONNREFUSED), although node 1 is connected',
    'failure: node 2 advertises b:9093 for kafka, which this machine cannot reach (ECONNREFUSED)',
  ]);
});

test('doctor names the port that is dialed, whichever end of a missing connection reports it', () => {
  const cluster = { controller: 1, nodes: [node(1, 'a', {}), node(2, 'b', {})] };
  for (const reporter of [
    status(1, { peers: [{ nodeId: 2, address: 'b:9102' }] }),
    status(2, { peers: [{ nodeId: 1, address: 'a:9101' }] }),
  ])
    expect(problems(judgeCluster({ cluster, endpoints: [], statuses: [reporter] }), 'nodes')).toEqual([
      'failure: node 2 is not connected to node 1 at a:9101',
    ]);
});

test("doctor reports each of a node's faults once, under the check that scripts know", () => {
  const shared = { warnings: ['one voter'], tier: { lagBytes: 0, lagMs: 0, remoteBytes: 0, error: 'denied' } };
  const denied = found('object-store', true, { detail: 'denied' });
  const findings = judgeCluster({
    cluster: { controller: 1, nodes: [node(1, 'a', { amqp: {} }), node(2, 'b', {})] },
    endpoints: [],
    statuses: [
      status(1, { ...FULL, ...shared, ...health(basicFindings(FULL), denied) }),
      status(2, {
        ...shared,
        ...health(
          found('listener-missing', [2], { detail: 'amqp' }),
          found('replicas-stopped', 1, { severity: 'unready' }),
          denied,
        ),
        partitions: [{ ...replica, stopped: 'fenced' }],
      }),
    ],
  });
  const checks = ['disk', 'health', 'listeners', 'replicas', 'object-store'];
  expect(findings.filter(({ check }) => checks.includes(check)).map(({ check, level }) => `${check} ${level}`)).toEqual(
    [
      'disk failure',
      'health failure',
      'listeners failure',
      'replicas warning',
      'object-store failure',
      'object-store failure',
    ],
  );
});

test('doctor accepts a named listener that is unreachable or on loopback, but requires it on every node at a distinct address', () => {
  const external = { 'kafka.external': {} };
  const check = (third: object, ...addresses: object[]) =>
    judgeCluster({
      cluster: { controller: 1, nodes: [node(1, 'a', external), node(2, 'b', external), node(3, 'c', third)] },
      endpoints: [
        { node: 1, listener: 'varve', address: at('a') },
        ...addresses.map((each, i) => ({ node: i + 1, listener: 'kafka.external', ...each })),
      ],
      statuses: [],
    });
  const unreached = { address: at('far'), error: 'ENOTFOUND' };
  const sound = check(external, unreached, { address: at('localhost') });
  expect(problems(sound)).toEqual([]);
  expect(sound.find(({ check }) => check === 'addresses')!.message).toContain('except those of kafka.external');
  expect(check({}, unreached, unreached).filter(({ level }) => level !== 'ok')).toMatchObject([
    { message: 'the kafka.external listener is missing on node 3', advice: expect.stringContaining('kafka.listeners') },
    { message: 'node 2 advertises far:9101 for kafka.external, as node 1 does' },
  ]);
});

test('doctor compares token settings by meaning, not by spelling', () => {
  const tokens = { issuer: 'https://login.example', audience: ['a', 'b'] };
  const given = [
    tokens,
    { ...tokens, audience: ['b', 'a'], userClaim: 'sub' },
    { ...tokens, groupsClaim: 'roles' },
    undefined,
  ];
  const statuses = given.map((each, i) =>
    status(i + 1, { accessDigests: accessDigestsOf({ clusterId: 'test', tokens: each }, undefined, undefined) }),
  );
  expect(problems(judgeCluster({ cluster: { controller: 1, nodes: [] }, endpoints: [], statuses }))).toEqual([
    'failure: the token settings differ between node 1, 2 and node 3 and node 4',
  ]);
});

test('doctor blames no node for the certificate at a port that several share', () => {
  const certificate = new X509Certificate(readFileSync(new Authority().issue({ commonName: 'k', days: -1 }).certFile));
  const endpoints = [1, 2].map((id) => ({ node: id, listener: 'amqp', address: at('a', 5671), certificate }));
  const findings = judgeCluster({ cluster: { controller: 1, nodes: [] }, endpoints, statuses: [] });
  expect(problems(findings, 'certificates').join()).toMatch(/^failure: the certificate CN=k at a:5671 expired/);
  expect(problems(findings).join()).not.toContain('of node');
});
