/** The node's side of a trap, which stops it at a crash point (trap.ts). Loaded by `node --import` before the shipped program. */
import { existsSync, readFileSync, unlinkSync } from 'node:fs';
import { crashPoints } from '../../../src/diagnostics/crash-points.js';
import type { Moment } from './trap.js';

const file = new URL(import.meta.url).searchParams.get('file') as string;
/** How often the crash point was passed. A triggered trap ends the process, so one counter suffices. */
let passed = 0;

function spring(): void {
  unlinkSync(file);
  process.kill(process.pid, 'SIGSTOP');
}

crashPoints.subscribe((name) => {
  if (!existsSync(file)) return;
  const { point, nth, afterMs } = JSON.parse(readFileSync(file, 'utf8')) as Moment;
  if (name !== point || ++passed !== nth) return;
  if (afterMs === 0) spring();
  else setTimeout(spring, afterMs);
});
