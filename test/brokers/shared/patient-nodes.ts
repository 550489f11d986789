import { vi } from 'vitest';
import { Node } from '../../../src/main.js';

/** Runs `start`, giving its nodes a longer election timeout than the 300 ms of embedded clusters, which a busy machine can exceed. */
export function withPatientNodes<T>(start: () => Promise<T>): Promise<T> {
  const startNode = Node.start.bind(Node);
  const spy = vi.spyOn(Node, 'start');
  spy.mockImplementation((options, runtime) => startNode({ ...options, heartbeatMs: 200, electionMs: 2000 }, runtime));
  return start().finally(() => spy.mockRestore());
}
