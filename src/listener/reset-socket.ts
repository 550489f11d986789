/**
 * Keeps the last bytes of a client that sends and closes. The first response to such a client gets a reset, and the next write fails.
 * Node.js then destroys the socket, although the kernel still holds what the client sent, and would return it.
 */
import type { Writable } from 'node:stream';

const RESET_CODES = ['EPIPE', 'ECONNRESET'];

type OnWritten = (error?: NodeJS.ErrnoException | null) => void;

/** Calls `onReset` instead of destroying the socket. The failed write and later ones never complete, so none counts as sent. */
export function readPastReset(socket: Writable, onReset: () => void): void {
  const { _write: write, _writev: writeMany } = socket;
  const unlessReset =
    (done: OnWritten): OnWritten =>
    (error) =>
      RESET_CODES.includes(error?.code ?? '') ? onReset() : done(error);
  socket._write = (chunk, encoding, done) => write.call(socket, chunk, encoding, unlessReset(done));
  if (writeMany) socket._writev = (chunks, done) => writeMany.call(socket, chunks, unlessReset(done));
}
