// A table of one PostgreSQL server, used as a log. Needs the server, its pg_config on the PATH, and `npm install pg`.
import { execFileSync } from 'node:child_process';
import pg from 'pg';

const bin = execFileSync('pg_config', ['--bindir'], { encoding: 'utf8' }).trim();
// A sequence would not do: its numbers can commit out of order, and a reader at the tail would skip them.
const APPEND = `INSERT INTO log SELECT (SELECT coalesce(max(id), 0) FROM log) + n, value
  FROM unnest($1::text[]) WITH ORDINALITY AS batch (value, n)`;

export default {
  nodes: 1,
  // The last three do not keep the default promises, and fail.
  settings: { 'fsync=on': {}, 'synchronous_commit=off': {}, 'fsync=off': {}, 'full_page_writes=off': {} },
  user: 'postgres',
  // On SIGTERM the server waits for its clients to leave.
  stopSignal: 'SIGINT',

  prepare: ({ node }) => [
    `${bin}/initdb`,
    '-D',
    node.data,
    '-U',
    'torture',
    '--auth=trust',
    '--no-sync',
    '--no-locale',
  ],

  command: ({ node, setting }) => [
    ...[`${bin}/postgres`, '-D', node.data, '-h', node.host, '-p', node.port, '-k', '', '-c', setting],
    // With the default, a server that is killed leaves files in /dev/shm.
    ...['-c', 'dynamic_shared_memory_type=sysv', '-c', 'log_min_error_statement=panic'],
  ],

  async connect({ node }) {
    const client = new pg.Client({ host: node.host, port: node.port, user: 'torture', database: 'postgres' });
    await client.on('error', () => {}).connect();
    await client.query('CREATE TABLE IF NOT EXISTS log (id int PRIMARY KEY, value text)').catch(async (error) => {
      await client.end();
      throw error;
    });
    // The sends that arrive during one commit share the next.
    const batch = [];
    let committed = Promise.resolve();
    let commits = 0;
    const commit = async () => {
      // Only a checkpoint overwrites the table's pages, and by itself none would come within a run.
      if (++commits % 10 === 0) await client.query('CHECKPOINT');
      await client.query(APPEND, [batch.splice(0)]);
    };
    return {
      async send(value) {
        if (batch.push(value) === 1) committed = committed.then(commit);
        await committed;
      },
      read: async (from) =>
        (await client.query('SELECT id AS offset, value FROM log WHERE id >= $1 ORDER BY id LIMIT 500', [from])).rows,
      close: () => client.end(),
    };
  },
};
