// node delay-proxy.mjs PORT TARGET_PORT MS: forwards HTTP/1.1 on loopback, and holds each request back for MS.
import { connect, createServer } from 'node:net';

const [port, targetPort, delayMs] = process.argv.slice(2).map(Number);
createServer({ noDelay: true }, (client) => {
  const server = connect({ host: '127.0.0.1', port: targetPort, noDelay: true });
  let isAnswered = true;
  client.on('data', (bytes) => {
    const forward = () => (server.write(bytes) ? client.resume() : client.pause());
    if (!isAnswered) return forward();
    isAnswered = false;
    client.pause();
    setTimeout(forward, delayMs);
  });
  server.on('drain', () => client.resume());
  server.on('data', () => (isAnswered = true)).pipe(client);
  client.on('error', () => {}).on('close', () => server.destroy());
  server.on('error', () => client.destroy());
}).listen(port, '127.0.0.1', () => console.log('ready'));
