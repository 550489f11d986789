/**
 * Allocates ports for nodes that are killed and restarted. Nothing else may take a port while its node is down, so
 * ports lie outside the ephemeral range, and each process allocates from its own blocks. A process claims a block by
 * listening on the block's first port.
 */
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { VarveError } from '../src/errors/errors.js';

const FIRST = 10_000;
/** The start of Linux's default ephemeral port range. */
const EPHEMERAL = 32_768;
const BLOCK_PORTS = 100;
const BLOCKS_MIN = 50;
/** The maximum number of port blocks that a process holds. Beyond it, the oldest block is released. */
const CLAIMS_MAX = 16;
const ATTEMPTS = 1000;

const claims: Server[] = [];
/** The next port to try. A multiple of `BLOCK_PORTS` means that the current block is used up. */
let next = 0;
let previousCall: Promise<unknown> = Promise.resolve();

/** Allocates `count` free ports. With `consecutive`, they form a contiguous range. */
export function freePorts(count: number, { consecutive = false } = {}): Promise<number[]> {
  const ports = previousCall.then(() => take(count, consecutive));
  previousCall = ports.catch(() => {});
  return ports;
}

async function take(count: number, consecutive: boolean): Promise<number[]> {
  const blocks = Math.max(BLOCKS_MIN, Math.floor((firstEphemeralPort() - FIRST) / BLOCK_PORTS));
  let ports: number[] = [];
  for (let attempt = 0; attempt < ATTEMPTS && ports.length < count; attempt += 1) {
    if (next % BLOCK_PORTS === 0 && !(await claim(FIRST + BLOCK_PORTS * Math.floor(Math.random() * blocks)))) continue;
    const port = next++;
    if (consecutive && ports.at(-1) !== port - 1) ports = [];
    if (await canListen(port)) ports.push(port);
  }
  if (ports.length < count) {
    throw new VarveError(
      'OVERLOADED',
      `fewer than ${count} ports from ${FIRST} to ${FIRST + blocks * BLOCK_PORTS} are free on the loopback interface`,
    );
  }
  return ports;
}

async function claim(first: number): Promise<boolean> {
  const server = await listen(first, '127.0.0.1');
  if (server === undefined) return false;
  if (claims.push(server.unref()) > CLAIMS_MAX) claims.shift()!.close();
  next = first + 1;
  return true;
}

function firstEphemeralPort(): number {
  try {
    const first = Number(readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').trim().split(/\s+/)[0]);
    return Number.isInteger(first) ? first : EPHEMERAL;
  } catch {
    return EPHEMERAL;
  }
}

/** Whether the port is free on all addresses: a node may be down while its proxy holds the same port on another address. */
async function canListen(port: number): Promise<boolean> {
  const server = await listen(port, '0.0.0.0');
  return server !== undefined && new Promise((resolve) => server.close(() => resolve(true)));
}

function listen(port: number, host: string): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(undefined));
    server.listen(port, host, () => resolve(server));
  });
}
