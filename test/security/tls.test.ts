/** Mutual TLS between nodes and clients: which peers are admitted or refused, and with which errors. */
import { execFileSync } from 'node:child_process';
import { chmodSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MINIMUM_LEVEL } from '../../src/conventions/features.js';
import { Producer } from '../../src/client/producer/producer.js';
import { Node } from '../../src/cluster/node/node.js';
import { type Dialled, dial } from '../../src/rpc/dial.js';
import type { Handshake } from '../../src/rpc/handshake.js';
import { Listener } from '../../src/rpc/listener.js';
import type { TlsCredentials, TlsOptions } from '../../src/rpc/tls-credentials.js';
import { clientTransport, TlsTransport } from '../../src/rpc/tls-transport.js';
import type { Transport } from '../../src/rpc/transport.js';
import { batchOf, CLIENT, startCluster, TestCluster, until } from '../cluster/harness.js';
import { sharedDirectory, temporaryDirectory } from '../temporary-directory.js';
import { Authority } from './authority.js';

/** Timeouts with which a busy machine causes no election. */
const STEADY = { heartbeatMs: 300, electionMs: 3000 };
const NODE_2: Handshake = {
  kind: 'node',
  featureLevel: MINIMUM_LEVEL,
  channel: 'data',
  clusterId: 'test',
  nodeId: 2,
  directoryId: 'd'.repeat(32),
  incarnation: 'i'.repeat(32),
};

function dialFirst(cluster: TestCluster, transport: Transport, handshake = CLIENT): Promise<Dialled> {
  const { host, port } = cluster.peers[0]!;
  return dial({ host, port, handshake, transport });
}

/** A transport that presents the files unchecked. `readTlsCredentials` would refuse some of them. */
function shameless({ certFile, keyFile, caFile }: TlsOptions): Transport {
  const [cert, key, ca] = [certFile, keyFile, caFile].map((path) => readFileSync(path)) as [Buffer, Buffer, Buffer];
  return new TlsTransport({ ...({} as TlsCredentials), cert, key, ca });
}

test("a cluster with the guide's openssl certificates replicates, and serves clients with a certificate from its CA", async () => {
  const guide = readFileSync(new URL('../../docs/guides/security.md', import.meta.url), 'utf8');
  const commands = guide.match(/(?<=```sh\n)[^`]*openssl req[^`]*/g)!.join('');
  const cwd = temporaryDirectory();
  execFileSync('sh', ['-ec', commands.replace('.demo', '.test')], { cwd, stdio: 'pipe' });
  const filesOf = (name: string) => ({
    certFile: join(cwd, `${name}.pem`),
    keyFile: join(cwd, `${name}.key`),
    caFile: join(cwd, 'ca.pem'),
  });
  const cluster = await startCluster(3, (id) => ({ tls: filesOf(`node-${id}`), ...STEADY }));
  await Promise.all(cluster.nodes.map(({ access }) => access.whenCurrent()));
  await cluster.leader();
  const tls = filesOf('alice');
  const producer = new Producer({ brokers: cluster.brokers, tls });
  await Promise.all(Array.from({ length: 100 }, (_, i) => producer.send({ topic: 'events', value: `${i}` })));
  await producer.close();
  await cluster.settled();
  const reader = await cluster.client(await cluster.leader(), tls);
  expect(await reader.readAll()).toHaveLength(100);
});

describe('a node with certificates refuses', () => {
  const authority = new Authority(sharedDirectory());
  const stranger = new Authority(sharedDirectory());
  const refused: [string, () => Transport, Handshake, string, RegExp][] = [
    ['plain text', () => clientTransport(undefined), CLIENT, 'CONNECTION_LOST', /Does it require TLS\?/],
    [
      'a certificate that has ended',
      () => shameless(authority.issue({ commonName: 'orders', days: -1 })),
      CLIENT,
      'AUTHENTICATION_FAILED',
      /CN:orders has expired/,
    ],
    [
      'a certificate of another authority',
      () => shameless({ ...stranger.client('orders'), caFile: authority.caFile }),
      CLIENT,
      'AUTHENTICATION_FAILED',
      /CN:orders is not signed by the CA of this cluster/,
    ],
    [
      'a node that shows the certificate of another node',
      () => clientTransport(authority.node(3)),
      NODE_2,
      'AUTHENTICATION_FAILED',
      /DNS:node-3\.test, which lacks DNS:node-2\.test/,
    ],
    [
      'a client that says to be a node, and has the name of one as its own',
      () => clientTransport(authority.client('node-2.test')),
      NODE_2,
      'AUTHENTICATION_FAILED',
      /CN:node-2\.test, which lacks DNS:node-2\.test/,
    ],
  ];
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await TestCluster.start(1, { tls: authority.node(1) });
  });
  afterAll(() => cluster.close());
  test.each(refused)('%s', async (_, transport, handshake, code, message) => {
    await expect(dialFirst(cluster, transport(), handshake)).rejects.toMatchObject({
      code,
      message: expect.stringMatching(message),
    });
    expect(cluster.events.filter(({ level }) => level === 'error')).toEqual([]);
  });
});

describe('a client refuses', () => {
  const authority = new Authority(sharedDirectory());
  test.each<[string, () => TlsOptions, RegExp]>([
    ['a server of another authority', () => new Authority().node(1), /is not signed by the CA/],
    ['one whose certificate has ended', () => authority.issue({ names: ['DNS:node-1.test'], days: -1 }), /has expired/],
    ['another client that says to be a node', () => authority.client('node-1.test'), /lacks DNS:node-1\.test/],
    ['a node of another cluster', () => authority.issue({ names: ['DNS:node-1.other'] }), /lacks DNS:node-1\.test/],
  ])('%s', async (_, shown, message) => {
    const identity = { clusterId: 'test', nodeId: 1, directoryId: 'd', incarnation: 'i' };
    const listener = await Listener.open({
      host: '127.0.0.1',
      port: 0,
      identity,
      onConnection: () => {},
      transport: shameless(shown()),
    });
    const transport = clientTransport(authority.client('orders'));
    const dialled = dial({ host: '127.0.0.1', port: listener.port, handshake: CLIENT, transport });
    await expect(dialled).rejects.toMatchObject({
      code: 'AUTHENTICATION_FAILED',
      message: expect.stringMatching(message),
    });
    await listener.close();
  });

  test('a server without certificates', async () => {
    const cluster = await startCluster(1);
    await expect(dialFirst(cluster, clientTransport(authority.client('orders')))).rejects.toMatchObject({
      code: 'AUTHENTICATION_FAILED',
      message: expect.stringContaining('does not support TLS 1.3'),
    });
  });
});

describe('a node does not start with', () => {
  const authority = new Authority(sharedDirectory());
  const withFile = (key: keyof TlsOptions, text: string): TlsOptions => {
    const tls = authority.node(1);
    writeFileSync(tls[key], text);
    return tls;
  };
  test.each<[string, () => TlsOptions, RegExp]>([
    ["another node's certificate", () => authority.node(2), /must include DNS:node-1\.test/],
    ['one that has ended', () => authority.issue({ names: ['DNS:node-1.test'], days: -1 }), /has expired/],
    [
      'the key of another',
      () => ({ ...authority.node(1), keyFile: authority.node(1).keyFile }),
      /does not match the certificate/,
    ],
    ['a key that is none', () => withFile('keyFile', 'secret'), /^(?!.*secret).*contains no PEM private key/],
    ['a certificate that is none', () => withFile('certFile', 'x'), /contains no PEM certificate/],
    ['a file that is missing', () => ({ ...authority.node(1), caFile: '/nowhere' }), /cannot read \/nowhere/],
    [
      'a key that others can read',
      () => {
        const tls = authority.node(1);
        chmodSync(tls.keyFile, 0o644);
        return tls;
      },
      /others can read the private key .* chmod 600/,
    ],
  ])('%s', async (_, tls, message) => {
    const options = {
      nodeId: 1,
      clusterId: 'test',
      listen: { host: '127.0.0.1', port: 0 },
      topics: [{ name: 'events' }],
    };
    const started = Node.start({ ...options, dataDirectory: '/nowhere/at/all', tls: tls() });
    await expect(started).rejects.toMatchObject({ code: 'INVALID_CONFIG', message: expect.stringMatching(message) });
  });
});

test('certificates and the CA itself are renewed under load, and no connection notices', async () => {
  const authority = new Authority();
  const next = new Authority();
  const files = new Map([1, 2].map((id) => [id, authority.node(id)]));
  const renewed = new Map([1, 2].map((id) => [id, next.node(id)]));
  const [earlyClient, lateClient] = [authority.client('early'), next.client('late')];
  const old = { ...authority.client('old'), caFile: next.caFile };
  const cluster = await startCluster(2, (id) => ({ tls: files.get(id)!, ...STEADY }));
  await Promise.all(cluster.nodes.map(({ access }) => access.whenCurrent()));
  const leader = await cluster.leader();
  await until('all nodes are connected', () =>
    cluster.nodes.every((node) => node.status().peers.every(({ control, data }) => control && data)),
  );
  const early = await cluster.client(leader, earlyClient);
  let sent = 0;
  let isLoaded = true;
  const load = (async () => {
    while (isLoaded) await early.produce(batchOf(`${sent++}`));
  })();

  // First all nodes trust both CAs, then the certificates change, then the old CA is removed.
  const put = (change: (tls: TlsOptions, id: number) => void): void => {
    for (const [id, tls] of files) change(tls, id);
    for (const node of cluster.nodes) node.reload();
  };
  const both = readFileSync(authority.caFile, 'utf8') + readFileSync(next.caFile, 'utf8');
  put((tls) => writeFileSync(tls.caFile, both));
  put((tls, id) => {
    copyFileSync(renewed.get(id)!.certFile, tls.certFile);
    copyFileSync(renewed.get(id)!.keyFile, tls.keyFile);
  });
  await cluster.client(leader, old);
  put((tls) => writeFileSync(tls.caFile, readFileSync(next.caFile)));
  await expect(cluster.client(leader, old)).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' });
  const late = await cluster.client(leader, lateClient);

  const before = sent;
  await until('the load has gone on', () => sent > before + 10);
  isLoaded = false;
  await load;
  expect(await late.readAll()).toHaveLength(sent);
  expect(cluster.events.filter(({ event }) => event === 'peer-down')).toEqual([]);
  expect(cluster.events.filter(({ event }) => event === 'certificates-renewed')).toHaveLength(6);
});

test('invalid certificate files change nothing, and are logged once', async () => {
  const authority = new Authority();
  const tls = authority.node(1);
  const cluster = await startCluster(1, { tls });
  copyFileSync(authority.node(1).certFile, tls.certFile);
  for (let i = 0; i < 3; i++) cluster.node(1).reload();
  const said = cluster.events.filter(({ event }) => event.startsWith('certificates-'));
  expect(said).toMatchObject([
    { level: 'warn', details: { message: expect.stringContaining('does not match the certificate') } },
  ]);
  await cluster.client(1, authority.client('orders'));
});
