/** RabbitMQ's clients on streams and hash exchanges. The brokers are those of the AMQP suite. */
import { join } from 'node:path';
import { mavenPackage } from '../../../dist/bench/peers/install.js';
import amqp, { JVM_FLAGS, python } from '../amqp/suite.mjs';

const SPRING_VERSION = '3.2.8';

export default {
  clients: [
    { name: 'amqplib', command: () => [process.execPath, 'amqplib.mjs'] },
    { ...python('faststream', '0.7.8', 'faststream_app.py', '[rabbit]'), isOptional: true },
    {
      name: 'spring',
      isOptional: true,
      package: mavenPackage(`spring-rabbit-${SPRING_VERSION}`, [
        `org.springframework.amqp:spring-rabbit:${SPRING_VERSION}`,
      ]),
      command: (folder) => ['java', ...JVM_FLAGS, '-cp', join(folder, 'libs', '*'), 'SpringScenarios.java'],
    },
  ],

  startVarve: amqp.startVarve,

  startReference(context) {
    process.env.RABBITMQ_ENABLED_PLUGINS = 'rabbitmq_stream,rabbitmq_consistent_hash_exchange,rabbitmq_sharding';
    return amqp.startReference(context);
  },
};
