import { expect, test } from 'vitest';
import { Accumulator } from '../../../src/client/producer/accumulator.js';
import { resolveBatchingOptions } from '../../../src/client/resolved-options.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { appended, ScriptedTransport, turns } from '../scripted-transport.js';

test.each([
  ['a near node', 1, 1, 1, true],
  ['a distant node', 1, 4, 60, true],
  ['a distant node', 3, 12, 60, true],
  ['a distant node with limits set by the user', 1, 1, 60, false],
])(
  'a producer that sends to %s with %i partitions keeps about %i MiB in flight',
  async (_, partitions, mib, latencyMs, grows) => {
    let now = 0;
    const transport = Object.assign(new ScriptedTransport(), { initProducerId: async () => 1 });
    const mayGrow = { batchBytes: grows, maxInFlight: grows };
    const options = { ...resolveBatchingOptions({}), requestTimeoutMs: 10_000, mayGrow };
    const accumulator = new Accumulator(options, transport, { ...systemEnvironment, monotonic: () => now });
    const append = async (count: number, bytes: number): Promise<void> => {
      const record = { value: Buffer.alloc(bytes) };
      for (let i = 0; i < count * partitions; i++)
        accumulator.append(accumulator.queue('t', i % partitions), record, () => {});
      await turns(3);
    };
    for (let i = 0; i < 2; i++) {
      await append(1, 1);
      now += latencyMs;
      for (const { parts, resolve } of transport.requests.splice(0)) resolve(parts.map(() => appended(i)));
      await turns();
    }
    await append(100, 50_000);
    const inFlight = transport.requests.flatMap(({ parts }) => parts).reduce((sum, part) => sum + part.byteLength, 0);
    expect(Math.round(inFlight / 2 ** 20)).toBe(mib);
    accumulator.close();
  },
);
