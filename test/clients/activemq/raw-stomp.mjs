/** STOMP without a library, for frames that no library would send. Frames are text in Latin-1, so each character is a byte. */
import { connect } from 'node:net';

export class RawStomp {
  /** Whether heartbeats have arrived: empty lines besides the one that ends each frame. */
  hasHeardBeats = false;
  #received = '';
  #isClosed = false;
  #wake = () => {};

  constructor(address) {
    const [host, port] = address.split(':');
    this.socket = connect({ host, port: Number(port) }).setEncoding('latin1');
    this.socket.on('error', () => {});
    this.socket.on('data', (text) => {
      this.#received += text;
      this.#wake();
    });
    this.socket.on('close', () => {
      this.#isClosed = true;
      this.#wake();
    });
  }

  static async open(address, headers = {}) {
    const client = new RawStomp(address);
    client.connected = await client.ask('CONNECT', { 'accept-version': '1.2', ...headers });
    return client;
  }

  write(text) {
    this.socket.write(text, 'latin1');
  }

  send(command, headers = {}, body = '') {
    const lines = Object.entries(headers).map(([name, value]) => `${name}:${value}\n`);
    this.write(`${command}\n${lines.join('')}\n${body}\0`);
  }

  /** Sends a frame that asks for a receipt, and returns the next frame. */
  ask(command, headers, body) {
    this.send(command, command === 'CONNECT' ? headers : { receipt: 'r', ...headers }, body);
    return this.next();
  }

  /** Returns the next frame, with its headers still escaped. After the socket closes, the command is 'closed'. */
  async next() {
    for (;;) {
      const frame = this.#take();
      if (frame !== undefined) return frame;
      if (this.#isClosed) return { command: 'closed', headers: {}, body: '' };
      await new Promise((wake) => (this.#wake = wake));
    }
  }

  #take() {
    const [head, command, lines] = /^\n*([A-Z]+)\n((?:[^\n]+\n)*)\n/.exec(this.#received) ?? [];
    this.hasHeardBeats ||= this.#received.startsWith('\n\n');
    if (head === undefined) return undefined;
    const headers = Object.fromEntries(Array.from(lines.matchAll(/([^:\n]*):([^\n]*)\n/g), (match) => match.slice(1)));
    const end = this.#received.indexOf('\0', head.length + Number(headers['content-length'] ?? 0));
    if (end < 0) return undefined;
    const body = this.#received.slice(head.length, end);
    this.#received = this.#received.slice(end + 1);
    return { command, headers, body };
  }
}
