import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { beforeEach, expect, test } from 'vitest';
import { ClientProcesses } from '../../bench/clients/client-processes.js';
import { LocalClients, type Target } from '../../bench/clients/clients.js';
import { processesWith, procFile, SOURCE } from './support.js';

const DEADLINE_MS = 60_000;

/** A fake baseline server that holds its answers until the test releases them. */
class HeldFloor {
  readonly server: Server = createServer((socket) => this.#take(socket));
  readonly #answers: (() => void)[] = [];
  #isHeld = true;

  answer(): void {
    this.#isHeld = false;
    for (const answer of this.#answers) answer();
  }

  #take(socket: Socket): void {
    let frames = 0;
    let bytes: Buffer = Buffer.alloc(0);
    const answer = () => {
      const count = Buffer.alloc(4);
      count.writeUInt32LE(frames);
      socket.write(count);
    };
    this.#answers.push(answer);
    socket.on('error', () => {});
    socket.on('data', (chunk) => {
      bytes = Buffer.concat([bytes, chunk]);
      while (bytes.length >= 4 && bytes.length >= 4 + bytes.readUInt32LE(0)) {
        bytes = bytes.subarray(4 + bytes.readUInt32LE(0));
        frames += 1;
      }
      if (!this.#isHeld) answer();
    });
  }
}

/** Lists the load generator processes that this process has started. */
function clientPids(): number[] {
  return processesWith('client-process.js').filter((pid) =>
    procFile(pid, 'status').includes(`\nPPid:\t${process.pid}\n`),
  );
}

let floor: HeldFloor;
let target: Target;

beforeEach(async () => {
  floor = new HeldFloor();
  floor.server.listen(0, '127.0.0.1');
  await once(floor.server, 'listening');
  target = { kind: 'floor', port: (floor.server.address() as AddressInfo).port };
  return () => void floor.server.close();
});

test('a load that is closed after a failure sends nothing to its closed producers', async () => {
  const clients = await LocalClients.open(target, SOURCE, { producers: 2, window: 4 });
  await clients.close();
  expect(clients.ledger.sent).toBe(8);
});

test('a client process that ends by itself fails the measurement, and the others are closed', async () => {
  const clients = await ClientProcesses.open(2, target, SOURCE, { producers: 2, window: 4 }, {});
  const [first] = clientPids();
  // SIGSTOP keeps the process from finishing the measurement before it is killed.
  process.kill(first!, 'SIGSTOP');
  const measuring = clients.measure(10);
  process.kill(first!, 'SIGKILL');
  await expect(measuring).rejects.toThrow('a client process exited unexpectedly (SIGKILL)');
  await clients.close();
  expect(clientPids()).toEqual([]);
});

test('a record due in the measured interval and acknowledged after it counts with its latency', async () => {
  const clients = await ClientProcesses.open(2, target, SOURCE, { producers: 2, window: 4 }, {});
  try {
    const measured = await clients.measure(50);
    expect(measured.records).toBe(0);
    floor.answer();
    expect(await clients.drain(DEADLINE_MS)).toBe(true);
    expect(measured.latency.totalCount).toBe(8);
  } finally {
    await clients.close();
  }
});
