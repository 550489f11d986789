import { Table } from 'varve/table';

// For a replicated table, pass { node, name } or { brokers, name }.
const table = new Table({ directory: './table' });
await table.put('session/ada', 'online', { ttlMs: 3_600_000 });
console.log(await table.get('session/ada')); // prints: online

// Revision 0 means that the key must be absent, so only the first user gets the name.
for (const user of ['ada', 'bob']) {
  await table.batchIf([{ key: 'name/root', revision: 0 }], [{ type: 'put', key: 'name/root', value: user }]);
}
console.log(await table.get('name/root')); // prints: ada
await table.close();
