/** Describes the types of everything that is replicated as a command or a setting, as one fact for each field and alternative. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { declaredTypes } from './declared-types.mjs';

/** Each replicated type, by the name that its facts begin with. The alternatives of a union of commands are told apart by their tags. */
const TYPES = {
  controller: ['controller/commands', 'Tagged<ControllerCommand>'],
  offsets: ['controller/position-state', 'PositionsCommand'],
  log: ['log/options', 'LogOptions'],
  partition: ['cluster/partition-settings', 'PartitionSettings'],
  queue: ['queue/contract/types', 'QueueSettings'],
  shard: ['queue/shard/shard-commands', 'ShardCommands'],
  topology: ['queue/topology/topology-machine', 'Listed<TopologyCommand>'],
  kafkaGroups: ['brokers/kafka/groups/machine/commands', 'Tagged<GroupCommand>'],
  kafkaTransactions: ['brokers/kafka/transactions/types', 'Tagged<TransactionCommand>'],
  rocketmqGroups: ['brokers/rocketmq/storage/group-machine', 'Tagged<GroupCommand>'],
  mqtt: ['brokers/mqtt/machine', 'Listed<MqttCommand>'],
  shares: ['share/share-machine', 'Tagged<ShareCommand>'],
  table: ['table-state/table-state', 'Listed<TableCommand>'],
  tableCalls: ['table-state/table-calls', 'Listed<Call>'],
};

/** @param root a built checkout */
export function replicatedShapes(root, scratch) {
  const members = Object.entries(TYPES).map(([name, [file, type]]) => {
    const imported = `import(${JSON.stringify(join(root, 'dist/src', `${file}.js`))}, { with: { 'resolution-mode': 'import' } })`;
    return `${name}: ${type.replace(/\b\w*(Commands?|Options|Settings|Call)\b/, `${imported}.$&`)};`;
  });
  const file = join(scratch, 'shapes.d.ts');
  const lines = [
    "type Tagged<Command extends { type: string }> = { [Each in Command as Each['type']]: Each };",
    'type Listed<Command extends readonly [string, ...unknown[]]> = { [Each in Command as Each[0]]: Each };',
    `export type Shapes = { ${members.join(' ')} };`,
    'export {};',
  ];
  writeFileSync(file, lines.join('\n'));
  const facts = declaredTypes(root, { varve: file }, scratch, () => true, { withInternals: true });
  return facts
    .filter((fact) => /^Shapes\.\S+: /.test(fact) && !fact.includes('.begin-level-'))
    .map((fact) => fact.slice('Shapes.'.length))
    .sort();
}
