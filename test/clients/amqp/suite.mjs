/**
 * RabbitMQ's clients. Against Varve, each new connection of a scenario goes to the next node.
 *
 * `frames` is not a library: it sends malformed frames and boundary values through the project's codec.
 */
import { join } from 'node:path';
import { GO, install, mavenPackage, runTool } from '../../../dist/bench/peers/install.js';
import { rabbitmq } from '../../../dist/bench/peers/rabbitmq.js';
import { startDevCluster } from '../dev-cluster.mjs';

export const python = (name, version, script, extras = '', more = []) => ({
  name,
  package: {
    folder: `${name}-${version}`,
    toolchain: { programs: ['python3'], install: 'install Python 3 with pip' },
    build: (folder) =>
      runTool('python3', ['-m', 'pip', 'install', '--target', '.', `${name}${extras}==${version}`, ...more], folder),
  },
  command: (folder) => ['env', `PYTHONPATH=${folder}`, 'python3', '-B', script],
});

/** These runs are too short for the optimizing compiler to pay off. */
export const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx256m'];

const NEST_VERSION = '12.6.3';
const NEST_PACKAGES = [
  ...['common', 'core', 'microservices'].map((name) => `@nestjs/${name}@${NEST_VERSION}`),
  ...['amqplib@2.4.4', 'amqp-connection-manager@4.1.15', 'reflect-metadata@0.2.2', 'rxjs@7.8.2'],
];

export default {
  clients: [
    { name: 'amqplib', command: () => [process.execPath, 'amqplib/main.mjs'] },
    { name: 'frames', command: () => [process.execPath, 'frames.mjs'] },
    python('pika', '1.5.2', 'pika_client.py'),
    {
      name: 'java',
      isOptional: true,
      package: mavenPackage('amqp-client-5.38.0', ['com.rabbitmq:amqp-client:5.38.0']),
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'Scenarios.java'],
    },
    // Go downloads the module of go/go.mod into its own cache.
    { name: 'go', isOptional: true, needs: GO, command: () => ['go', 'run', '-C', 'go', '-buildvcs=false', '.'] },
    { ...python('celery', '5.7.0', 'celery_app.py'), isOptional: true },
    { ...python('nameko', '2.14.1', 'nameko_app.py', '', ['setuptools<80']), isOptional: true },
    {
      name: 'nestjs',
      isOptional: true,
      package: {
        folder: `nestjs-${NEST_VERSION}`,
        toolchain: { programs: ['npm'], install: 'install npm' },
        build: (folder) => runTool('npm', ['install', '--prefix', '.', ...NEST_PACKAGES], folder),
      },
      command: (folder) => [process.execPath, 'nestjs.mjs', folder],
    },
  ],

  startVarve: async (context) => (await startDevCluster('--amqp', context)).join(','),

  /** Uses only one of the three nodes: across nodes, RabbitMQ's counts and orders depend on timing. */
  async startReference(context) {
    if (rabbitmq.find() === undefined) install(rabbitmq.server, context.say);
    const [{ address }] = await rabbitmq.start(rabbitmq.find(), context);
    return new URL(address).host;
  },
};
