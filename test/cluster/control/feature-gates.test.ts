import { expect, test } from 'vitest';
import { featureOf } from '../../../src/controller/command-features.js';

test.each([
  [{ retentionMs: 1 }, 'dynamic-topics'],
  [{ minInSyncReplicas: null }, 'topic-properties'],
  [{ retentionMs: 1, compression: 'zstd' }, 'tiered-topics'],
  [{ compression: null }, 'dynamic-topics'],
  [{ constructor: 1 }, 'dynamic-topics'],
])('a change of the settings %j needs the feature %s', (settings, feature) => {
  expect(featureOf({ type: 'alter-topic', topicId: '', settings })).toBe(feature);
});
