/** Starts one RabbitMQ node, apart from any other on the machine. */
import { existsSync, realpathSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { install } from '../../dist/bench/peers/install.js';
import { rabbitmq } from '../../dist/bench/peers/rabbitmq.js';
import { startServer } from '../../dist/bench/peers/server.js';
import { freePorts } from '../../dist/harness/free-ports.js';

/** @param settings lines of rabbitmq.conf @returns the node's process, which logs "Server startup complete" when it is ready */
export async function startSingleRabbitmq({ folder, cleanup, say }, settings, plugins) {
  if (rabbitmq.find() === undefined) install(rabbitmq.server, say);
  const [mapper, distribution] = await freePorts(2);
  const common = ['distribution.listener.interface = 127.0.0.1', 'log.console = true', ''];
  writeFileSync(join(folder, 'rabbitmq.conf'), [...settings, ...common].join('\n'));
  writeFileSync(join(folder, 'plugins'), `[${plugins}].\n`);
  const env = {
    HOME: folder,
    PATH: `${dirname(rabbitmq.find())}${delimiter}${process.env.PATH}`,
    ERL_EPMD_ADDRESS: '127.0.0.1',
    ERL_EPMD_PORT: `${mapper}`,
    RABBITMQ_DIST_PORT: `${distribution}`,
    RABBITMQ_NODENAME: 'varve-reference@localhost',
    RABBITMQ_CONF_ENV_FILE: join(folder, 'none'),
    RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
    RABBITMQ_MNESIA_BASE: join(folder, 'data'),
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '+sbwt none +sbwtdcpu none +sbwtdio none',
  };
  const command = [join(dirname(realpathSync(rabbitmq.find())), 'rabbitmq-server'), rabbitmq.find()].find(existsSync);
  startServer({ name: 'epmd', command: 'epmd', args: [], env, folder }, cleanup);
  return startServer({ name: 'rabbitmq', command, args: [], env, folder }, cleanup);
}
