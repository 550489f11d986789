/** `npm run measure -- <name>`: the programs behind the capacity figures in the docs. Each parses its own flags. */
import { Argument } from 'commander';
import { script } from '../../harness/script.js';

const PROGRAMS = {
  results: 'the tables of the results page, from saved results or measured again',
  advice: "the benchmark's advice, followed with Kafka's Java producer and librdkafka on Varve and on Kafka",
  survey: 'time, memory and accuracy of the survey of 400 topics on three Kafka brokers',
  migrate: 'rate and memory of varve migrate against MirrorMaker 2, also with 1,000 partitions',
  switch: 'time and reads of varve migrate switch for a verified topic of 5 GB, and for a tenth of it',
  risks: 'each risk that the survey names, shown by its fault on Kafka, with and without the printed fix',
  partitions: 'idle cost, CPU per record, producer pauses and restart time with many partitions',
  cores: 'a node for each core: idle cost, CPU under the same load, and throughput on one core and on two',
  emulation: 'the emulated disk and link against arithmetic',
  volume: "the records' share of a slow volume, against Kafka's",
  'queue-size': 'memory and disk of a backlog, of delayed messages, of many queues and of one old message',
  'mqtt-sessions': 'memory of 10,000 idle MQTT sessions',
  reconnect: '12,000 MQTT devices that log in at once over TLS, against a bare TLS server',
  table: 'puts of a table against etcd and classic-level; memory and disk of a million keys',
  streams: 'CPU, memory and disk of a million records in small streams, against NATS and Redis',
  adapters: 'Socket.IO and Aedes on Varve and on Redis; recovery of 10,000 sockets',
  jobs: "a worker's jobs a second and their p99, on Varve and on BullMQ",
  operations: 'the time of one read, put, job, message or command, on Varve and on a peer',
  'amqp-perftest': "RabbitMQ's PerfTest on RabbitMQ and on Varve: rate, server CPU per message and p99",
};

const help = Object.entries(PROGRAMS).map(([name, about]) => `  ${name.padEnd(14)} ${about}`);
const [name] = script('measure', 'measure the capacity of a node (npm run measure -- <name> --help)')
  .addArgument(new Argument('<name>', 'what to measure').choices(Object.keys(PROGRAMS)))
  .addHelpText('after', `\n${help.join('\n')}`)
  .showHelpAfterError()
  .parse(process.argv.splice(2, 1), { from: 'user' }).args;
await import(`./${name}.js`);
