/** Closes the connections that a test has left open, without keeping the closed ones in the heap. */
import { onTestFinished } from 'vitest';

interface Connection {
  destroy(): unknown;
  once(event: 'close', listener: () => void): unknown;
}

const open = new Set<Connection>();
let hasHook = false;

/** Registers one hook per test, not per connection: Vitest keeps each hook's call stack, and with it the client. */
export function destroyAfterTest(connection: Connection): void {
  if (!hasHook) onTestFinished(destroyAll);
  hasHook = true;
  open.add(connection);
  connection.once('close', () => open.delete(connection));
}

function destroyAll(): void {
  hasHook = false;
  for (const connection of open) connection.destroy();
}
