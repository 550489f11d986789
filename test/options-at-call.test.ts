/** Calls that load their code first still use the options and the working directory of the call. */
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startMqtt } from '../src/exports/mqtt.js';
import { continueFromSurvivor, createBackup, Node, restoreBackup, verifyBackup } from '../src/main.js';
import { optionsAtCall } from '../src/system/options-at-call.js';
import { Table } from '../src/table/main.js';
import { temporaryDirectory } from './temporary-directory.js';

test('a change of the working directory or of the options just after a call has no effect', async () => {
  const [before, after] = ['before', 'after'].map((name) => join(temporaryDirectory(), name));
  for (const folder of [before, after]) mkdirSync(folder);
  const cwd = vi.spyOn(process, 'cwd');
  onTestFinished(() => cwd.mockRestore());
  function moving(call) {
    cwd.mockReturnValue(before);
    const result = call();
    cwd.mockReturnValue(after);
    return result;
  }
  const listen = { host: '127.0.0.1', port: 0 };
  const options = { nodeId: 1, clusterId: 'test', dataDirectory: './node', listen, formatIfMissing: true };
  const starting = moving(() => Node.start({ ...options, topics: [{ name: 'events' }] }));
  listen.port = -1;
  const node = await starting;
  onTestFinished(() => node.close());
  await moving(() => createBackup({ brokers: [`127.0.0.1:${node.port}`], directory: 'backup' }));
  await node.close();
  await moving(() => verifyBackup('backup'));
  await moving(() => restoreBackup({ directory: 'backup', dataDirectory: 'restored', clusterId: 'next' }));
  await moving(() => continueFromSurvivor({ dataDirectory: 'node' }));
  await (await moving(() => startMqtt({ dataDirectory: 'mqtt' }))).close();
  const table = moving(() => new Table({ directory: 'table' }));
  await table.open();
  await table.close();
  expect(readdirSync(after)).toEqual([]);
  expect(['node', 'backup', 'restored', 'mqtt', 'table'].filter((name) => !existsSync(join(before, name)))).toEqual([]);
});

test("URLs, users' data and their object stores stay as they are", () => {
  const given = { directory: 's3://bucket/a', topics: [{ properties: { directory: 'a' } }], objectStore: { puts: 0 } };
  const fixed = optionsAtCall({ ...given, tls: { caFile: 'ca.pem' } });
  expect(fixed).toEqual({ ...given, tls: { caFile: join(process.cwd(), 'ca.pem') } });
  expect(fixed.objectStore).toBe(given.objectStore);
});
