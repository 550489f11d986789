// A listener checks its clients' deadlines one turn after its timer, when their input has been read. The node can freeze at any point.
import { generate } from 'mqtt-packet';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MqttConnection } from '../../../src/brokers/mqtt/connection.js';
import { listenMqtt, mqttMachines } from '../../../src/exports/mqtt.js';
import { systemEnvironment, turn } from '../../../src/system/environment.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';
import { startCluster } from '../../cluster/harness.js';

const PING = generate({ cmd: 'pingreq' });
const PUBLISH = generate({ cmd: 'publish', topic: 'late', payload: 'x', qos: 1, messageId: 1 }, { protocolVersion: 5 });

/** Connects a client to a node whose clock stands still, so that only `freeze` can make the client late. */
async function connect(keepalive: number) {
  const periodicTasks: (() => void)[] = [];
  let stoppedAt: number | undefined;
  let aheadMs = 0;
  const environment = {
    ...systemEnvironment,
    monotonic: () => stoppedAt ?? performance.now() + aheadMs,
    every(ms: number, task: () => void) {
      periodicTasks.push(task);
      return systemEnvironment.every(ms, task);
    },
  };
  const cluster = await startCluster(1, { machines: mqttMachines }, () => ({ environment }));
  periodicTasks.length = 0;
  const listener = await listenMqtt(cluster.node(1), { listen: { host: '127.0.0.1', port: 0 }, frameTimeoutMs: 1500 });
  onTestFinished(() => listener.close());
  await listener.ready;

  stoppedAt = performance.now();
  const client = await RawMqtt.open(`127.0.0.1:${listener.port}`, { keepalive });
  onTestFinished(() => {
    client.socket.destroy();
    [aheadMs, stoppedAt] = [stoppedAt - performance.now(), undefined];
  });
  return {
    client,
    fireTimers() {
      for (const task of periodicTasks) task();
    },
    freeze() {
      stoppedAt += 2000;
    },
  };
}

test.for([
  { deadline: 'keep-alive', keepalive: 1, sentEarly: 0 },
  { deadline: 'time for a frame', keepalive: 0, sentEarly: 4 },
])(
  "a freeze between the timer and the check does not use up a client's $deadline",
  async ({ keepalive, sentEarly }) => {
    const { client, fireTimers, freeze } = await connect(keepalive);
    client.send(Buffer.concat([PING, PUBLISH.subarray(0, sentEarly)]));
    expect(await client.next()).toMatchObject({ cmd: 'pingresp' });
    fireTimers();
    freeze();
    client.send(PUBLISH.subarray(sentEarly));
    expect(await client.next()).toMatchObject({ cmd: 'puback' });
  },
);

test("a client's keep-alive begins anew with the answer that it has waited for", async () => {
  const { client, fireTimers, freeze } = await connect(1);
  const { onFrame } = MqttConnection.prototype;
  vi.spyOn(MqttConnection.prototype, 'onFrame').mockImplementationOnce(function (...args) {
    const work = onFrame.apply(this, args);
    freeze();
    return work;
  });
  expect(await client.ask(PUBLISH)).toMatchObject({ cmd: 'puback' });
  fireTimers();
  await turn(systemEnvironment);
  expect(await client.ask(PING)).toMatchObject({ cmd: 'pingresp' });

  freeze();
  fireTimers();
  expect(await client.next()).toMatchObject({ cmd: 'disconnect' });
});
