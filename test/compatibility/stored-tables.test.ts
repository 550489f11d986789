// Tables written by a release open with every key, revision and expiry, and can be written to. generate.mjs made the fixtures.
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import * as varve from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { lead } from './cluster-data.mjs';
import { unpackFixture } from './release.mjs';
import { churn, openTables, readTable, readTables, TABLE, writeKeys } from './table-data.mjs';

test.each(
  ['ff6b3ee6', 'bd36b829', 'fcf866be', 'af88ea51', '0377c0e6'].flatMap((release) =>
    sized(['killed'], ['killed', 'clean']).map((how) => [release, how]),
  ),
)('tables of %s (%s) open whole, and take writes', async (release, how) => {
  const folder = temporaryDirectory();
  const expected = unpackFixture(release, `tables-${how}`, folder);
  const open = async () => openTables({ ...varve, Table }, folder, await freePorts(3));
  let opened = await open();
  onTestFinished(() => opened.close());
  // After a kill, a node may open the table only once it has caught up with the controller.
  const { log } = await vi.waitFor(() => opened.nodes[0].replica(TABLE, 0), { timeout: 60_000 });
  expect(log.start, 'the fixture needs its snapshot').toBeGreaterThan(0);
  expect(await readTables(opened)).toEqual(expected);
  for (const node of [1, 2, 3]) {
    await lead(opened.admin, TABLE, 0, node);
    expect(await readTable(opened.tables.replicated), `node ${node}`).toEqual(expected.replicated);
  }

  for (const [kind, table] of Object.entries(opened.tables)) {
    const { revision, entries } = expected[kind];
    const held = { key: '0/lock', revision: entries.find(({ key }) => key === '0/lock').revision };
    expect(await table.batchIf([held], [{ type: 'put', key: 'new', value: 'x' }])).toBe(revision + 1);
    expect((await table.watch({ after: revision }).next()).value).toMatchObject({ revision: revision + 1 });
    await churn(table);
    await writeKeys(table, 2);
    const untouched = entries.filter(({ key }) => key !== 'large');
    expect((await readTable(table)).entries).toEqual(expect.arrayContaining(untouched));
  }
  const written = await readTables(opened);
  expect(opened.errors).toEqual([]);
  await opened.close();
  opened = await open();
  expect(await readTables(opened)).toEqual(written);
});
