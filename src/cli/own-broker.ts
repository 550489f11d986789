/** The command line of a broker built on the library: `varve node` plus that broker's flags. */
import { basename } from 'node:path';
import { Command } from 'commander';
import { VarveError } from '../errors/errors.js';
import { checkOptionNames } from '../errors/arguments.js';
import { shown } from '../errors/shown.js';
import {
  BROKERS,
  type BrokerProgram,
  type BrokerRow,
  type ListenerSetting,
  type LoadedBroker,
} from './brokers/table.js';
import { runningNode } from './node-command.js';
import { brokerSettings, KINDS, SETTINGS } from './settings.js';

/** @throws VarveError INVALID_ARGUMENT */
export function ownBrokerCommand(program: BrokerProgram): Command {
  const row = rowOf(program);
  const flags = [...SETTINGS, ...brokerSettings(row)].map(({ flag }) => flag.split(' ')[0]);
  const taken = flags.find((flag, i) => flags.indexOf(flag) < i);
  if (taken !== undefined) throw invalid(`the flag ${taken} exists already: choose another name`);
  const command = runningNode(new Command(basename(process.argv[1] ?? row.name)), [row]);
  for (const option of command.options)
    option.hideHelp(BROKERS.some(({ name }) => option.flags.startsWith(`--${name}-`)));
  return command.description(`run one node of a ${row.name} broker; it takes every flag of "varve node"`);
}

function rowOf(program: BrokerProgram): BrokerRow {
  checkOptionNames(program, ['name', 'machines', 'settings', 'start']);
  const { name, machines = {} } = program;
  if (typeof name !== 'string' || !/^[a-z][a-z0-9]{0,31}$/.test(name))
    throw invalid(`invalid name ${shown(name)}: expected up to 32 lower-case letters and digits, such as "redis"`);
  if (name === 'varve' || SETTINGS.some(({ key }) => key.split('.')[0] === name))
    throw invalid(`the name "${name}" is used by Varve: choose another`);
  if (typeof program.start !== 'function') throw invalid('start must be a function that calls startListener');
  const declared: NonNullable<BrokerProgram<Record<string, unknown>>['settings']> = { ...program.settings };
  const settings = Object.entries(declared).map(([option, setting]): ListenerSetting => {
    if (/^[a-z][a-zA-Z0-9]*$/.test(option) && Object.hasOwn(KINDS, setting?.kind))
      return [option, setting.kind, setting.help];
    throw invalid(
      `setting ${shown(option)}: expected a name in camel case and { kind, help }, with a kind of ${Object.keys(KINDS).join(', ')}`,
    );
  });
  const listen: LoadedBroker['listen'] = async (node, options) => {
    const part = (isOwn: boolean): object =>
      Object.fromEntries(Object.entries(options).filter(([option]) => Object.hasOwn(declared, option) === isOwn));
    const started = await program.start(node, part(false), part(true));
    if (started?.listener === undefined) throw invalid('start must return the result of startListener');
    return started.listener;
  };
  return {
    name,
    clients: `${name} clients`,
    settings,
    devFlags: [],
    load: async () => ({ machines, check: () => {}, listen }),
  };
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', `runBroker: ${message}`);
}
