// Runs the guides' code and commands. Those that need hosts or other brokers are in test/deploy and test/migration.
import { symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { startAmqp } from '../../src/exports/amqp.js';
import { varve, varveWithInput } from '../cli/varve.js';
import { createProject } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { blocksOf, commandsOf, root } from './pages.js';
import { documentedOutput, runPrograms } from './programs.js';

const folder = sharedDirectory();
let broker: Awaited<ReturnType<typeof startAmqp>>;
let address: string;

beforeAll(async () => {
  await createProject(folder);
  await symlink(fileURLToPath(new URL('node_modules/amqplib', root)), join(folder, 'node_modules/amqplib'));
  broker = await startAmqp();
  address = `127.0.0.1:${broker.node.port}`;
});
afterAll(() => broker?.close());

test('the programs in testing.md and tuning.md print their documented output', async () => {
  const documented = {};
  for (const guide of ['testing', 'tuning']) {
    const [program] = blocksOf(`docs/guides/${guide}.md`, 'js');
    await writeFile(join(folder, `${guide}.js`), program.replace('127.0.0.1:9101', address));
    documented[guide] = documentedOutput(program);
  }
  expect(await runPrograms(folder, Object.keys(documented))).toEqual(documented);
});

test('the commands for operating and troubleshooting a running node succeed', async () => {
  vi.stubEnv('VARVE_BROKERS', address);
  await expect.poll(() => broker.node.cluster.view.featureLevel).toBeGreaterThanOrEqual(5);
  const paths: Record<string, string> = { monday: 'backup', './r1': 'restored', './d1': 'restored' };
  const commands = (guide: string) =>
    blocksOf(`docs/guides/${guide}.md`, 'sh')
      .filter((block) => !block.includes('varve node '))
      .flatMap(commandsOf)
      .map((words) => words.map((word) => (word in paths ? join(folder, paths[word]!) : word)));

  for (const words of commands('operations')) {
    expect(await varveWithInput('a=1\nb=2\n', ...words), words.join(' ')).toMatchObject({ code: 0 });
  }
  expect((await broker.readTopic('events')).map(({ key }) => key).sort()).toEqual(['a', 'b']);
  // The commands report a problem until the added shards have leaders.
  for (const words of commands('troubleshooting')) await expect.poll(() => varve(...words)).toMatchObject({ code: 0 });
});
