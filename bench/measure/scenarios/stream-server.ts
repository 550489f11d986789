/** The yardstick of reading: a program that sends as many bytes as it is told to whoever connects, 64 KiB at a time, and nothing else. */
import { createServer, type Socket } from 'node:net';

const CHUNK = Buffer.alloc(64 * 1024, 'x');

function send(socket: Socket, bytes: number): void {
  for (let left = bytes; left > 0; left -= CHUNK.length) {
    if (socket.write(CHUNK)) continue;
    socket.once('drain', () => send(socket, left - CHUNK.length));
    return;
  }
  socket.end();
}

const bytes = Number(process.argv[2]);
const server = createServer({ noDelay: true }, (socket) => {
  socket.on('error', () => socket.destroy());
  send(socket, bytes);
});
server.listen(0, '127.0.0.1', () => process.send!(server.address()));
process.on('disconnect', () => process.exit());
