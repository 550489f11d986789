// An older replica ignores a field that it does not know, and so comes to another state. So every field that a replicated command or
// setting has gained since 0.8.0 names the feature that guards it. The build in dist/ is tested.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { FEATURES } from '../../src/conventions/features.js';
import { COMPILER_ENV } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { FIXTURES, ROOT } from './release.mjs';
import { replicatedShapes } from './replicated-shapes.mjs';

const RELEASED = { commit: '0377c0e6', level: 12 };

/** The beginnings of the facts that were added since, each with the feature that the code asks for before it writes them. */
const ADDED: Record<string, keyof typeof FEATURES> = Object.fromEntries(
  [
    ...['shard.removeJob(', 'shard.work('],
    // These are sent at any level. Like a replica of 0.8.0, `apply` ignores them until the shard has the version of that feature.
    ...['shard.consume(3).isWorker', 'shard.worker(2)<1><3>.isWorker', 'shard.publish(5)', 'shard.revise(2).'],
    ...['shard.settle(1)<><2>', 'shard.worker(2)<1><1><><2>', 'shard.prepare(4)<><2>', 'shard.move(6)'],
    // Only that version's rules set these.
    ...['shard.publish(): "DUPLICATE_ID"', 'shard.publish(): "QUEUE_FULL"', 'shard.declare().revision.'],
    ...['shard.declare().queue', 'topology.guarded<1><2><><1>', 'topology.notices<2><><1>'].map(
      (at) => `${at}.isJobQueue`,
    ),
  ]
    .map((beginning) => [beginning, 'job-queues'])
    .concat([['mqtt.expire', 'mqtt-session-limit']]),
);

const scratch = sharedDirectory();

test('no replicated command or setting has gained a field without a feature', () => {
  for (const [name, value] of Object.entries(COMPILER_ENV)) vi.stubEnv(name, value);
  const file = join(FIXTURES, RELEASED.commit, 'replicated-shapes.txt.gz');
  const released = new Set(gunzipSync(readFileSync(file)).toString().split('\n'));
  const current = replicatedShapes(ROOT, scratch);
  expect(current).toContain('controller.delete-topic.topicId: string');
  // An internal field is replicated like any other.
  expect(current.filter((fact) => /^topology\.add.*\.since: /.test(fact))).not.toEqual([]);

  const added = current.filter((fact) => !released.has(fact));
  const advice =
    'Write these only if supports(level, feature), and name that feature in ADDED: see "Adding" in CONTRIBUTING.md';
  const beginnings = Object.keys(ADDED);
  expect(
    added.filter((fact) => !beginnings.some((each) => fact.startsWith(each))),
    advice,
  ).toEqual([]);
  expect(
    beginnings.filter((each) => !added.some((fact) => fact.startsWith(each))),
    'unused',
  ).toEqual([]);
  for (const [fact, feature] of Object.entries(ADDED))
    expect(FEATURES[feature], `${fact} needs a feature that no release has`).toBeGreaterThan(RELEASED.level);
});
