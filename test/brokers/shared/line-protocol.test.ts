/** `startListener` with frames whose length is known only at their end, and with replies that finish out of order. */
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type BrokerConnection, startListener } from '../../../src/listener/kit.js';
import { Node } from '../../../src/main.js';
import { sharedDirectory } from '../../temporary-directory.js';

const MAX_BYTES = 600_000;
const dataDirectory = sharedDirectory();
let node: Node;

beforeAll(async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  const store = { journalFileBytes: 1 << 20, reserveBytes: 0 };
  node = await Node.start({ nodeId: 1, clusterId: 'test', dataDirectory, listen, store, formatIfMissing: true });
});
afterAll(() => node.close());

/** Sends the input and half-closes. A frame is a line plus `tailBytes`. @returns all of the listener's output */
async function exchange(
  input: string,
  respond: (frame: Buffer) => string | Promise<string>,
  { tailBytes = 0, options = {} } = {},
) {
  const accept = (connection: BrokerConnection) => ({
    frameBytes: (head: Buffer) => (head.includes('\n') ? head.indexOf('\n') + 1 + tailBytes : 0),
    onFrame: (frame: Buffer) => connection.reply(respond(frame)),
    onOversized: () => connection.write('too long'),
    onClose() {},
  });
  const { listener } = await startListener(node, options, {
    protocol: { name: 'lines', maxFrameBytes: MAX_BYTES, idleMs: 0, accept },
  });
  onTestFinished(() => listener.close());
  return text(connect(listener.port, '127.0.0.1').end(input));
}

const line = (bytes: number) => `${'x'.repeat(bytes - 1)}\n`;
const lengthOf = (frame: Buffer) => `${frame.length} `;

test.each([0, 200_000])(
  'frames up to the limit arrive whole if their length is known %i bytes before their end',
  async (tailBytes) => {
    const lengths = [1, 65_536, 65_537, 2, 300_000, MAX_BYTES - tailBytes, 3];
    const input = lengths.map((bytes) => line(bytes) + 'y'.repeat(tailBytes)).join('');
    expect(await exchange(input, lengthOf, { tailBytes })).toBe(
      lengths.map((bytes) => `${bytes + tailBytes} `).join(''),
    );
  },
);

test('an unterminated frame is refused at the size limit, which is 64 KiB before a login', async () => {
  expect(await exchange('x'.repeat(MAX_BYTES), lengthOf)).toBe('too long');
  expect(await exchange('x'.repeat(65_536), lengthOf, { options: { users: { alice: 'secret' } } })).toBe('too long');
});

test('replies keep the order of their frames, and a failed reply closes the connection after the earlier ones', async () => {
  const finishes: (() => void)[] = [];
  const finishLastFirst = () => {
    finishes.pop()();
    if (finishes.length > 0) setImmediate(finishLastFirst);
  };
  const respond = (frame: Buffer) =>
    new Promise<string>((resolve, reject) => {
      const finish = () => (frame.includes('!') ? reject(new Error('failed')) : resolve(String(frame)));
      if (finishes.push(finish) === 5) finishLastFirst();
    });
  expect(await exchange('a\nb\nc\n!\nd\n', respond)).toBe('a\nb\nc\n');
});
