// A Node.js program on a disk whose power can be cut. It reports in lines of words, and the first word of each names an event.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { createInterface } from 'node:readline';

/** Reports an event. The write is synchronous, so a line that precedes the cut arrives. */
export const say = (...words) => fs.writeSync(1, `${words.join(' ')}\n`);

/** @returns a machine for `cutPower`, whose `next(word)` waits for that event */
export function startProgram(disk, args, onEvent) {
  const child = spawn(...disk.command(process.execPath, args), { stdio: ['ignore', 'pipe', 'inherit'] });
  const lines = createInterface(child.stdout);
  lines.on('line', (line) => {
    const [word, ...rest] = line.split(' ');
    onEvent(word, ...rest);
    lines.emit(word);
  });
  const closed = once(child, 'close');
  const next = (word) => Promise.race([once(lines, word), closed.then(() => assert.fail('the program has ended'))]);
  const kill = () => {
    child.kill('SIGKILL');
    return closed;
  };
  return { next, kill, pids: [child.pid] };
}
