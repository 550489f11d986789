// Which losses and deliveries a target's promises permit.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Losses, type LossFault } from '../../../harness/target/losses.js';
import type { TargetPromises } from '../../../harness/target/target.js';
import { QueueVerdict } from '../../../torture/target/queue-verdict.js';
import { filedText, targetText } from '../../../torture/target/report.js';

const fault = (kind: LossFault['kind'], begin: number, nodes = 3): LossFault => ({
  kind,
  name: kind,
  nodes,
  begin,
  end: begin + 1,
});

test.each<[TargetPromises, LossFault, boolean]>([
  [{}, fault('power-cut', 100), false],
  [{ flush: 'none' }, fault('power-cut', 9000), true],
  [{ flush: 'none' }, fault('power-cut', 100, 1), false],
  [{ flush: 'none' }, fault('kill', 100), false],
  [{ flush: 'async', flushMs: 50 }, fault('power-cut', 150), true],
  [{ flush: 'async', flushMs: 50 }, fault('power-cut', 151), false],
  [{ killMs: 50 }, fault('kill', 150), true],
  [{ killMs: 50 }, fault('kill', 151), false],
  [{ killMs: 50 }, fault('power-cut', 150), true],
  [{ killMs: 50 }, fault('other', 100), false],
  [{ acks: 1 }, fault('other', 100, 1), true],
  [{ acks: 1 }, fault('kill', 10), false],
])('under %j, whether %j excuses the loss of a record from 100 ms is %s', (promises, struck, isExcused) => {
  const losses = new Losses(promises, 3);
  losses.acknowledged('p-1', 90, 100);
  losses.struck(struck);
  losses.audited(10_000, () => false);
  expect(losses.lost).toMatchObject([{ value: 'p-1', isExcused }]);
});

test('a power cut excuses neither what an earlier kill lost nor what a later one lost', () => {
  const losses = new Losses({ flush: 'none' }, 3);
  for (const value of ['0', '1', '2']) losses.acknowledged(value, 0, 1);
  for (const [i, kind] of (['kill', 'power-cut', 'kill'] as const).entries()) {
    losses.struck(fault(kind, 100 * i + 10));
    losses.audited(100 * i + 50, (value) => Number(value) > i);
  }
  expect(losses.lost.map(({ isExcused }) => isExcused)).toEqual([false, true, false]);
});

test('a summary does not say "0 lost" beside a loss', () => {
  const report = { setting: 'a', seed: 1, tookMs: 1, acknowledged: 9, lost: 0, happened: {}, skipped: [] };
  const message = 'p1-1 was acknowledged and is lost';
  expect(targetText(report)).toContain(', 0 lost');
  expect(targetText({ ...report, warnings: [message] })).not.toContain('0 lost');
  expect(targetText({ ...report, findings: [{ name: 'full', message, isAccepted: true }] })).not.toContain('0 lost');
});

test('a pass lists its omissions in a file, or prints them if it cannot write one', () => {
  const out = mkdtempSync(join(tmpdir(), 'varve-report-'));
  onTestFinished(() => rmSync(out, { recursive: true }));
  const notTried = ['a torn write', 'an error'];
  const report = { setting: 'a', seed: 1, tookMs: 1, acknowledged: 9, happened: {}, skipped: [], notTried };
  const file = join(out, 'target-a-1.txt');
  expect(filedText(report, out).match(/^not tried.*/gm)).toEqual([`not tried: 2 omissions, listed in ${file}`]);
  expect(readFileSync(file, 'utf8')).toContain('not tried: a torn write\nnot tried: an error');
  expect(filedText(report, file)).toMatch(/not tried: an error\nwarning: cannot write/);
});

test('a message that is consumed before its confirmation arrives is not lost', () => {
  const losses = new Losses({}, 1);
  losses.consumed('p-1');
  losses.acknowledged('p-1', 0, 1);
  losses.audited(2, () => false);
  expect(losses.lost).toEqual([]);
});

test.each<[TargetPromises, string, string[]]>([
  [{}, 'a:p-1 a:p-2 b:p-2 b:p-1', []],
  [{}, 'a:p-2 a:p-1', ['reordered']],
  [{ ordered: false }, 'a:p-2 a:p-1', []],
  [{}, 'a:p-1 a:p-1', ['unflagged-repeat']],
  [{ once: false }, 'a:p-1 a:p-1', []],
  [{ once: false }, 'a:p-3', ['phantom']],
])('under %j, the deliveries %s without flags give %j', (promises, deliveries, expected) => {
  const verdict = new QueueVerdict(promises, 1, 0);
  for (const identity of ['p-1', 'p-2']) verdict.sending(identity);
  for (const [consumer, identity] of deliveries.split(' ').map((one) => one.split(':'))) {
    verdict.delivered({ consumer: consumer!, identity: identity!, tag: 0, connectedAt: 0 }, new Losses(promises, 1));
  }
  expect(verdict.anomalies.map(({ anomaly }) => anomaly)).toEqual(expected);
});
