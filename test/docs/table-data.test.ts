import { writeFileSync } from 'node:fs';
import { expect, test, vi } from 'vitest';
import { smallCluster } from '../backup/small-cluster.js';
import { varve, varveWithInput, workIn } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { blocksOf, commandsOf } from './pages.js';

const PAGE = 'docs/guides/table-data.md';

test("the commands of the guide to a table's data carry its sample dump into each new table", async () => {
  workIn(temporaryDirectory());
  vi.stubEnv('VARVE_BROKERS', (await smallCluster(1)).brokers[0]);
  const [sample] = blocksOf(PAGE, 'json');
  await varveWithInput(sample, 'table', 'load', './sessions');
  for (const words of blocksOf(PAGE, 'sh').flatMap(commandsOf)) {
    const [command, file] = words.join(' ').split(' > ');
    const result = await varve(...command.split(' '));
    expect(result, command).toMatchObject({ code: 0 });
    if (file !== undefined) writeFileSync(file, result.stdout);
  }
  const withoutTime = (dump) => dump.replace(/\d{13}/, '');
  const dumpOf = async (table) => withoutTime((await varve('table', 'dump', table)).stdout);
  expect(await dumpOf('./sessions-new')).toBe(withoutTime(sample));
  // A restore also writes its fence, and deletes it.
  expect(await dumpOf('logins-monday')).toBe(withoutTime(sample).replace('"revision":1', '"revision":3'));
});
