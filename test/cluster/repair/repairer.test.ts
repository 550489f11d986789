// The repairer reaches every damaged replica, whenever the damage is found.
import { expect, test } from 'vitest';
import { Repairer } from '../../../src/cluster/repair/repairer.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import { systemEnvironment } from '../../../src/system/environment.js';

/** A stub replica that is damaged until it is repaired. */
function damaged(name: string): Replica {
  const log = {
    health: 'damaged',
    repair: async () => {
      log.health = 'sound';
      return { segments: 1, batches: 1, bytes: 1 };
    },
  };
  return { name, log } as unknown as Replica;
}

test('corruption found just as the last repair ends is repaired too', async () => {
  for (let microtasks = 0; microtasks < 20; microtasks++) {
    const mended: string[] = [];
    await new Promise<void>((resolve, reject) => {
      const repairer = new Repairer({
        environment: systemEnvironment,
        bytesPerSecond: 0,
        peers: () => [],
        onRepaired: ({ name }) => {
          mended.push(name);
          if (name === 'first') void later(microtasks).then(() => repairer.add(damaged('second')));
          else resolve();
        },
        onFailed: (_replica, error) => reject(error),
        onFatal: reject,
      });
      repairer.add(damaged('first'));
    });
    expect(mended).toEqual(['first', 'second']);
  }
});

async function later(microtasks: number): Promise<void> {
  for (let i = 0; i < microtasks; i++) await Promise.resolve();
}
