/** A program reads one record of a local log by its offset, or one row of SQLite by its id. Both read from the page cache. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { openStore } from '../../../src/store/store.js';
import { library, PEERS } from './peers.js';
import { type Row, randomBelow, type Sides, type Stage } from './rounds.js';

const RECORDS = 200_000;
const GROUP = 1000;

async function start({ folder, atEnd }: Stage, isBatched: boolean): Promise<Sides> {
  const value = randomBytes(100);
  const store = await openStore(join(folder, 'store'), { create: true });
  atEnd(() => store.close());
  const log = await store.openLog('events', 0);
  const records = Array.from({ length: GROUP }, () => ({ value }));
  while (log.end < RECORDS)
    await (isBatched ? log.append(records) : Promise.all(records.map((record) => log.append([record]))));

  const database = new (library('better-sqlite3'))(join(folder, 'sqlite'));
  atEnd(() => database.close());
  database.pragma('journal_mode = WAL');
  database.exec('CREATE TABLE log (id INTEGER PRIMARY KEY, time INTEGER, value BLOB)');
  const insert = database.prepare('INSERT INTO log VALUES (?, ?, ?)');
  database.transaction(() => {
    for (let id = 0; id < RECORDS; id++) insert.run(id, Date.now(), value);
  })();
  const select = database.prepare('SELECT * FROM log WHERE id = ?');

  return {
    varve: {
      async run() {
        const offset = randomBelow(RECORDS);
        assert((await log.read(offset, { maxRecords: 1 })).records[0]!.offset === offset);
      },
    },
    peer: { isSync: true, run: () => assert(select.get(randomBelow(RECORDS))) },
  };
}

export const LOG_ROWS: readonly Row[] = [
  {
    name: 'read',
    operation: 'Read one record of a log, appended singly',
    peer: PEERS.sqlite,
    target: 1.5,
    start: (stage) => start(stage, false),
  },
  {
    name: 'read-batched',
    operation: 'The same, from batches of 1,000',
    peer: PEERS.sqlite,
    target: 10,
    start: (stage) => start(stage, true),
  },
];
