import { expect, test } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { listed } from '../../src/http/rabbitmq/lists.js';
import { Pacer } from '../../src/concurrency/scheduler.js';

test('a name regex is matched over many event-loop turns, and one that is too expensive for a turn is refused', async () => {
  let [clock, turns] = [0, 0];
  // Every match takes 30 ms.
  const environment = {
    ...systemEnvironment,
    monotonic: () => (clock += 30),
    nextTurn: (task) => setImmediate(task, turns++),
  };
  const queues = Array.from({ length: 100 }, (_, i) => ({ name: `q${i}` }));
  const list = (name: string) => listed(queues, { page: '1', use_regex: 'true', name }, new Pacer(environment));
  expect(await list('^Q7$')).toMatchObject({ items: [{ name: 'q7' }] });
  expect(turns).toBeGreaterThan(100);
  await expect(list('(.?){1000}'.repeat(4))).rejects.toThrow('repeats less');
});
