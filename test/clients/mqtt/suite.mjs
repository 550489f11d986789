/**
 * MQTT's clients. The address is `MQTT;AMQP;MQTT over WebSocket;STOMP over WebSocket`, each the `host:port` of every node, separated
 * by commas. Against Varve, each new connection goes to the next node.
 */
import { existsSync, realpathSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { install, runTool } from '../../../dist/bench/peers/install.js';
import { rabbitmq } from '../../../dist/bench/peers/rabbitmq.js';
import { startServer } from '../../../dist/bench/peers/server.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { STOMPJS } from '../activemq/suite.mjs';
import { startDevCluster } from '../dev-cluster.mjs';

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
  async startReference({ folder, cleanup, say }) {
    if (rabbitmq.find() === undefined) install(rabbitmq.server, say);
    const [mapper, distribution, ...ports] = await freePorts(6);
    const settings = [
      `mqtt.listeners.tcp.1 = 127.0.0.1:${ports[0]}`,
      `listeners.tcp.1 = 127.0.0.1:${ports[1]}`,
      ...['web_mqtt', 'web_stomp'].map((name, i) => `${name}.tcp.ip = 127.0.0.1\n${name}.tcp.port = ${ports[2 + i]}`),
      'stomp.listeners.tcp = none\ndistribution.listener.interface = 127.0.0.1\nlog.console = true\n',
    ];
    writeFileSync(join(folder, 'rabbitmq.conf'), settings.join('\n'));
    writeFileSync(join(folder, 'plugins'), '[rabbitmq_web_mqtt,rabbitmq_web_stomp].\n');
    const env = {
      HOME: folder,
      PATH: `${dirname(rabbitmq.find())}${delimiter}${process.env.PATH}`,
      ERL_EPMD_ADDRESS: '127.0.0.1',
      ERL_EPMD_PORT: `${mapper}`,
      RABBITMQ_DIST_PORT: `${distribution}`,
      RABBITMQ_NODENAME: 'varve-mqtt@localhost',
      RABBITMQ_CONF_ENV_FILE: join(folder, 'none'),
      RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
      RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
      RABBITMQ_MNESIA_BASE: join(folder, 'data'),
      RABBITMQ_LOG_BASE: folder,
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '+sbwt none +sbwtdcpu none +sbwtdio none',
    };
    const command = [join(dirname(realpathSync(rabbitmq.find())), 'rabbitmq-server'), rabbitmq.find()].find(existsSync);
    startServer({ name: 'epmd', command: 'epmd', args: [], env, folder }, cleanup);
    await startServer({ name: 'rabbitmq', command, args: [], env, folder }, cleanup).logged('Server startup complete');
    return ports.map((port) => hosts([port])).join(';');
  },
};
