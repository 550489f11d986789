// What run.mjs does with each package: write, change, reopen and read. A workload checks what it can by itself, and returns the rest for
// the comparison with classic-level. Each size is that of an ordinary small application, times SCALE.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { promisify } from 'node:util';
import { LevelDatastore } from 'datastore-level';
import { Key } from 'interface-datastore';
import { Quadstore } from 'quadstore';
import { DataFactory } from 'rdf-data-factory';
import { SearchIndex } from 'search-index';
import { LeveldbPersistence } from 'y-leveldb';
import { Doc } from 'yjs';

const SCALE = 10;

const times = (length, make) => Array.from({ length }, (_, i) => make(i));
const bytesOf = (seed, outputLength) => createHash('shake128', { outputLength }).update(`${seed}`).digest();
const digest = (value) => createHash('sha256').update(JSON.stringify(value)).digest('hex');

/** A document of 50 MB. Loading it merges all updates into one value, and clears their range. */
async function yLeveldb(Level) {
  const doc = new Doc();
  let persistence = new LeveldbPersistence('yjs', { Level });
  const writes = [];
  doc.on('update', (update) => writes.push(persistence.storeUpdate('board', update)));
  for (let i = 0; i < 500 * SCALE; i++) doc.getArray('shapes').push([bytesOf(i, 5000).toString('hex')]);
  doc.getArray('shapes').delete(10, 20);
  assert(!(await Promise.all(writes)).includes(null), 'every update is stored');
  const shapes = (each) => digest(each?.getArray('shapes').toJSON() ?? null);
  assert.equal(shapes(await persistence.getYDoc('board')), shapes(doc));
  await persistence.destroy();

  persistence = new LeveldbPersistence('yjs', { Level });
  assert.equal(shapes(await persistence.getYDoc('board')), shapes(doc));
  const names = await persistence.getAllDocNames();
  await persistence.destroy();
  return names;
}

/** 10,000 documents of 100 words, indexed in one call. */
async function searchIndex(Level) {
  const textOf = (bytes) =>
    times(100, (i) => `w${Math.floor(20_000 ** (bytes.readUInt16BE(2 * i) / 2 ** 16))}`).join(' ');
  const documents = times(1000 * SCALE, (i) => ({ _id: `d${i}`, shelf: `s${i % 7}`, body: textOf(bytesOf(i, 200)) }));
  let index = new SearchIndex({ name: 'search', Level });
  await index.PUT(documents);
  await index.DELETE(...times(20, (i) => `d${i}`));
  await index.INDEX.STORE.close();

  index = new SearchIndex({ name: 'search', Level });
  // A search finds nothing until the index has read its list of fields.
  await once(index.EVENTS, 'ready');
  assert.equal(await index.DOCUMENT_COUNT(), documents.length - 20);
  const found = await index.SEARCH(['w77'], { DOCUMENTS: true });
  assert.equal(found.RESULT_LENGTH, documents.slice(20).filter(({ body }) => /\bw77\b/.test(body)).length);
  const results = [found, await index.FACETS({ FIELD: 'shelf' }), await index.DICTIONARY('w12')];
  await index.INDEX.STORE.close();
  return results.map(digest);
}

/** 50,000 quads in one batch of six keys each. Then a stream deletes what another reads. */
async function quadstore(Level) {
  const dataFactory = new DataFactory();
  const name = (id) => dataFactory.namedNode(`https://example.org/${id}`);
  const quads = times(5000 * SCALE, (i) => dataFactory.quad(name(i), name(`p${i % 10}`), name(`o${i % 101}`)));
  let store = new Quadstore({ backend: new Level('quads'), dataFactory });
  await store.open();
  await store.multiPut(quads);
  await store.delStream(store.match(null, name('p3')), { batchSize: 100 });
  await store.close();

  store = new Quadstore({ backend: new Level('quads'), dataFactory });
  await store.open();
  const { items } = await store.get({});
  assert.equal(items.length, 0.9 * quads.length);
  const matches = await store.get({ object: name('o5') });
  await store.close();
  return [items, matches.items].map(digest);
}

/** 400 blocks of 256 KiB, as IPFS cuts files, in one batch. Then each is renamed within the range that a query is reading. */
async function datastoreLevel(Level) {
  const count = 40 * SCALE;
  const store = new LevelDatastore(new Level('blocks', { valueEncoding: 'view' }));
  await store.open();
  const batch = store.batch();
  for (let i = 0; i < count; i++) batch.put(new Key(`/blocks/${i}`), bytesOf(i, 2 ** 18));
  await batch.commit();
  for await (const { key, value } of store.query({ prefix: '/blocks' })) {
    assert.match(key.name(), /^\d+$/, 'a query does not see later writes');
    await Promise.all([store.put(new Key(`/blocks/v${key.name()}`), value), store.delete(key)]);
  }
  await store.close();

  await store.open();
  const keys = [];
  for await (const { key, value } of store.query({})) {
    assert(bytesOf(key.name().slice(1), 2 ** 18).equals(value), `the bytes of ${key}`);
    keys.push(key.toString());
  }
  assert.equal(keys.length, count);
  await store.close();
  return keys;
}

/** A DynamoDB server with 10,000 items. It closes none of its iterators, and 2,000 queries each leave one half read. */
async function dynalite(Level) {
  const count = 1000 * SCALE;
  let { call, close } = await startDynalite(Level);
  await call('CreateTable', {
    AttributeDefinitions: ['customer', 'id'].map((AttributeName) => ({ AttributeName, AttributeType: 'S' })),
    KeySchema: [
      { AttributeName: 'customer', KeyType: 'HASH' },
      { AttributeName: 'id', KeyType: 'RANGE' },
    ],
    BillingMode: 'PAY_PER_REQUEST',
  });
  while ((await call('DescribeTable')).Table.TableStatus !== 'ACTIVE');
  const itemOf = (i) => ({
    customer: { S: `c${i % 50}` },
    id: { S: `${i}` },
    note: { S: bytesOf(i, 500).toString('hex') },
  });
  for (let i = 0; i < count; i += 25)
    await call('BatchWriteItem', {
      RequestItems: { orders: times(25, (j) => ({ PutRequest: { Item: itemOf(i + j) } })) },
    });
  const results = [];
  for (let i = 0; i < count / 5; i++) {
    const query = { KeyConditionExpression: 'customer = :c', ExpressionAttributeValues: { ':c': itemOf(i).customer } };
    const [{ customer, id }] = (await call('Query', { ...query, Limit: 2, ScanIndexForward: i % 3 === 0 })).Items;
    await call('DeleteItem', { Key: { customer, id } });
    results.push(id);
  }
  await close();

  ({ call, close } = await startDynalite(Level));
  let page;
  do {
    page = await call('Scan', { ExclusiveStartKey: page?.LastEvaluatedKey });
    results.push(...page.Items);
  } while (page.LastEvaluatedKey !== undefined);
  assert.equal(results.length, count);
  await close();
  return digest(results);
}

/** Dynalite has no option for its database, so it is loaded anew with another export of `level`. */
async function startDynalite(Level) {
  const require = createRequire(import.meta.resolve('dynalite'));
  for (const path of Object.keys(require.cache)) if (path.includes('/dynalite/')) delete require.cache[path];
  require('level').Level = Level;
  const server = require('dynalite')({ path: 'dynamo', createTableMs: 0 });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  async function call(action, request) {
    const headers = {
      'content-type': 'application/x-amz-json-1.0',
      'x-amz-target': `DynamoDB_20120810.${action}`,
      'x-amz-date': '20260101T000000Z',
      authorization: 'AWS4-HMAC-SHA256 Credential=test, Signature=test, SignedHeaders=host',
    };
    const body = JSON.stringify({ TableName: 'orders', ...request });
    const response = await fetch(`http://127.0.0.1:${server.address().port}`, { method: 'POST', headers, body });
    const reply = await response.json();
    assert(response.ok, reply.message);
    return reply;
  }
  return { call, close: promisify(server.close.bind(server)) };
}

export const WORKLOADS = {
  'y-leveldb': yLeveldb,
  'search-index': searchIndex,
  quadstore,
  'datastore-level': datastoreLevel,
  dynalite,
};
