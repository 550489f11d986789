import { describe, expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { parseScenario } from '../../bench/plan/scenario-file.js';

test('the keys of a scenario file are the names of the flags', () => {
  const text = 'acks: [1, all]\nflush: sync\nbatch: [1, 16k]\nsize: 1k\nrounds: 9\nseconds: 0.5\nkill: false\n';
  expect(parseScenario(text, 'a.yaml')).toEqual(
    planFrom({
      preset: 'default',
      acks: '1,all',
      flush: 'sync',
      batch: '1,16k',
      size: '1k',
      rounds: '9',
      seconds: '0.5',
      kill: false,
    }),
  );
});

test('yes and no are booleans, and a file name stays as typed', () => {
  expect(parseScenario('kill: no\ncurves: off\npayload: 2024.10\nrate: 1e4\nsize: 1k', 'a.yaml')).toEqual(
    planFrom({ kill: false, curves: false, payload: '2024.10', rate: '10000', size: '1k' }),
  );
});

describe('a mistake is refused with its line', () => {
  test.each([
    ['acks: [1, 2]', 'a.yaml:1: acks: invalid acks "2"'],
    ['acks: all\nsize: huge', 'a.yaml:2: size: invalid size "huge"'],
    ['acks: all\n\nwindows: 3', 'a.yaml:3: unknown setting "windows"; did you mean "window"?'],
    ['acks: all\nacks: 1', 'a.yaml:2: '],
    ['kill: sometimes', 'a.yaml:1: kill: invalid value "sometimes": expected true or false'],
    ['acks:', 'a.yaml:1: acks has no value'],
    ['acks: { all: true }', 'a.yaml:1: acks has no value'],
    ['- acks', 'a.yaml:1: a scenario is a mapping'],
    ['', 'a.yaml:1: a scenario is a mapping'],
  ])('the scenario %j is refused with its line', (text, message) => {
    expect(() => parseScenario(text, 'a.yaml')).toThrowError(
      expect.objectContaining({ code: 'INVALID_CONFIG', message: expect.stringContaining(message) }),
    );
  });
});
