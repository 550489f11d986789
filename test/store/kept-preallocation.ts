import { onTestFinished, vi } from 'vitest';
import { Segment } from '../../src/segment/segment.js';

/** Keeps active segments from giving up their preallocation, as on a file system without holes, so that a full disk stays full. */
export function keepPreallocation() {
  const spy = vi.spyOn(Segment.prototype, 'releaseAhead').mockReturnValue(false);
  onTestFinished(() => spy.mockRestore());
}
