// A listener checks its clients' deadlines one turn after its timer, when their input has been read. The node can freeze in that turn too.
import { generate } from 'mqtt-packet';
import { expect, onTestFinished, test } from 'vitest';
import { listenMqtt, mqttMachines } from '../../../src/exports/mqtt.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';
import { startCluster } from '../../cluster/harness.js';

const PING = generate({ cmd: 'pingreq' });
const PUBLISH = generate({ cmd: 'publish', topic: 'late', payload: 'x', qos: 1, messageId: 1 }, { protocolVersion: 5 });

test.for([
  { deadline: 'keep-alive', keepalive: 1, sentEarly: 0 },
  { deadline: 'time for a frame', keepalive: 0, sentEarly: 4 },
])(
  "a freeze between the timer and the check does not use up a client's $deadline",
  async ({ keepalive, sentEarly }) => {
    const periodicTasks: (() => void)[] = [];
    let stoppedAt: number | undefined;
    const environment = {
      ...systemEnvironment,
      monotonic: () => stoppedAt ?? performance.now(),
      every(ms: number, task: () => void) {
        periodicTasks.push(task);
        return systemEnvironment.every(ms, task);
      },
    };
    const cluster = await startCluster(1, { machines: mqttMachines }, () => ({ environment }));
    periodicTasks.length = 0;
    const listener = await listenMqtt(cluster.node(1), {
      listen: { host: '127.0.0.1', port: 0 },
      frameTimeoutMs: 1500,
    });
    onTestFinished(() => listener.close());
    await listener.ready;

    // The node's clock stands still, so that only the freeze can make the client late.
    stoppedAt = performance.now();
    onTestFinished(() => {
      stoppedAt = undefined;
    });
    const client = await RawMqtt.open(`127.0.0.1:${listener.port}`, { keepalive });
    onTestFinished(() => void client.socket.destroy());
    client.socket.write(Buffer.concat([PING, PUBLISH.subarray(0, sentEarly)]));
    expect(await client.next()).toMatchObject({ cmd: 'pingresp' });

    for (const task of periodicTasks) task();
    stoppedAt += 2000;
    client.socket.write(PUBLISH.subarray(sentEarly));
    expect(await client.next()).toMatchObject({ cmd: 'puback' });
  },
);
