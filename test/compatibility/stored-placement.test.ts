// Six nodes of a release restart with every partition where it was. generate.mjs made the fixtures, with the releases whose placement differs.
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import * as varve from '../../src/main.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { unpackFixture } from './release.mjs';
import { readSixNodes, startSixNodes } from './six-node-data.mjs';

test.each(sized(['ff6b3ee6'], ['ff6b3ee6', 'bd36b829', '0377c0e6']))(
  'six nodes of %s, with topics from while a rack was down, serve every partition',
  async (release) => {
    const folder = temporaryDirectory();
    const expected = unpackFixture(release, 'placement-clean', folder);
    const cluster = await startSixNodes(varve, folder, await freePorts(6));
    onTestFinished(() => cluster.close());
    expect(await readSixNodes(cluster)).toEqual(expected);
    expect(cluster.errors).toEqual([]);
  },
);
