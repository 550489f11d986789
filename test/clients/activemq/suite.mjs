/**
 * ActiveMQ's clients. The address is the `host:port` of each node's OpenWire listener, separated by commas, and after a semicolon
 * the same for STOMP. Against Varve, each new
 * connection of a Java scenario goes to the next node.
 *
 * `joram` is the JMS conformance suite of the JORAM project, with the last client for `javax.jms`.
 */
import { delimiter, join } from 'node:path';
import { ACTIVEMQ_CLIENT, activemq, startActiveMq } from '../../../dist/bench/peers/activemq.js';
import { install, mavenPackage, runTool } from '../../../dist/bench/peers/install.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { startDevCluster } from '../dev-cluster.mjs';

/** These runs are too short for the optimizing compiler to pay off. */
const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m'];

const JORAM = mavenPackage('joram-jms-tests-1.0', [
  'org.fusesource.joram-jms-tests:joram-jms-tests:1.0',
  'org.apache.activemq:activemq-client:5.19.1',
  'junit:junit:4.13.2',
]);

export const STOMPJS = {
  folder: 'stompjs-7.5.0',
  toolchain: { programs: ['npm'], install: 'install npm' },
  build: (folder) =>
    runTool('npm', ['install', '--prefix', '.', '@stomp/stompjs@7.5.0', '@stomp/tcp-wrapper@1.0.1'], folder),
};

const jars = (folder) => join(folder, 'libs', '*');

/** The suite loads its adapter by name, so that must be on the class path. */
function joram(folder) {
  runTool('javac', ['-cp', jars(folder), '-d', folder, 'joram/Joram.java'], import.meta.dirname);
  return ['java', ...JVM_FLAGS, '-cp', [jars(folder), folder, 'joram'].join(delimiter), 'Joram'];
}

export default {
  clients: [
    {
      name: 'java',
      package: ACTIVEMQ_CLIENT,
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', jars(folder), 'Scenarios.java'],
    },
    { name: 'stomp', package: STOMPJS, command: (folder) => [process.execPath, 'stomp.mjs', folder] },
    { name: 'joram', package: JORAM, command: joram, isOptional: true },
  ],

  async startVarve(context) {
    const stomp = await freePorts(3, { consecutive: true });
    const openwire = await startDevCluster('--openwire', context, ['--stomp', `${stomp[0]}`]);
    return `${openwire};${stomp.map((port) => `127.0.0.1:${port}`)}`;
  },

  async startReference(context) {
    const home = install(activemq.server, context.say);
    const { openwire, stomp } = await startActiveMq(home, context, [...JVM_FLAGS, '-DallFeatures=true']);
    return `${openwire};${stomp}`;
  },
};
