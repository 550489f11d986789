/** A node's logged recoveries are each read once, whatever else the log file contains. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Openings } from '../../../torture/processes/cluster/openings.js';
import { temporaryDirectory } from '../../temporary-directory.js';

const line = (logEnd: number, msg = 'recovered'): string =>
  `${JSON.stringify({ level: 30, partition: 't-0', logEnd, msg })}\n`;

test("log openings are parsed only from complete lines of a node's output, and a line cut short by a kill does not hide the next", () => {
  const file = join(temporaryDirectory(), 'node-1.log');
  const openings = new Openings(file);
  const endsAfter = (text: string): number[] => {
    appendFileSync(file, text);
    return openings.take().map(({ logEnd }) => logEnd);
  };
  expect(endsAfter(`a warning …\n${line(1)}${line(2, 'leadership')}${line(3).slice(0, 20)}`)).toEqual([1]);
  expect(endsAfter(line(3).slice(20))).toEqual([3]);
  expect(endsAfter(line(4).slice(0, 20) + line(5))).toEqual([5]);
  expect(endsAfter('')).toEqual([]);
});
