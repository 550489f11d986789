/** Clients of a real, simulated or fake cluster, which are closed when the test ends. */
import { onTestFinished } from 'vitest';
import { Admin, Consumer, Producer } from '../../src/main.js';

export function closing<T extends { close(): unknown }>(made: T): T {
  onTestFinished(async () => void (await made.close()));
  return made;
}

export const adminOf = ({ brokers, runtime }, options = {}) => closing(new Admin({ brokers, ...options }, runtime));

export const producerOf = ({ brokers, runtime }, options = {}) =>
  closing(new Producer({ brokers, ...options }, runtime));

export const consumerOf = ({ brokers, runtime }, options = {}) =>
  closing(new Consumer({ brokers, ...options }, runtime));

export async function read(from: Consumer, count: number): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of from) if (values.push(String(value)) === count) break;
  return values;
}
