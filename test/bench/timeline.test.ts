import { describe, expect, test } from 'vitest';
import { Timeline, TIMELINE_STEP_MS } from '../../bench/load/timeline.js';

describe('the timeline of a load', () => {
  test('counts each acknowledgement in its time step, with steps relative to the given event', () => {
    const timeline = new Timeline(1000);
    for (const ms of [1000, 1049, 1050, 1120, 1199]) timeline.add(ms);
    expect(timeline.between(1000, 1200)).toEqual({ startMs: 0, stepMs: TIMELINE_STEP_MS, records: [2, 1, 1, 1] });
    expect(timeline.between(1000, 1200, 1100)).toMatchObject({ startMs: -100 });
  });

  test('returns only whole steps, since a partial step would look like a stall', () => {
    const timeline = new Timeline(0);
    for (let ms = 0; ms < 500; ms += 1) timeline.add(ms);
    expect(timeline.between(70, 290)).toMatchObject({ startMs: 30, records: [50, 50, 50] });
  });

  test('starts no earlier than the load, and includes steps without records', () => {
    const timeline = new Timeline(1000);
    timeline.add(1000);
    expect(timeline.between(0, 1100, 1000)).toMatchObject({ startMs: 0, records: [1, 0] });
    // This time lies beyond the timeline's initial capacity.
    timeline.add(60_000);
    expect(timeline.between(59_950, 60_050)).toMatchObject({ records: [0, 1] });
  });
});
