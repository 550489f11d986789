// Listings that exceed a frame header travel in pages.
import { expect, onTestFinished, test, vi } from 'vitest';
import { offsetsOf } from '../../src/client/admin/group-offsets.js';
import { listTopics } from '../../src/client/admin/topics.js';
import { parseMetadata, wholeMetadata } from '../../src/client/metadata-cache.js';
import { describeCluster } from '../../src/cluster/control/metadata.js';
import { CONTROLLER_REQUESTS } from '../../src/cluster/session/controller-requests.js';
import { serveBrokerGroups } from '../../src/cluster/session/group-requests.js';
import { metadataHeader } from '../../src/cluster/wire/request-headers.js';
import { PositionState } from '../../src/controller/position-state.js';
import { Admin, Node } from '../../src/main.js';
import { encodeFrame, unpackHeader } from '../../src/rpc/frame.js';
import { allPages, pageOf } from '../../src/rpc/pages.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { temporaryDirectory } from '../temporary-directory.js';

const LONG = 'n'.repeat(240);
/** A node id that takes much room, so that fewer partitions fill a frame. */
const ID = 2 ** 30;
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const packed = (header): Buffer => encodeFrame(1, 1, header, 0).subarray(12);
/** Requests and replies pass the encoder, which refuses a header that is too large. */
const overWire = (serve) => async (request) => ({ header: unpackHeader(packed(await serve(packed(request)))) });

function metadataOf(names: string[], partitions: number, mayKnow?) {
  const context = {
    ...{ options: { clusterId: 'test' }, nodes: [], internal: [], partitions: { find: () => undefined } },
    topics: new Map(
      names.map((name) => [name, { name, topicId: 'id', partitions, log: { flush: 'sync' }, initialVoters: [] }]),
    ),
    leaderships: { of: () => ({ leader: ID, term: 2 ** 40, replicas: [ID - 2, ID - 1, ID] }) },
  };
  return overWire((header) => {
    const [asked, from] = metadataHeader(header);
    return describeCluster(context, asked, { from, mayKnow });
  });
}

test('the metadata of 40,000 partitions arrives complete, without the topics that the client may not see', async () => {
  const ask = metadataOf([...'kjihgfedcba'], 4000, (name) => name !== 'c');
  const { topics } = parseMetadata(await wholeMetadata(null, ask));
  expect(topics.map(({ name, partitions }) => [name, partitions.length])).toEqual(
    [...'abdefghijk'].map((name) => [name, 4000]),
  );
  await expect(ask([null])).rejects.toMatchObject({ code: 'FRAME_TOO_LARGE' });
});

test('a request without a cursor gets more than a page at once, as released clients expect', async () => {
  const { header } = await metadataOf([...'edcba'], 4000)([null]);
  expect(header).toHaveLength(3);
  expect(header[2].map(([name]) => name)).toEqual([...'edcba']);
});

test('a client may ask for more topics than fit one request or reply', async () => {
  const names = range(5000).map((i) => `${LONG}${i}`);
  expect(parseMetadata(await wholeMetadata(names, metadataOf(names, 1))).topics).toHaveLength(5000);
  const topics = new Map(names.map((name) => [name, { name, partitions: [] }]));
  const host = { controller: { queryTopics: (read) => read(topics) }, access: { mayKnow: () => true } };
  const ask = overWire((header) => CONTROLLER_REQUESTS.get(FrameType.DescribeTopics).serve(host, header));
  const listed = await listTopics({ requestAny: (_what, _type, request) => ask(request) });
  expect(listed.map(({ name }) => name)).toEqual(names.sort());
});

test("a broker group's offsets may exceed a frame", async () => {
  const offsets = range(5000).map((partition) => ({ topic: LONG, partition, offset: 1 }));
  const ask = overWire((header) =>
    serveBrokerGroups(new Map([['kafka', { offsets: () => offsets }]]), { require() {} }, header),
  );
  expect(
    await offsetsOf({ requestAny: (_what, _type, request) => ask(request) }, { name: 'g', protocol: 'kafka' }),
  ).toEqual(offsets);
});

test("a native group's offsets may exceed a frame", async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  const node = await Node.start({
    nodeId: 1,
    clusterId: 'test',
    dataDirectory: temporaryDirectory(),
    listen,
    formatIfMissing: true,
    store: { journalFileBytes: 1 << 20 },
  });
  onTestFinished(() => node.close());
  const admin = new Admin({ brokers: [`127.0.0.1:${node.port}`] });
  onTestFinished(() => admin.close());
  const stored = vi
    .spyOn(PositionState.prototype, 'positionsOf')
    .mockReturnValue(range(5000).map((i) => [LONG, i, 1, 0]));
  onTestFinished(() => stored.mockRestore());
  expect((await admin.committedPositions('g')).map(({ partition }) => partition)).toEqual(range(5000));
});

test('a row that is removed between two pages makes no other row repeat or vanish', async () => {
  const names = [...'dcba'];
  const rows = await allPages(async (from) => {
    const page = pageOf(
      names,
      from,
      (name) => [name, 0],
      (name) => name.repeat(200_000),
    );
    names.pop();
    return page;
  });
  expect(rows.map((row) => row[0])).toEqual([...'abcd']);
});

test.each([[['a', 0]], ['a']])('paging fails if a node keeps returning %j as the next cursor', async (next) => {
  await expect(allPages(async () => [[], next])).rejects.toMatchObject({ code: 'PROTOCOL_ERROR' });
});
