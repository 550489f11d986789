/** Runs a load in the benchmark's own process, for Varve's client and the embedded stores. */
import { drained, Load, type Measured } from '../load/load.js';
import type { TargetProducer } from '../load/target.js';
import { latencyMs } from '../result/summary.js';
import type { EmptyLog, Span } from './peer.js';

const CLOCK_TICKS = 10;

/** Opens a producer that will have at most `window` records of `recordBytes` in flight. */
export type Connect = (window: number, recordBytes: number) => Promise<TargetProducer>;

export function localLoad(connect: Connect): Pick<EmptyLog, 'start' | 'probe'> {
  return {
    async start({ producers: count, window }, source) {
      const producers = await Promise.all(Array.from({ length: count }, () => connect(window, source.recordBytes)));
      const load = new Load(producers, source, window);
      let measured: Measured;
      return {
        async measure(ms) {
          measured = await load.measure(ms);
          return measured;
        },
        async stop() {
          try {
            await drained(load);
            if (load.firstError !== undefined) throw load.firstError;
            return { acknowledged: load.ledger.acknowledged, latency: latencyMs(measured.latency) };
          } finally {
            await load.close();
          }
        },
      };
    },

    async probe(count, source) {
      const record = Buffer.alloc(source.recordBytes);
      source.fill(record, 0, 0);
      const producer = await connect(1, record.length);
      try {
        const clock = wallClock();
        const spans: Span[] = [];
        for (let i = 0; i <= count; i += 1) {
          const start = clock();
          await new Promise<void>((resolve, reject) => {
            producer.send(record, (error) => (error === null ? resolve() : reject(error)));
          });
          spans.push({ start, end: clock() });
        }
        return spans.slice(1);
      } finally {
        await producer.close();
      }
    },
  };
}

/**
 * Returns a sub-millisecond wall clock that matches strace's, calibrated on the ticks of Date.now(). A busy CPU
 * sees ticks late, so the earliest observation is used.
 */
function wallClock(): () => number {
  const offsets = Array.from({ length: CLOCK_TICKS }, () => {
    const tick = Date.now();
    let now = tick;
    while (now === tick) now = Date.now();
    return now - performance.now();
  });
  const offset = Math.max(...offsets);
  return () => offset + performance.now();
}
