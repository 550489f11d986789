/** A Socket.IO server with recovery, in a process that can be killed. It sends its port, and answers each of its parent's commands. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Server } from 'socket.io';
import { createAdapter } from '../../../src/exports/socket-io.js';

/** 'fetch', or broadcasts to send: one event for each of these sockets, evenly spread among unrelated ones. */
export type Command = 'fetch' | { readonly ids: readonly string[]; readonly unrelated: number };

const PAUSE_EVERY = 1000;

const http = createServer();
const io = new Server(http, {
  adapter: createAdapter({ brokers: process.argv.slice(2) }),
  connectionStateRecovery: {},
});
io.on('connection', (socket) => socket.emit('welcome'));

async function execute(command: Command): Promise<number> {
  if (command === 'fetch') return (await io.fetchSockets()).length;
  const { ids, unrelated } = command;
  const stored = (): unknown =>
    io.sockets.adapter.broadcast({ type: 2, data: ['mark'] }, { rooms: new Set(['nobody']) });
  let sent = 0;
  for (let i = 1; i <= unrelated; i++) {
    io.to(`room ${i % 2000}`).emit('chat', 'x'.repeat(100));
    while (sent < (i * ids.length) / unrelated) io.to(ids[sent++]!).emit('missed');
    if (i % PAUSE_EVERY === 0) await stored();
  }
  await stored();
  return sent;
}

process.on('message', async (command: Command) => process.send!(await execute(command)));
http.listen(0, '127.0.0.1', () => process.send!((http.address() as AddressInfo).port));
