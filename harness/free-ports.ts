/**
 * Ports for nodes that will be killed and come back. None from the range that the kernel takes for outgoing connections:
 * while a node is down its port could go to one of these, and the node could not start again.
 */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { VarveError } from '../src/errors.js';

const FIRST = 10_000;
/** Linux's own default for the first port of outgoing connections. */
const EPHEMERAL = 32_768;
const ATTEMPTS = 1000;

/** With `consecutive`, each port is one more than the one before. */
export async function freePorts(count: number, { consecutive = false } = {}): Promise<number[]> {
  const end = Math.max(FIRST + 100, firstEphemeralPort());
  const ports = new Set<number>();
  let port = 0;
  for (let attempt = 0; attempt < ATTEMPTS && ports.size < count; attempt += 1) {
    port = consecutive && ports.size > 0 ? port + 1 : FIRST + Math.floor(Math.random() * (end - FIRST));
    if (port < end && !ports.has(port) && (await canListen(port))) ports.add(port);
    else if (consecutive) ports.clear();
  }
  if (ports.size < count) {
    throw new VarveError(
      'OVERLOADED',
      `fewer than ${count} ports from ${FIRST} to ${end} are free on the loopback interface`,
    );
  }
  return [...ports];
}

function firstEphemeralPort(): number {
  try {
    const first = Number(readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').trim().split(/\s+/)[0]);
    return Number.isInteger(first) ? first : EPHEMERAL;
  } catch {
    return EPHEMERAL;
  }
}

/** On any address: that of a node may be free only while it is down, and whoever stands before it listens on another one. */
function canListen(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '0.0.0.0', () => server.close(() => resolve(true)));
  });
}
