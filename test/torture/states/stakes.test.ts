// The moments of a failover at which a loss could break a promise, on traces that are written by hand.
import { expect, test } from 'vitest';
import { Ledger, NO_DEBT, NO_GRACE } from '../../../torture/states/ledger.js';
import { overtakenWritesOf } from '../../../torture/states/overtaken.js';
import { SiteCoverage } from '../../../torture/states/sites.js';
import { stakesOf } from '../../../torture/states/stakes.js';
import { FileContent } from '../../../torture/trace/file-content.js';
import { TracedDisk } from '../../../torture/trace/traced-disk.js';

const MAJORITIES = [
  [1, 2],
  [1, 3],
  [2, 3],
];
const file = () => ({ kind: 'file' as const, mode: 0o600, mtimeMs: 0, content: FileContent.EMPTY });

function cluster() {
  const disks = [1, 2, 3].map(
    (id) => new TracedDisk(id, new Map(['log', 'snapshot', 'index'].map((name) => [name, file()]))),
  );
  const ledger = new Ledger(NO_GRACE, NO_DEBT);
  function write(id: number, path: string, atMs: number, text: string, durableMs = Infinity): void {
    const disk = disks[id - 1]!;
    const inode = disk.find(path)!;
    const data = { do: 'write' as const, position: disk.sizeOf(inode), length: text.length, bytes: Buffer.from(text) };
    disk.changeData({ text: `write to ${path}`, path, atMs }, inode, data);
    disk.changes.at(-1)!.durableMs = durableMs;
  }
  /** The nodes store and sync a record, which is then acknowledged. */
  function commit(ids: number[], atMs: number): void {
    const identity = `p1-${atMs}`;
    ledger.add(identity, atMs - 3).acknowledgedMs = atMs;
    for (const id of ids) write(id, 'log', atMs - 2, `${identity} `, atMs - 1);
  }
  const stakes = () => stakesOf({ disks, ledger, readyMs: 0 }, MAJORITIES, false);
  const stakeOf = async (path: string) => (await stakes()).find(({ site }) => site.text.startsWith(`write-${path} `))!;
  return { disks, write, commit, stakes, stakeOf };
}

test('an unsynced file is lost at the first and last promise that depends on its node, before a newer file replaces it', async () => {
  const { disks, write, commit, stakeOf } = cluster();
  commit([1, 2], 10);
  write(2, 'snapshot', 15, 'state');
  commit([1, 2, 3], 20);
  for (const atMs of [30, 40, 50]) commit([1, 2], atMs);
  disks[1]!.changeNames({ text: 'rename', path: 'snapshot', atMs: 55 }, ['snapshot', file()]);
  commit([1, 2], 60);

  const { stake, cuts } = await stakeOf('snapshot');
  expect(stake).toBe('exposed');
  expect(cuts.map(({ state, majority }) => [state.cutMs, majority])).toEqual([
    [30, [2, 3]],
    [50, [2, 3]],
  ]);
  expect(cuts[0]!.state.losses.map(({ from }) => from.atMs)).toEqual([15]);
});

test('a write that is never synced comes before one that is synced late', async () => {
  const { write, commit, stakes } = cluster();
  write(1, 'index', 1, 'entry', 25);
  commit([1, 2], 10);
  commit([1, 2], 20);
  write(2, 'snapshot', 26, 'state');
  commit([1, 2], 30);
  const exposed = (await stakes()).filter(({ stake }) => stake === 'exposed');
  expect(exposed.map(({ site }) => site.text.split(' ')[0])).toEqual(['write-snapshot', 'write-index']);
});

test('a site on which no promise has depended is not covered, even if a state has lost it', async () => {
  const { write, commit, stakeOf } = cluster();
  write(1, 'index', 1, 'entry', 2);
  commit([1, 2], 10);
  write(3, 'snapshot', 15, 'state');
  commit([1, 2, 3], 20);
  const [synced, unreached] = [await stakeOf('index'), await stakeOf('snapshot')];
  expect([synced.stake, unreached.stake]).toEqual(['synced', 'unreached']);

  const sites = new SiteCoverage();
  for (const { site, stake } of [synced, unreached]) sites.setStake(site, stake);
  sites.strike('lost', unreached.site);
  expect(sites.counts.lost).toEqual({ covered: 1, total: 2 });
  expect(sites.unreached).toEqual([unreached.site.text]);
});

test("a returning node's first write is lost if a later write to another file was durable before it", () => {
  const { disks, write } = cluster();
  for (const disk of disks) disk.phases.push({ name: 'truncation', fromMs: 10 }, { name: undefined, fromMs: 50 });
  for (const id of [1, 2]) for (const atMs of [11, 12]) write(id, 'log', atMs, 'entry', 20);
  write(1, 'index', 13, 'commit', 14);
  write(2, 'index', 21, 'commit', 22);
  // Node 3 is back at its ordinary work by then.
  write(3, 'log', 51, 'entry', 60);
  write(3, 'index', 53, 'commit', 54);
  expect(overtakenWritesOf(disks).map(({ disk, atMs }) => [disk.node, atMs])).toEqual([[1, 11]]);
});
