/**
 * Applies the disk and network limits in the EMULATE environment variable to a process. Nothing in src/ imports this folder.
 *
 *   EMULATE=cloud,roundTripMs=30 node --import ./dist/harness/emulation/preload.js dist/src/cli/main.js node …
 */
import { isMainThread } from 'node:worker_threads';
import { named } from '../../src/input/values.js';
import { AlarmClock } from './alarm-clock.js';
import { emulateDisk } from './disk.js';
import { limitsText, parseLimits } from './limits.js';
import { emulateLink } from './sockets.js';

if (isMainThread) {
  const limits = named('EMULATE', () => parseLimits(process.env['EMULATE'] ?? ''));
  const clock = new AlarmClock();
  if (limits.fsyncMs || limits.iops || limits.diskMiBps) emulateDisk(limits, clock);
  if (limits.roundTripMs || limits.linkMbps) emulateLink(limits, clock);
  process.stderr.write(`emulated: ${limitsText(limits) || 'nothing'}\n`);
}
