import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { Bodies } from '../../src/http/bodies.js';

test('the memory charged for a JSON body includes its parsed objects, but not JSON text inside its strings', async () => {
  const bodies = new Bodies(100_000);
  const send = (json: string) =>
    bodies.hold(Object.assign(Readable.from([Buffer.from(json)]), { headers: {} }), 50_000, async () => 'read');
  const objects = JSON.stringify(['"', ...Array(2000).fill({})]);
  await expect(send(objects)).rejects.toThrow('too many objects');
  expect(await send(JSON.stringify({ payload: objects }))).toBe('read');
});
