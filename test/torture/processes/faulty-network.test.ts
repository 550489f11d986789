/** The network between processes under test, which delivers or holds the traffic of each direction on request. */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Connection } from '../../../src/rpc/connection.js';
import { dial } from '../../../src/rpc/dial.js';
import { Listener } from '../../../src/rpc/listener.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { Prng } from '../../../harness/prng.js';
import { FaultyNetwork, PROXY_HOST } from '../../../harness/cluster/faulty-network.js';

/** Starts node 1 as an echo server behind the faulty network. */
async function start() {
  const identity = { clusterId: 'test', nodeId: 1, directoryId: '01', incarnation: '1' };
  /** The messages that node 1 received, with their senders' ids. */
  const heard: unknown[] = [];
  const listener = await Listener.open({
    host: '127.0.0.1',
    port: 0,
    identity,
    onConnection: (connection, { nodeId }) => {
      connection.onFrame = ({ correlationId, body }) => {
        heard.push([nodeId, body.toString()]);
        connection.reply(FrameType.MetadataReply, correlationId, [], [body]);
      };
    },
  });
  const network = await FaultyNetwork.open([listener.port], new Prng(1));
  onTestFinished(async () => {
    network.close();
    await listener.close();
  });
  const connect = async (nodeId: number): Promise<Connection> => {
    const handshake = { ...identity, nodeId, kind: 'node', channel: 'control' } as const;
    const { connection } = await dial({ host: PROXY_HOST, port: listener.port, handshake, timeoutMs: 60_000 });
    return connection;
  };
  return { network, heard, connect };
}

async function ask(connection: Connection, text: string): Promise<string> {
  const { body } = await connection.request(FrameType.Metadata, [], [Buffer.from(text)], { timeoutMs: 60_000 });
  return body.toString();
}

test('data sent over a cut link arrives in order once it is healed, and other links are unaffected', async () => {
  const { network, heard, connect } = await start();
  const [two, three] = [await connect(2), await connect(3)];
  const heal = network.impose([[2, 1]], { isCut: true });
  const answers = [ask(two, 'a'), ask(two, 'b')];
  expect(await ask(three, 'c')).toBe('c');
  expect(heard).toEqual([[3, 'c']]);
  heal();
  expect(await Promise.all(answers)).toEqual(['a', 'b']);
  expect(heard).toEqual([
    [3, 'c'],
    [2, 'a'],
    [2, 'b'],
  ]);
});

test('a one-way cut delivers the request and holds the response', async () => {
  const { network, heard, connect } = await start();
  const [two, three] = [await connect(2), await connect(3)];
  const heal = network.impose([[1, 2]], { isCut: true });
  let answer = '';
  const answered = ask(two, 'a').then((text) => {
    answer = text;
  });
  await expect.poll(() => heard, { timeout: 60_000 }).toEqual([[2, 'a']]);
  await ask(three, 'b');
  expect(answer).toBe('');
  heal();
  await answered;
  expect(answer).toBe('a');
});

test('a reset closes only the connections between the two nodes', async () => {
  const { network, connect } = await start();
  const [two, three] = [await connect(2), await connect(3)];
  const ended = new Promise<Error>((resolve) => {
    two.onClose = resolve;
  });
  network.reset(1, 2);
  expect((await ended).cause).toMatchObject({ code: 'ECONNRESET' });
  expect(await ask(three, 'a')).toBe('a');
});

test('a connection with less delay overtakes another on the same link', async () => {
  const { network, heard, connect } = await start();
  const share = vi.spyOn(network.random, 'next').mockReturnValue(0.5);
  const late = await connect(2);
  share.mockReturnValue(0);
  const prompt = await connect(2);
  network.impose([[2, 1]], { lagMs: 3_600_000 });
  ask(late, 'a').catch(() => {});
  await ask(prompt, 'b');
  await ask(prompt, 'c');
  expect(heard).toEqual([
    [2, 'b'],
    [2, 'c'],
  ]);
});

test('data queued on a slow link is delivered when the link is healed', async () => {
  const { network, heard, connect } = await start();
  const [two, three] = [await connect(2), await connect(3)];
  const heal = network.impose([[2, 1]], { bytesPerSecond: 0.01 });
  const answer = ask(two, 'a');
  await ask(three, 'b');
  expect(heard).toEqual([[3, 'b']]);
  heal();
  expect(await answer).toBe('a');
});
