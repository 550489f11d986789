import { availableParallelism } from 'node:os';
import { onTestFinished } from 'vitest';
import { admission } from '../../../src/listener/admission.js';

/** Occupies the hashing threads, and puts at least `waiting` passwords of one address in line. @returns a function that lets them go */
export function holdHashing(waiting = 0, from = '127.0.0.1'): () => void {
  let release!: () => void;
  const held = new Promise<void>((resolve) => (release = resolve));
  for (let i = 0; i < availableParallelism() + waiting; i++) void admission.hash({ from }, `held-${i}`, () => held);
  onTestFinished(release);
  return release;
}
