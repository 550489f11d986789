/** Port allocation for `varve dev`. Each listener gets consecutive ports, one per node. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { VarveError } from '../errors/errors.js';
import { type DevSettings, NATIVE } from './dev-settings.js';
import { ExitError } from './exit.js';
import { plural } from './reports/plural.js';

/** Ports by listener name, and then by node. With 0, the node chooses a free one. */
export type Ports = Record<string, number[]>;

const flagOf = (listener: string): string => (listener === NATIVE ? '--port' : `--${listener}`);

/** @throws VarveError INVALID_CONFIG if two of the ranges overlap */
export function checkRanges({ nodes, firstPorts, isHttpMovable }: DevSettings): void {
  const firsts = Object.entries(firstPorts).filter(([name, port]) => port !== 0 && !(name === 'http' && isHttpMovable));
  for (const [i, [name, port]] of firsts.entries()) {
    const other = firsts.slice(0, i).find(([, each]) => Math.abs(each - port) < nodes);
    if (other === undefined) continue;
    const message = `${flagOf(name)} ${port} overlaps ${flagOf(other[0])} ${other[1]}, since each takes ${plural(nodes, 'port')}: choose another`;
    throw new VarveError('INVALID_CONFIG', message);
  }
}

/** @throws VarveError INVALID_CONFIG if the host is not a local address, or with `mustBeFree` if a port is unavailable */
export async function choosePorts(settings: DevSettings, { mustBeFree }: { mustBeFree: boolean }): Promise<Ports> {
  const { nodes, bind, firstPorts } = settings;
  const servers: Server[] = [];
  const tryPort = async (port: number): Promise<number | NodeJS.ErrnoException> => {
    const server = createServer((socket) => socket.destroy()).listen(port, bind);
    servers.push(server);
    return once(server, 'listening').then(
      () => (server.address() as AddressInfo).port,
      (error: NodeJS.ErrnoException) => error,
    );
  };
  const ports: Ports = {};
  try {
    for (const [name, first] of Object.entries(firstPorts)) {
      const wanted = Array.from({ length: nodes }, (_, i) => first && first + i);
      const results = await Promise.all(wanted.map(tryPort));
      const at = results.findIndex((result) => typeof result !== 'number');
      if (at >= 0 && name === 'http' && settings.isHttpMovable) wanted.fill(0);
      else if (at >= 0 && (mustBeFree || first === 0))
        throw unusable(name, bind, wanted[at]!, results[at] as NodeJS.ErrnoException);
      // Nodes must know each other's native ports before they start.
      ports[name] = name === NATIVE && first === 0 ? (results as number[]) : wanted;
    }
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
  return ports;
}

function unusable(listener: string, host: string, port: number, cause: NodeJS.ErrnoException): Error {
  if (cause.code !== 'EADDRINUSE' && cause.code !== 'EACCES') {
    const message = `cannot listen on ${host} (${cause.code}): --bind needs an address of this machine, or 0.0.0.0 for all`;
    return new VarveError('INVALID_CONFIG', message, { cause });
  }
  const flag = flagOf(listener);
  const problem =
    cause.code === 'EACCES'
      ? 'is not open to this user. Choose'
      : 'is already in use. Stop the program that has it, or choose';
  const message = `port ${port} (${flag}) ${problem} other ports with ${flag} <port>; ${flag} 0 takes free ones`;
  return new ExitError(new VarveError('INVALID_CONFIG', message, { cause }), 1);
}
