import { expect, test } from 'vitest';
import { parseYaml } from '../../src/input/yaml-file.js';

test.each([
  ['b: "hunter2', 'quote is not closed'],
  ['b: "C:\\hunter2"', 'backslash'],
  ['b: "hunter2"x', 'unexpected text'],
  ['b: "hunter2"#', 'space before the #'],
  ['b: ["hunter2" "x"]', 'comma'],
  ['b: hunter2: x', 'contains ": "'],
  ['b:hunter2', 'colon and a space'],
  ...Array.from('*!@%`>', (sign) => [`b: ${sign}hunter2`, 'begins with']),
])('the error for %j names its line and cause, and no secret', (line, cause) => {
  const parse = () => parseYaml(`a: 1\n${line}\nc: 3\n`, 'file', { isSecret: true });
  expect(parse).toThrow(new RegExp(`^file:2: (?!.*hunter2).*${cause}`));
});

test('an unclosed bracket is reported as such, not as an indentation error', () => {
  expect(() => parseYaml('a: [1\nb: 2\n', 'file', { isSecret: true })).toThrow('bracket is not closed');
});
