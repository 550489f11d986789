// Tiered objects and backups written by a release open intact, and are continued. generate.mjs made the fixture.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { backedUpTopics } from '../../src/backup/backed-up-topics.js';
import { pruneBackups } from '../../src/backup/prune-backups.js';
import { restoreTopics } from '../../src/backup/restore-topics.js';
import { uploadedTopics } from '../../src/backup/uploaded-topics.js';
import { openBackup } from '../../src/backup/verify-backup.js';
import * as varve from '../../src/main.js';
import { openObjectStore } from '../../src/objects/store-url.js';
import { until } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { unpackFixture } from './release.mjs';
import { offload, readTiered, startTiered, TOPIC } from './tiered-data.mjs';

function unpack(release: string) {
  const folder = temporaryDirectory();
  return { folder, expected: unpackFixture(release, 'tiered-killed', folder) };
}

async function start(folder: string, options = {}) {
  const tiered = await startTiered(varve, folder, (await freePorts(1))[0], options);
  onTestFinished(() => tiered.close());
  await tiered.admin.waitForLeader(TOPIC, 0);
  return tiered;
}

describe.each(['bd50aefe', 'cf3264a6', 'ff6b3ee6', 'bd36b829', 'fcf866be', 'af88ea51', '0377c0e6'])(
  'release %s',
  (release) => {
    test('a tiered topic is read whole and continued, and a new backup replaces its old ones', async () => {
      const { folder, expected } = unpack(release);
      const tiered = await start(folder);
      const { admin, brokers, node, objectStore } = tiered;
      expect(expected.records).toHaveLength(34);
      expect(await readTiered(tiered)).toEqual(expected);
      await admin.alterTopic(TOPIC, { localRetentionBytes: 0 });
      await offload(tiered, 'new');
      expect((await readTiered(tiered)).records).toMatchObject([
        ...expected.records,
        { value: 'new' },
        { value: 'new' },
      ]);
      expect(node.status().tier.error).toBe('');

      // Backups are ordered by their dates, and this machine's clock may be behind the one that wrote the fixture.
      const clock = vi.spyOn(Date, 'now').mockReturnValue(expected.records.at(-1).timestamp + 3_600_000);
      onTestFinished(() => clock.mockRestore());
      const { id } = await varve.createBackup({ brokers, directory: objectStore });
      expect((await pruneBackups(openObjectStore(objectStore), 1)).deleted).toHaveLength(2);
      expect(await varve.verifyBackup(objectStore)).toMatchObject({ id });
    });

    test.each([
      ['a directory', (folder: string) => join(folder, 'backup')],
      ['an object store', (folder: string) => pathToFileURL(join(folder, 'objects')).href],
    ])('a backup in %s restores whole', async (_, backupIn) => {
      const { folder, expected } = unpack(release);
      const restored = { dataDirectory: join(folder, 'restored'), clusterId: 'restored' };
      await varve.restoreBackup({ directory: backupIn(folder), ...restored });
      expect(await readTiered(await start(folder, restored))).toEqual(expected);
    });

    test('a tiered topic is restored into a running cluster from its backup, and from its objects', async () => {
      const { folder, expected } = unpack(release);
      const url = pathToFileURL(join(folder, 'objects')).href;
      const tiered = await startTiered(varve, temporaryDirectory(), (await freePorts(1))[0], { formatIfMissing: true });
      onTestFinished(() => tiered.close());
      await until('level 7 has begun', () => tiered.node.cluster.view.featureLevel >= 7);
      const restored = async (source) => {
        await restoreTopics({ brokers: tiered.brokers, topics: new Map([[TOPIC, source]]) });
        return readTiered(tiered).finally(() => tiered.admin.deleteTopic(TOPIC));
      };
      expect(await restored((await backedUpTopics(await openBackup(url, undefined))).get(TOPIC))).toEqual(expected);
      const [uploaded] = (await uploadedTopics(openObjectStore(url))).values();
      const { records } = await restored(uploaded);
      // The last record was only on the disk.
      expect(records.filter(({ offset }) => offset >= expected.start)).toEqual(expected.records.slice(0, -1));
    });
  },
);
