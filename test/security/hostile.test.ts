/**
 * Input from hostile or broken clients and misconfigured nodes. Each is refused with a specific code, nothing is committed, and
 * the node keeps running.
 */
import { once } from 'node:events';
import { cpSync } from 'node:fs';
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Node } from '../../src/cluster/node/node.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { completeBatch } from '../../src/record/batch-header.js';
import { dial } from '../../src/rpc/dial.js';
import { encodeFrame } from '../../src/rpc/frame.js';
import { FrameType, MAX_FRAME_BYTES, PROTOCOL_VERSION } from '../../src/rpc/protocol.js';
import { clientTransport } from '../../src/rpc/tls-transport.js';
import { batchOf, CLIENT, simulateCluster, startCluster, TestCluster, until } from '../cluster/harness.js';
import { SimulatedHost } from '../cluster/simulated-host.js';
import { sized } from '../size.js';
import { Authority } from './authority.js';

const BATCH_HEADER_BYTES = 61;
const HANDSHAKE = [PROTOCOL_VERSION, 'client', '', 0, '', '', 'client'];
const handshake = encodeFrame(FrameType.Handshake, 1, HANDSHAKE, 0, MAX_FRAME_BYTES, true);

/** Pseudo-random bytes that are the same in every run. */
function noise(seed: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  for (let i = 0, state = seed + 1; i < length; i++) {
    state = (Math.imul(state, 1103515245) + 12345) & 0x7fffffff;
    bytes[i] = state >>> 16;
  }
  return bytes;
}

/** Garbage of many kinds: noise, other protocols, frames that end early or claim too much. */
function garbage(i: number): Buffer {
  const kinds: (() => Buffer)[] = [
    () => noise(i, 1 + (i % 300)),
    () => Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n'),
    () => handshake.subarray(0, 1 + (i % (handshake.length - 1))),
    () => Buffer.concat([handshake, noise(i, 200)]),
    () => Buffer.from([0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00]),
    () => Buffer.from([0x40, 0, 0, 0, 10, 0, 0, 0]),
    () => Buffer.alloc(0),
  ];
  return kinds[i % kinds.length]!();
}

async function sendGarbage(port: number, count: number): Promise<void> {
  let next = 0;
  const one = (): Promise<void> =>
    new Promise((resolve) => {
      const socket = connect(port, '127.0.0.1', () => socket.end(garbage(next++)));
      socket.on('error', () => {});
      socket.on('close', () => resolve());
      socket.resume();
    });
  const worker = async (): Promise<void> => {
    while (next < count) await one();
  };
  await Promise.all(Array.from({ length: 50 }, worker));
}

describe('a node', () => {
  test.each(['plain text', 'TLS'])('survives hundreds of connections that send garbage: %s', async (kind) => {
    const authority = new Authority();
    const cluster = await startCluster(1, (id) => (kind === 'TLS' ? { tls: authority.node(id) } : {}));
    const tls = kind === 'TLS' ? authority.client('orders') : undefined;
    const client = await cluster.client(await cluster.leader(), tls);
    await client.produce(batchOf('before'));
    await sendGarbage(cluster.peers[0]!.port, sized(210, 2000));
    const later = await cluster.client(1, tls);
    await later.produce(batchOf('after'));
    expect(await client.readAll()).toEqual(['before', 'after']);
    await until('the garbage is gone', () => cluster.node(1).status().connections === 2);
    expect(cluster.events.filter(({ level }) => level === 'error')).toEqual([]);
  });

  test('admits a client while over a thousand others hold idle connections', async () => {
    const authority = new Authority();
    const cluster = await startCluster(1, (id) => ({ tls: authority.node(id), maxConnections: 10 }));
    const { port } = cluster.peers[0]!;
    // A listener has 1,024 places for connections that have not identified themselves.
    const places = 1024;
    const silent = [];
    const held = () => silent.filter((socket) => !socket.destroyed).length;
    while (silent.length < sized(1100, 3000)) {
      const group = Array.from({ length: 100 }, () => connect(port, '127.0.0.1').on('error', () => {}));
      silent.push(...group.map((socket) => socket.resume()));
      await Promise.all(group.map((socket) => once(socket, 'connect')));
      // A connection is established before the listener accepts it. Without this wait, the client would queue behind thousands of them.
      await until('the oldest connections have been closed', () => held() <= places);
    }
    const client = await cluster.client(1, authority.client('orders'));
    await cluster.leader();
    expect(await client.readAll()).toEqual([]);
    for (const socket of silent) socket.destroy();
  });

  test('accepts no more clients than its limit', async () => {
    const cluster = await startCluster(1, { maxConnections: 2 });
    const first = await cluster.client(1);
    await cluster.client(1);
    await expect(cluster.client(1)).rejects.toMatchObject({ code: 'OVERLOADED' });
    first.connection.close();
    await until('there is room again', () =>
      cluster.client(1).then(
        () => true,
        () => false,
      ),
    );
  });
});

describe('a client that is connected', () => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await TestCluster.start(1, { topics: [{ name: 'events' }, { name: 'keyed', cleanup: 'compact' }] });
    await cluster.leader();
    await cluster.leader('keyed');
  });
  afterAll(() => cluster.close());

  test('and declares a frame of 1 GiB is refused before a byte of it is read', async () => {
    const { port } = cluster.peers[0]!;
    const socket = connect(port, '127.0.0.1');
    socket.write(handshake);
    const prefix = Buffer.alloc(12);
    prefix.writeUInt32BE(2 ** 30, 0);
    prefix.writeUInt8(FrameType.Produce, 4);
    socket.write(prefix);
    let answer = '';
    for await (const chunk of socket) answer += (chunk as Buffer).toString('latin1');
    expect(answer).toMatch(/FRAME_TOO_LARGE.*a frame of 1073741824 bytes exceeds the limit of 25165824/);
  });

  test('cannot make a node inflate a decompression bomb', async () => {
    const client = await cluster.client(1);
    const builder = new BatchBuilder();
    builder.append(Date.now(), Buffer.from('key'), Buffer.alloc(10_000));
    const plain = Buffer.from(await builder.finishCompressed('gzip'));
    // The same header, followed by zeros that are compressed more than a thousandfold.
    const packed = gzipSync(Buffer.alloc(sized(16, 200) * 2 ** 20));
    const bomb = completeBatch(Buffer.concat([plain.subarray(0, BATCH_HEADER_BYTES), packed]));
    await expect(client.produce(bomb, { topic: 'keyed' })).rejects.toMatchObject({ code: 'BATCH_TOO_LARGE' });
    expect(await client.readAll('keyed')).toEqual([]);
  });

  test.each(['../../x', '/etc/passwd', 'events/../events', 'a\0b', '..', ''])(
    'gets UNKNOWN_TOPIC for the topic name %j',
    async (topic) => {
      const client = await cluster.client(1);
      await expect(client.produce(batchOf('x'), { topic })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
      await expect(client.fetch(0, { topic })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
    },
  );

  test('has only a limited number of requests processed at a time', async () => {
    const { host, port } = cluster.peers[0]!;
    const handshake = CLIENT;
    const { connection } = await dial({ host, port, handshake, connection: { maxInFlight: 10_000 } });
    const asked = Array.from({ length: sized(1500, 3000) }, () =>
      connection.request(FrameType.ListOffsets, ['events', 0, -1]),
    );
    const refused = (await Promise.allSettled(asked)).filter(({ status }) => status === 'rejected');
    expect(refused.length).toBeGreaterThan(0);
    expect(refused).toEqual(
      refused.map(() => ({ status: 'rejected', reason: expect.objectContaining({ code: 'OVERLOADED' }) })),
    );
    await connection.request(FrameType.ListOffsets, ['events', 0, -1]);
    connection.close();
  });

  test('may not send node-to-node messages', async () => {
    const client = await cluster.client(1);
    const ended = new Promise((resolve) => {
      client.connection.onClose = resolve;
    });
    client.connection.send(FrameType.RaftTable, []);
    expect(await ended).toMatchObject({ code: 'PROTOCOL_ERROR' });
  });
});

describe('a node is refused that', () => {
  test('belongs to another cluster, also when the same CA has signed its certificate', async () => {
    const authority = new Authority();
    const cluster = await startCluster(1, (id) => ({ tls: authority.node(id) }));
    const { host, port } = cluster.peers[0]!;
    const foreign = { kind: 'node', channel: 'control', clusterId: 'other', nodeId: 2 } as const;
    const identity = { ...foreign, directoryId: 'd'.repeat(32), incarnation: 'i'.repeat(32) };
    const transport = clientTransport(authority.issue({ names: ['DNS:node-2.other'] }));
    await expect(dial({ host, port, handshake: identity, transport })).rejects.toMatchObject({ code: 'WRONG_CLUSTER' });
  });

  test('runs on a copy of the data directory of a running node', async () => {
    const cluster = await simulateCluster(3, { heartbeatMs: 200, electionMs: 1000 });
    await cluster.leader();
    await cluster.settled();
    await cluster.stopNode(3);
    const copy = `${cluster.directoryOf(3)}-copy`;
    cpSync(cluster.directoryOf(3), copy, { recursive: true });
    await cluster.startNode(3);
    await until('node 3 is there', () =>
      cluster
        .node(1)
        .status()
        .peers.every(({ control }) => control),
    );
    const { peers } = cluster;
    const elsewhere = peers.map((peer) => (peer.id === 3 ? { ...peer, host: 'localhost' } : peer));
    const options = { dataDirectory: copy, listen: { host: '127.0.0.1', port: 0 }, peers: elsewhere };
    const twin = await Node.start({ ...cluster.optionsOf(3), ...options }, SimulatedHost.current!.startProcess());
    await until('both others refuse it', () => twin.status().peers.every(({ lastError }) => /copied/.test(lastError)));
    expect(twin.status().partitions[0]).toMatchObject({ role: 'follower', leader: 0 });
    await twin.close();
    const refusals = cluster.events.filter(({ event }) => event === 'twin-refused');
    expect(refusals.map(({ node }) => node).sort()).toEqual([1, 2]);
    const client = await cluster.client(await cluster.leader());
    await client.produce(batchOf('goes on'));
  });
});
