/** `PROCESSES=1`: amqplib under load against `varve dev`, while each node in turn is killed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import amqp from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../../harness/free-ports.js';
import { compiled } from '../../../harness/package-root.js';
import { publish } from '../../clients/amqp/amqplib/session.mjs';
import { temporaryDirectory } from '../../temporary-directory.js';

const QUEUES = ['a', 'b', 'c', 'd'];
const WINDOW = 50;
/** Confirms between two kills. */
const PROGRESS = 2000;

test.runIf(process.env.PROCESSES)(
  'killed nodes lose no confirmed message, keep order and flag repeats',
  { timeout: 600_000 },
  async () => {
    const ports = await freePorts(6, { consecutive: true });
    const flags = ['--json', '--data', temporaryDirectory(), '--port', ports[0], '--amqp', ports[3]];
    const dev = spawn(process.execPath, [compiled('src/cli/main.js'), 'dev', ...flags], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const exited = once(dev, 'exit');
    let isRunning = true;
    onTestFinished(async () => {
      isRunning = false;
      dev.kill();
      await exited;
    });
    const { amqp: addresses, pids } = JSON.parse((await once(createInterface({ input: dev.stdout }), 'line'))[0]);

    /** Runs `work` on a channel of one node, and again whenever the connection is lost. */
    const keep = async (address, work) => {
      for (; isRunning; await sleep(100)) {
        try {
          const connection = (await amqp.connect(`amqp://${address}`, { noDelay: true })).on('error', () => {});
          const closed = new Promise((resolve) => connection.once('close', resolve));
          await work((await connection.createConfirmChannel()).on('error', () => {}));
          await closed;
        } catch {}
      }
    };

    const confirmed = new Set();
    const delivered = new Set();
    const firstDeliveries = new Set();
    const faults = [];
    let channels = 0;
    let isPublishing = true;
    const produce = async (channel) => {
      const id = ++channels;
      for (const queue of QUEUES) await channel.assertQueue(queue);
      for (let n = 0; isPublishing; await sleep(20)) {
        const send = async (key) => {
          const queue = QUEUES[n++ % QUEUES.length];
          if ((await publish(channel, '', queue, key, { persistent: true })) === 'ack') confirmed.add(key);
        };
        await Promise.all(Array.from({ length: WINDOW }, () => send(`${id} ${n}`)));
      }
    };
    const consume = async (channel) => {
      await channel.prefetch(WINDOW);
      for (const queue of QUEUES) {
        const latest = new Map();
        await channel.assertQueue(queue);
        await channel.consume(queue, (message) => {
          const key = `${message.content}`;
          const [id, n] = key.split(' ').map(Number);
          if (!message.fields.redelivered) {
            if (firstDeliveries.has(key)) faults.push(`${key} was repeated without the flag`);
            if (n <= latest.get(id)) faults.push(`${key} came after ${latest.get(id)}`);
            firstDeliveries.add(key);
            latest.set(id, n);
          }
          delivered.add(key);
          channel.ack(message);
        });
      }
    };
    for (const address of addresses) for (const work of [produce, consume]) void keep(address, work);

    const wait = async (condition) => {
      while (!condition()) await sleep(50);
    };
    for (const pid of [...pids, undefined]) {
      const goal = confirmed.size + PROGRESS;
      await wait(() => confirmed.size >= goal);
      if (pid === undefined) break;
      const before = channels;
      process.kill(pid, 'SIGKILL');
      await wait(() => channels > before);
    }
    isPublishing = false;
    const missing = () => [...confirmed].filter((key) => !delivered.has(key));
    await expect.poll(missing, { timeout: 120_000, interval: 200 }).toEqual([]);
    expect(faults).toEqual([]);
  },
);
