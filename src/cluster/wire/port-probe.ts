/** Checks whether a process listens at an address, by connecting and disconnecting before the handshake. */
import type { Environment } from '../../system/environment.js';
import type { Transport } from '../../rpc/transport.js';
import type { Address } from '../node-options.js';

/** Whether a connection attempt gets ECONNREFUSED. Silence and every other error say nothing about the process. Never rejects. */
export function isRefused(
  transport: Pick<Transport, 'connect'>,
  { host, port }: Address,
  environment: Environment,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (refused: boolean): void => {
      environment.cancel(timer);
      signal.removeEventListener('abort', giveUp);
      stream.destroy();
      resolve(refused);
    };
    const giveUp = (): void => end(false);
    const stream = transport.connect(host, port, giveUp);
    stream.on('error', (error) => end((error as NodeJS.ErrnoException).code === 'ECONNREFUSED'));
    const timer = environment.after(timeoutMs, giveUp);
    signal.addEventListener('abort', giveUp);
  });
}
