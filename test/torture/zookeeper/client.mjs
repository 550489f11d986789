// A ZooKeeper client that keeps a log: each record is a sequential znode under /log. It never reconnects or repeats a request.
import { once } from 'node:events';
import { connect } from 'node:net';

const OPS = { create: 1, exists: 3, getData: 4, ping: 11 };
const ERRORS = { noNode: -101, nodeExists: -110 };
const MODES = { persistent: 0, sequential: 2 };
const PING_XID = -2;
const PING_MS = 5000;
const SESSION_MS = 60_000;
const READ_RECORDS = 200;
/** The position of `cversion` in a znode's stat. It is the next sequence number, since no child is ever deleted. */
const CVERSION_AT = 36;

function int(number) {
  const buffer = Buffer.alloc(4);
  buffer.writeInt32BE(number);
  return buffer;
}
const sized = (value) => Buffer.concat([int(Buffer.byteLength(value)), Buffer.from(value)]);
const textOf = (buffer) => buffer.subarray(4, 4 + buffer.readInt32BE()).toString();
const frame = (...parts) => sized(Buffer.concat(parts));
const OPEN_ACL = Buffer.concat([int(1), int(31), sized('world'), sized('anyone')]);
const NO_WATCH = Buffer.of(0);

export async function connectTo({ host, port }) {
  const socket = connect({ host, port, noDelay: true }).on('error', () => {});
  const waiting = [];
  let rest = Buffer.alloc(0);
  let lastXid = 0;
  let pings;
  socket.on('close', () => {
    clearInterval(pings);
    for (const { reject } of waiting.splice(0)) reject(new Error('connection closed'));
  });
  socket.on('data', (chunk) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE()) {
      const body = rest.subarray(4, 4 + rest.readInt32BE());
      rest = rest.subarray(4 + body.length);
      if (body.readInt32BE() !== PING_XID) waiting.shift()?.resolve(body);
    }
  });

  const ask = (...parts) =>
    new Promise((resolve, reject) => {
      if (socket.destroyed) throw new Error('connection closed');
      waiting.push({ resolve, reject });
      socket.write(frame(...parts));
    });
  /** @returns undefined for the error that is allowed */
  async function call(op, allowed, path, ...parts) {
    const xid = ++lastXid;
    const reply = await ask(int(xid), int(op), sized(path), ...parts);
    const error = reply.readInt32BE(12);
    if (reply.readInt32BE() !== xid) throw new Error('a reply is out of order');
    if (error !== 0 && error !== allowed) throw new Error(`ZooKeeper error ${error}`);
    return error === 0 ? reply.subarray(16) : undefined;
  }
  async function recordAt(offset) {
    const reply = await call(OPS.getData, ERRORS.noNode, `/log/r${String(offset).padStart(10, '0')}`, NO_WATCH);
    return reply ? [{ offset, value: textOf(reply) }] : [];
  }

  try {
    await once(socket, 'connect');
    await ask(int(0), Buffer.alloc(8), int(SESSION_MS), Buffer.alloc(8), sized(Buffer.alloc(16)), Buffer.of(0));
    pings = setInterval(() => socket.write(frame(int(PING_XID), int(OPS.ping))), PING_MS);
    if (!(await call(OPS.exists, ERRORS.noNode, '/log', NO_WATCH)))
      await call(OPS.create, ERRORS.nodeExists, '/log', sized(''), OPEN_ACL, int(MODES.persistent));
  } catch (error) {
    socket.destroy();
    throw error;
  }
  return {
    async send(value) {
      const path = textOf(await call(OPS.create, 0, '/log/r', sized(value), OPEN_ACL, int(MODES.sequential)));
      return Number(path.slice('/log/r'.length));
    },
    async read(from) {
      const end = (await call(OPS.exists, 0, '/log', NO_WATCH)).readInt32BE(CVERSION_AT);
      for (let at = from; at < end; at += READ_RECORDS) {
        const reads = Array.from({ length: Math.min(READ_RECORDS, end - at) }, (_, i) => recordAt(at + i));
        const records = (await Promise.all(reads)).flat();
        if (records.length > 0) return records;
      }
      return [];
    },
    close: () => socket.destroy(),
  };
}
