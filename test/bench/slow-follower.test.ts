import { expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { RecordSource, runIdentity } from '../../bench/payload/record-source.js';
import { Findings } from '../../bench/result/findings.js';
import { measureSlowFollower } from '../../bench/round/slow-follower.js';
import { requireAddon } from '../requirements.js';
import { TEMPLATES, workspace } from './support.js';

test("a write that waits for all replicas includes the slow follower's round trip", async () => {
  requireAddon();
  const plan = planFrom({ preset: 'start', size: '100', seconds: '0.05', warmup: '0' });
  const findings = Object.assign(new Findings(), { lightLoads: [{ load: 'steady', ratePerSecond: 200 }] });
  const sourceOf = () => new RecordSource(TEMPLATES, runIdentity(1, ++findings.loads));
  await measureSlowFollower({ ...workspace(), plan }, findings, { begin() {}, end() {} }, sourceOf);
  const { delayMs, loads } = findings.slowFollower;
  expect(findings.failures).toEqual([]);
  expect(loads.map(({ settings, rounds }) => [settings.minInSyncReplicas, rounds.length])).toEqual([
    [undefined, 2],
    [3, 2],
    [undefined, 2],
    [3, 2],
  ]);
  // The emulation sets this lower bound, however fast the machine is.
  for (const { p50Ms } of [loads[1], loads[3]]) expect(p50Ms).toBeGreaterThan(delayMs);
}, 120_000);
