// `varve table salvage`: whatever the damage, a key that the report does not name is right. SALVAGE_SEEDS sets the number of random tables.
import { cpSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { diskError } from '../../../src/disk/disk-errors.js';
import { ReadOnlyFiles } from '../../../src/inspect/read-only-files.js';
import { batchesOf } from '../../../src/journal/configuration-history.js';
import { encodeRecord, MachineRecord } from '../../../src/machine/machine-record.js';
import { pack } from '../../../src/machine/values.js';
import { withNewCrc } from '../../../src/record/batch-header.js';
import { forEachRecord } from '../../../src/record/decode.js';
import { batchSizeAt } from '../../../src/record/record-batch.js';
import { ALL_KEYS } from '../../../src/table/transfer/entries.js';
import { findLog } from '../../../src/table/transfer/folder-log.js';
import { LossyReplay } from '../../../src/table/transfer/lossy-replay.js';
import { replay } from '../../../src/table/transfer/stored-table.js';
import { smallCluster } from '../../backup/small-cluster.js';
import { varve, varveWithInput } from '../../cli/varve.js';
import { numbersOf, StreamsProgram, to, withoutIds } from '../streams/streams.js';
import { clientTable, del, keysOf, MIB, put } from '../tables.js';
import { contentOf, filesOf, fingerprint, folderWith, hashOf, inFolder, newPath } from './folders.js';
import { seedsOf } from '../../size.js';

const SEEDS = seedsOf(process.env['SALVAGE_SEEDS'] ?? 1);
const ONE_SEGMENT = { segmentBytes: 32 * MIB };
const segmentsOf = (folder) => filesOf(folder, /\.log$/).filter((path) => statSync(path).size > 0);
const hashed = (values) => Object.fromEntries(Object.entries(values).map(([key, value]) => [key, hashOf(value)]));

async function salvage(folder: string, ...flags) {
  return salvageWith(contentOf, folder, ...flags);
}

/** @param read gets the new table, and gives `content` */
async function salvageWith(read, folder: string, ...flags) {
  const [target, report] = [newPath(), newPath('report')];
  const { code, stdout, stderr } = await varve(
    'table',
    'salvage',
    folder,
    target,
    '--json',
    '--report',
    report,
    ...flags,
  );
  expect(stderr).toBe('');
  const lines = readFileSync(report, 'utf8').split('\n').slice(0, -1);
  const doubts = Object.fromEntries(lines.map((line) => Object.values(JSON.parse(line))));
  const content = await inFolder(target, read);
  rmSync(target, { recursive: true });
  return { code, ...JSON.parse(stdout), doubts, content };
}

function edit(path: string, change) {
  const bytes = readFileSync(path);
  change(bytes);
  writeFileSync(path, bytes);
}

/** Flips a bit wherever the segments have this text. */
function flip(folder: string, text) {
  for (const path of segmentsOf(folder)) {
    edit(path, (bytes) => {
      for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at)) bytes[at] ^= 1;
    });
  }
}

/** A snapshot begins with the part `['head', …]`. */
const flipSnapshots = (folder) => flip(folder, Buffer.from('\x92\xa4head', 'latin1'));

/** Removes the snapshots and nothing else. A flipped bit would also destroy the copies that happen to share their batch. */
function eraseSnapshots(folder: string) {
  for (const path of segmentsOf(folder)) {
    edit(path, (bytes) => {
      for (const at of batchesOf(bytes, 0, bytes.length)) {
        forEachRecord(bytes, at, bytes.length, (_offset, _time, _bytes, _key, _keyLength, value) => {
          if (bytes[value] === MachineRecord.Snapshot) bytes[value] = MachineRecord.Time;
        });
        withNewCrc(bytes.subarray(at, at + batchSizeAt(bytes, at)));
      }
    });
  }
}

async function fill(table) {
  for (const key of keysOf(100)) await table.put(key, `<${key}>`.padEnd(20_000));
}

test('a flipped bit before a snapshot costs one key, which the report names', async () => {
  const folder = await folderWith(fill);
  const { k000007, ...content } = await inFolder(folder, contentOf);
  flip(folder, '<k000007>');
  const before = fingerprint(folder);
  expect(await varve('table', 'dump', folder)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/"k000007".*varve table salvage/),
  });
  const found = await salvage(folder);
  expect([found.code, found.hasLostKeys, found.doubts, found.content]).toEqual([
    3,
    false,
    { k000007: 'missing' },
    content,
  ]);
  expect((await varve('table', 'salvage', folder, newPath())).stdout).toMatch(
    /^salvaged 99 keys .*\nunreadable: offsets .* written after .* and before .*\n.*CRC32C.*\nmissing: 1 key .*"k000007"\n$/,
  );
  for (const target of [folder, join(folder, 'new'), await folderWith(() => {})])
    expect(await varve('table', 'salvage', folder, target)).toMatchObject({ code: 2 });
  expect(fingerprint(folder)).toEqual(before);
});

test('without a snapshot, the writes after a lost one are applied, and the keys before it may be outdated', async () => {
  const large = 'abcdefg'.repeat(MIB);
  const folder = await folderWith(async (table) => {
    await table.batch(['changed', 'deleted', 'same', 'rewritten', 'removed', 'x1'].map((key) => put(key, 'old')));
    await table.batch([put('changed', '<lost>'), del('deleted'), put('created'), put('lock', 'free')]);
    await table.batch([put('rewritten', 'new'), del('removed'), put('large', large), put('x2')]);
    await table.clear({ gte: 'x' });
    for (const owner of ['winner', 'loser']) await table.batchIf([{ key: 'lock', revision: 2 }], [put('lock', owner)]);
  }, ONE_SEGMENT);
  flip(folder, '<lost>');
  flipSnapshots(folder);
  const { content, doubts, hasLostKeys } = await salvage(folder);
  expect(content).toEqual(
    hashed({ changed: 'old', deleted: 'old', same: 'old', rewritten: 'new', large, lock: 'winner' }),
  );
  expect(doubts).toEqual({ changed: 'outdated', deleted: 'outdated', same: 'outdated', lock: 'uncertain' });
  expect(hasLostKeys).toBe(true);
});

test('a staged batch that has lost a part is left out whole', async () => {
  const folder = await folderWith(async (table) => {
    await table.batch(keysOf(60).map((key) => put(key, `<${key}>`.padEnd(100_000))));
    await table.put('later', '1');
  }, ONE_SEGMENT);
  flip(folder, '<k000030>');
  flipSnapshots(folder);
  expect(await salvage(folder)).toMatchObject({ keys: 1, hasLostKeys: true, content: hashed({ later: '1' }) });
});

test('without a snapshot, copies bring back the values of a trimmed log, but no piece passes for a whole value', async () => {
  const directory = await folderWith((table) => table.batch([put('large', 'abcde'.repeat(MIB)), put('small')]));
  const { end } = (await findLog(directory)).log.segments.at(-1);
  for (let round = 0; (await findLog(directory)).log.start < end; round++) {
    expect(round, 'rounds until the first batch is trimmed').toBeLessThan(10);
    await inFolder(directory, async (table) => {
      for (let i = 0; i < 20; i++) await table.put('hot', 'x'.repeat(MIB / 2));
    });
  }
  eraseSnapshots(directory);
  const { content, doubts } = await salvage(directory);
  expect(content).toEqual(hashed({ small: 'small', hot: 'x'.repeat(MIB / 2) }));
  expect(doubts).toEqual({ large: 'missing', small: 'outdated' });
});

test('a bad sector costs only the key on it', async () => {
  const folder = await folderWith(fill);
  const [segment] = segmentsOf(folder);
  const bad = readFileSync(segment).indexOf('<k000007>') + 10_000;
  const { readFile } = ReadOnlyFiles.prototype;
  const spy = vi.spyOn(ReadOnlyFiles.prototype, 'readFile').mockImplementation(async function (path, at = 0, length) {
    if (!segment.endsWith(path) || at > bad || at + length <= bad) return readFile.call(this, path, at, length);
    throw diskError(Object.assign(new Error('i/o error'), { code: 'EIO', syscall: 'read' }), path);
  });
  onTestFinished(() => spy.mockRestore());
  expect(await salvage(folder)).toMatchObject({ keys: 99, doubts: { k000007: 'missing' } });
});

test('after a power cut, what only the journal holds is read too', async () => {
  const crashed = newPath();
  const directory = newPath();
  await inFolder(directory, async (table) => {
    await table.put('a', '1');
    cpSync(directory, crashed, { recursive: true });
  });
  truncateSync(segmentsOf(crashed)[0]);
  expect((await varve('table', 'get', crashed, 'a')).stdout).toBe('1');
  expect(await salvage(crashed)).toMatchObject({ code: 0, keys: 1 });
});

test.each([
  ['meta.json', /meta\.json$/, 0],
  ['its checkpoints', /checkpoint/, 100],
  ['its checkpoints and journal', /checkpoint|clean$|\.wal$/, 100],
  ['any file but its segments', /(?<!\.log)$/, 100],
])('a folder without %s keeps all keys', async (_, pattern, outdated) => {
  const folder = await folderWith(fill);
  const content = await inFolder(folder, contentOf);
  for (const path of filesOf(folder, pattern)) rmSync(path);
  expect(await salvage(folder)).toMatchObject({ content, outdated, refusal: expect.any(String) });
});

test("a table is salvaged from a stopped node's directory, and a topic is not taken for one", async () => {
  const dataDirectory = newPath();
  const cluster = await smallCluster(1, { dataDirectory });
  const table = clientTable(cluster);
  await fill(table);
  await table.close();
  await varveWithInput('hello', 'produce', 'events', '--broker', cluster.brokers[0]);
  await cluster.stopNode(1);
  flip(dataDirectory, '<k000007>');
  expect(await salvage(dataDirectory, '--name', 'kv')).toMatchObject({ keys: 99, doubts: { k000007: 'missing' } });
  expect((await varve('table', 'salvage', dataDirectory, newPath(), '--name', 'events')).stderr).toContain(
    'not that of a table',
  );
});

/** Writes enough for the table to copy values and trim its log. @param written receives each key with the hash of each value */
async function churn(table, random: Prng, written: Set<string>) {
  const key = () => `k${random.below(random.pick([10, 10, 400]))}`;
  function operation(bytes = random.pick([0, 100, 40_000])) {
    const each = put(key(), `${written.size}`.padEnd(bytes, `${random.next()}`));
    written.add(`${each.key} ${hashOf(each.value)}`);
    return random.chance(0.15) ? del(each.key) : each;
  }
  async function writer(steps: number) {
    for (let i = 0; i < steps; i++) {
      const chosen = key();
      if (random.chance(0.002)) await table.batch([operation(), operation(5 * MIB)]);
      else if (random.chance(0.03))
        await table.clear({ gte: chosen, lt: `${chosen}1`, limit: random.pick([-1, -1, 2]) });
      else if (random.chance(0.8)) await table.batch([operation(), operation()]);
      else
        await table.batchIf([{ key: chosen, revision: (await table.getEntry(chosen))?.revision ?? 0 }], [operation()]);
    }
  }
  await Promise.all([1, 2, 3].map(() => writer(50 + random.below(200))));
}

const DAMAGES = {
  bit: (path, at) => edit(path, (bytes) => (bytes[at] ^= 4)),
  header: (path, at) => edit(path, (bytes) => (bytes[at % 27] ^= 1)),
  zeros: (path, at) => edit(path, (bytes) => bytes.subarray(at, at + 200_000).fill(0)),
  'misdirected write': (path, at) => edit(path, (bytes) => bytes.copy(bytes, at, 0, 200_000)),
  shortened: truncateSync,
  deleted: (path) => rmSync(path),
};

test.each(SEEDS)('random table %i: after each kind of damage, every difference is reported', async (seed) => {
  const random = new Prng(seed);
  const written = new Set<string>();
  const original = await folderWith((table) => churn(table, random, written));
  const truth = await inFolder(original, contentOf);
  expect(await salvage(original)).toMatchObject({
    code: 0,
    keys: Object.keys(truth).length,
    content: truth,
    damage: [],
  });
  for (const [kind, damage] of Object.entries(DAMAGES)) {
    const folder = newPath();
    cpSync(original, folder, { recursive: true });
    if (random.chance(0.4)) flipSnapshots(folder);
    // Without the mark of a clean close, the store's recovery sees the damage first.
    if (random.chance(0.3)) rmSync(join(folder, 'clean'));
    for (const path of new Set([random.pick(segmentsOf(folder)), random.pick(segmentsOf(folder).slice(-2))]))
      damage(path, random.below(statSync(path).size));
    const { content, doubts, hasLostKeys } = await salvage(folder);
    const unreported = Object.keys({ ...truth, ...content }).filter(
      (key) => content[key] !== truth[key] && !doubts[key],
    );
    expect(
      unreported.filter((key) => key in content || !hasLostKeys),
      kind,
    ).toEqual([]);
    expect(
      Object.entries(content).filter((entry) => !written.has(entry.join(' '))),
      kind,
    ).toEqual([]);
    rmSync(folder, { recursive: true });
  }
});

test('a stream whose last records cannot be read does not give their numbers again', async () => {
  const folder = await folderWith(async (table) => {
    for (const value of ['<1>', '<lost 2>', '<3>', '<lost 4>']) await table.streams('events').append([to('a', value)]);
  });
  flip(folder, '<lost');
  const goOn = async (table) => {
    await table.streams('events').append([to('a', '<5>')]);
    return numbersOf(await table.streams('events').read('a'));
  };
  expect(await salvageWith(goOn, folder)).toMatchObject({ content: [1, 3, 5], hasLostKeys: false });
});

test('appends after a lost write get no number, even if they expect one, and their stream is reported', async () => {
  const folder = await folderWith(async (table) => {
    const streams = table.streams('events');
    await streams.append([to('a', 'first')]);
    for (const value of ['<lost>', 'loser']) await streams.append([{ ...to('a', value), expectedLast: 1 }]);
    await streams.append([to('a', 'third')], { operations: [put('total')] });
  }, ONE_SEGMENT);
  flip(folder, '<lost>');
  flipSnapshots(folder);
  const { content, doubts } = await salvageWith((table) => table.streams('events').read('a'), folder);
  expect(content).toMatchObject([{ number: 1, value: 'first' }]);
  expect(doubts).toMatchObject({ '\0~events\0a\0': 'missing', total: 'uncertain' });
});

test('a stream that gives lost numbers again has another id, so its readers and writers notice', async () => {
  let position: { after: number; streamId: number };
  const folder = await folderWith(async (table) => {
    await table.streams('events').append([to('a', 'first')]);
    const [{ last, streamId }] = await table.streams('events').append([to('a', '<lost>')]);
    position = { after: last, streamId };
  }, ONE_SEGMENT);
  flip(folder, '<lost>');
  flipSnapshots(folder);
  await salvageWith(async (table) => {
    const streams = table.streams('events');
    expect(await streams.append([{ ...to('a', 'stale'), expectedStreamId: position.streamId }])).toBe(false);
    expect(await streams.append([to('a', 'second', 'third')])).toMatchObject([{ last: 3 }]);
    await expect(streams.follow('a', position).next()).rejects.toMatchObject({ code: 'STREAM_DELETED' });
    expect((await streams.read('a')).map(({ value }) => value)).toEqual(['first', 'second', 'third']);
  }, folder);
});

test('the copies of a stream do not mix with its predecessor, whose deletion was lost', async () => {
  const directory = await folderWith(async (table) => {
    await table.streams('events').append([to('a', 'old 1', 'old 2')]);
    await Promise.all([table.put('marker', '<lost>'), table.streams('events').delete('a')]);
    await table.streams('events').append([to('a', 'new 1')]);
  }, ONE_SEGMENT);
  const [[key, value], { revision }] = await inFolder(directory, async (table) => {
    const [entry] = await table.iterator({ limit: 1 }).all();
    return [entry, await table.getEntry(entry[0])];
  });
  flip(directory, '<lost>');
  flipSnapshots(directory);
  const { state, gap } = await replay((await findLog(directory)).log);
  expect([...state.index.range(ALL_KEYS)]).toHaveLength(2);
  const body = pack([[Buffer.from(key), revision, Buffer.from(value)]]);
  const copy = { offset: gap.end + 100, time: 0, value: encodeRecord(MachineRecord.Command, ['copy']), body };
  new LossyReplay(state, gap.offset).apply(copy);
  expect(Array.from(state.index.range(ALL_KEYS), ([each]) => each.toString())).toEqual([key]);
});

test.each(SEEDS)('random streams %i: after each kind of damage, every record has its own number', async (seed) => {
  const random = new Prng(seed);
  const names = keysOf(40, 's');
  let program: StreamsProgram;
  const original = await folderWith(async (table) => {
    program = new StreamsProgram(table, random, names);
    for (let i = 0; i < 1000; i++) {
      program.call();
      if (random.chance(0.1)) expect(await program.differences()).toEqual([]);
    }
    expect(await program.differences()).toEqual([]);
  });
  const readAll = (table) => Promise.all(names.map((name) => table.streams('events').read(name)));
  const truth = await inFolder(original, readAll);
  expect(await salvageWith(readAll, original)).toMatchObject({ code: 0, content: truth });
  let kept = 0;
  for (const [kind, damage] of Object.entries(DAMAGES)) {
    const folder = newPath();
    cpSync(original, folder, { recursive: true });
    if (random.chance(0.6)) flipSnapshots(folder);
    const path = random.pick(segmentsOf(folder));
    damage(path, random.below(statSync(path).size));
    const { code, content, hasLostKeys } = await salvageWith(readAll, folder);
    if (code === 0) expect(content, kind).toEqual(truth);
    for (const [i, records] of content.entries()) {
      if (records.length === 0) continue;
      const [first] = records;
      const earlier = program.everCreated.filter(([name]) => name === names[i]).map(([, stream]) => stream);
      // No two records of a program have the same value.
      const stream = earlier.find(({ values }) => values.includes(first.value));
      const isWrong = ({ number, value, streamId }) =>
        value !== stream.values[number - 1] || streamId !== first.streamId;
      expect(numbersOf(records.filter(isWrong)), `${kind}: ${names[i]}`).toEqual([]);
      const withThatId = earlier.find(({ streamId }) => streamId === first.streamId);
      expect(withThatId, `${kind}: the id of ${names[i]}`).toBe(hasLostKeys ? undefined : stream);
      kept += records.length;
    }
    rmSync(folder, { recursive: true });
  }
  expect(kept).toBeGreaterThan(0);
});

const orderOf = (table) => table.streams('events', { ordered: true });

test('an order that gives lost positions again has another id, and one whose last link is unreadable gives none again', async () => {
  let checkpoint: { after: number; orderId: number };
  const fillOrder = async (table) => {
    for (const value of ['first', '<lost>']) await orderOf(table).append([to('a', value)]);
    const [, { position, orderId }] = await orderOf(table).readAll();
    checkpoint = { after: position, orderId };
  };
  const goOn = async (table) => {
    await orderOf(table).append([to('b', 'x', 'y')]);
    const positions = (records) => records.map(({ position, value }) => `${position} ${value}`);
    const resumed = await orderOf(table)
      .readAll(checkpoint)
      .then(positions, ({ code }) => code);
    return [positions(await orderOf(table).readAll()), resumed];
  };
  const folder = await folderWith(fillOrder, ONE_SEGMENT);
  flip(folder, '<lost>');
  expect((await salvageWith(goOn, folder)).content).toEqual([
    ['1 first', '3 x', '4 y'],
    ['3 x', '4 y'],
  ]);
  flipSnapshots(folder);
  expect((await salvageWith(goOn, folder)).content).toEqual([['1 first', '2 x', '3 y'], 'STREAM_DELETED']);
});

test.each(SEEDS)(
  'random order %i survives a purge and a dump, and after damage every record has its own position',
  async (seed) => {
    const random = new Prng(seed);
    let program: StreamsProgram;
    const original = await folderWith(async (table) => {
      program = new StreamsProgram(table, random, keysOf(40, 's'), true);
      for (let i = 0; i < 1000; i++) {
        program.call();
        if (i === 600) await table.purge();
        if (random.chance(0.1)) expect(await program.differences()).toEqual([]);
      }
      expect(await program.differences()).toEqual([]);
    });
    const readAll = (table) => orderOf(table).readAll();
    const truth = await inFolder(original, readAll);
    expect(withoutIds(truth)).toEqual(program.keptOrder);

    const loaded = newPath();
    await varveWithInput((await varve('table', 'dump', original)).stdout, 'table', 'load', loaded);
    await inFolder(loaded, async (table) => {
      // A handle that does not ask for the order must continue it too.
      await table.streams('events').append([to('new', 'after the load')]);
      expect(await readAll(table)).toEqual([...truth, expect.objectContaining({ position: program.order.length + 1 })]);
    });

    for (const [kind, damage] of Object.entries(DAMAGES)) {
      const folder = newPath();
      cpSync(original, folder, { recursive: true });
      if (random.chance(0.6)) flipSnapshots(folder);
      const path = random.pick(segmentsOf(folder));
      damage(path, random.below(statSync(path).size));
      const { code, content, hasLostKeys } = await salvageWith(readAll, folder);
      if (code === 0) expect(content, kind).toEqual(truth);
      const isWrong = ({ position, value, orderId }) => {
        const { stream, number } = program.order[position - 1];
        return value !== stream.values[number - 1] || (orderId === truth[0].orderId) === hasLostKeys;
      };
      expect(content.filter(isWrong), kind).toEqual([]);
      rmSync(folder, { recursive: true });
    }
  },
);
