// What stays wrong after a warning in the log is a finding.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LastingFailures } from '../../../src/cluster/health/lasting-failures.js';
import { findingsOf } from '../../../src/cluster/reported-health.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { eventually, simulateCluster, sleep } from '../harness.js';

const codesOf = (node) => findingsOf(node.status()).map(({ code }) => code);

test('a refused ACL file is a finding until it is corrected', async () => {
  const accessFile = join(temporaryDirectory(), 'access.yaml');
  const write = (text: string) => {
    writeFileSync(accessFile, text);
    node.reload();
  };
  writeFileSync(accessFile, 'rules: []');
  const node = (await simulateCluster(1, { accessFile })).node(1);
  write('ruls: []');
  expect(findingsOf(node.status())).toContainEqual(
    expect.objectContaining({ code: 'files-refused', severity: 'warning', message: expect.stringContaining('"ruls"') }),
  );
  write('rules: []');
  expect(codesOf(node)).not.toContain('files-refused');
});

test('background work that fails for a minute is a finding until it has stopped failing', async () => {
  const node = (await simulateCluster(1)).node(1);
  const fail = async (times: number) => {
    for (let i = 0; i < times; i++) {
      node.options.onEvent({ level: 'warn', event: 'retention-failed', details: { message: 'no space' } });
      await sleep(10_000);
    }
  };
  await fail(5);
  expect(codesOf(node)).not.toContain('work-failing');
  await fail(3);
  expect(node.status().health!.warnings).toEqual([expect.stringContaining('retention-failed: no space')]);
  await sleep(30_000);
  await fail(1);
  expect(codesOf(node)).not.toContain('work-failing');
});

test('a partition that was not opened is a finding while it is missing', () => {
  const failures = new LastingFailures({ monotonic: () => 0 });
  failures.note({ level: 'error', event: 'topic-not-opened', details: { partition: 'a-0', message: 'invalid' } });
  failures.keepUnopened(() => true);
  expect(failures.findings).toMatchObject([
    { code: 'topic-not-opened', subject: { names: ['a-0'] }, detail: 'invalid' },
  ]);
  failures.keepUnopened(() => false);
  expect(failures.findings).toEqual([]);
});

test('a state machine whose snapshots are refused is a finding', async () => {
  const node = (await simulateCluster(1)).node(1);
  const running = node.runMachine('events', 0, { apply() {}, snapshot: () => () => {}, restore() {} });
  await running.whenLeading();
  await expect(running.snapshot()).rejects.toThrow();
  await eventually(() => expect(codesOf(node)).toContain('snapshot-refused'));
});
