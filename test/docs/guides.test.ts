// Runs the guides' commands. Those that need hosts or other brokers are in test/deploy and test/migration.
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startAmqp } from '../../src/exports/amqp.js';
import { varve, varveWithInput } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { blocksOf, commandsOf } from './pages.js';

test('the commands for operating and troubleshooting a running node succeed', async () => {
  const folder = temporaryDirectory();
  const broker = await startAmqp();
  onTestFinished(() => broker.close());
  vi.stubEnv('VARVE_BROKERS', `127.0.0.1:${broker.node.port}`);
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
