/**
 * MQTT's clients. The address is `MQTT;AMQP;MQTT over WebSocket;STOMP over WebSocket`, each the `host:port` of every node, separated
 * by commas. Against Varve, each new connection goes to the next node.
 */
import { runTool } from '../../../dist/bench/peers/install.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { STOMPJS } from '../activemq/suite.mjs';
import { startDevCluster } from '../dev-cluster.mjs';
import { startSingleRabbitmq } from '../single-rabbitmq.mjs';

const PAHO = {
  folder: 'paho-mqtt-2.1.0',
  toolchain: { programs: ['python3'], install: 'install Python 3 with pip' },
  build: (folder) => runTool('python3', ['-m', 'pip', 'install', '--target', '.', 'paho-mqtt==2.1.0'], folder),
};

const hosts = (ports) => ports.map((port) => `127.0.0.1:${port}`).join();

export default {
  clients: [
    { name: 'mqttjs', command: () => [process.execPath, 'mqttjs.mjs'] },
    {
      name: 'paho',
      package: PAHO,
      command: (folder) => ['env', `PYTHONPATH=${folder}`, 'python3', '-B', 'paho_client.py'],
    },
    {
      name: 'mosquitto',
      isOptional: true,
      needs: { programs: ['mosquitto_sub'], install: 'Debian: apt-get install mosquitto-clients' },
      command: () => ['bash', 'mosquitto.sh'],
    },
    {
      name: 'chromium',
      isOptional: true,
      package: STOMPJS,
      needs: { programs: ['chromium'], install: 'Debian: apt-get install chromium' },
      command: (folder) => [process.execPath, 'chromium.mjs', folder],
    },
  ],

  async startVarve(context) {
    const ports = await freePorts(6, { consecutive: true });
    const [amqp, stomp] = [ports.slice(0, 3), ports.slice(3)];
    const mqtt = await startDevCluster('--mqtt', context, ['--amqp', `${amqp[0]}`, '--stomp', `${stomp[0]}`]);
    return `${mqtt};${hosts(amqp)};${mqtt};${hosts(stomp)}`;
  },

  /** One node, since RabbitMQ keeps retained messages on the node that received them. */
  async startReference(context) {
    const ports = await freePorts(4);
    const settings = [
      `mqtt.listeners.tcp.1 = 127.0.0.1:${ports[0]}`,
      `listeners.tcp.1 = 127.0.0.1:${ports[1]}`,
      ...['web_mqtt', 'web_stomp'].map((name, i) => `${name}.tcp.ip = 127.0.0.1\n${name}.tcp.port = ${ports[2 + i]}`),
      'stomp.listeners.tcp = none',
    ];
    const server = await startSingleRabbitmq(context, settings, ['rabbitmq_web_mqtt', 'rabbitmq_web_stomp']);
    await server.logged('Server startup complete');
    return ports.map((port) => hosts([port])).join(';');
  },
};
