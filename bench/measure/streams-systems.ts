/** The servers that `npm run measure -- streams` compares. Each is one process on loopback, which fsyncs before it answers. */
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { Cleanup } from '../../harness/cleanup.js';
import { compiled } from '../../harness/package-root.js';
import { Table } from '../../src/table/main.js';
import { install } from './adapters/backends.js';

const NATS_CLIENT = '@nats-io/transport-node';
const NATS_CODES = { conflicts: [10071, 10164], endsOfRead: [204, 404] };
const NATS_TIMEOUT_MS = 600_000;
const REWRITE_POLL_MS = 100;

export interface NewRecord {
  readonly stream: string;
  /** The record's position in its stream, counted from 1. */
  readonly number: number;
  readonly value: Buffer;
}

/** A token is whatever number a system needs to append after a record. */
export interface StreamsClient {
  /** Stores records of different streams with one fsync. @returns their tokens */
  load(records: readonly NewRecord[]): Promise<number[]>;
  /** @returns the new token; false unless `token` is that of the stream's last record */
  appendIf(stream: string, token: number, value: Buffer): Promise<number | false>;
  /** @param most no less than the stream's length */
  read(stream: string, most: number): Promise<Buffer[]>;
  /**
   * Deletes `streams`, which are all the streams whose names begin with `digit`. A server that does not free their disk space by itself is
   * asked to do so.
   */
  remove(digit: number, streams: readonly string[]): Promise<unknown>;
  close(): unknown;
}

export interface System {
  /** The server's command line. It runs in `folder`, and keeps its data in the folder `data` there. */
  command(port: number, folder: string): string[];
  connect(port: number, isNew: boolean): Promise<StreamsClient>;
}

/** @param root the package whose node runs; default: this one */
export function varve(root?: string): System {
  return {
    command: (port) => [
      process.execPath,
      root === undefined ? compiled('src/cli/main.js') : resolve(root, 'dist/src/cli/main.js'),
      ...`node --id 1 --cluster-id measure --listen 127.0.0.1:${port} --data data --format-if-missing`.split(' '),
    ],
    async connect(port) {
      const table = new Table<string, Buffer>({ brokers: [`127.0.0.1:${port}`], name: 'kv', valueEncoding: 'buffer' });
      await table.open();
      const streams = table.streams('s');
      return {
        async load(records) {
          const ends = await streams.append(records.map(({ stream, value }) => ({ stream, values: [value] })));
          return ends === false ? [] : ends.map(({ last }) => last);
        },
        async appendIf(stream, expectedLast, value) {
          const ends = await streams.append([{ stream, values: [value], expectedLast }]);
          return ends && ends[0]!.last;
        },
        read: async (stream) => (await streams.read(stream)).map(({ value }) => value),
        remove: (_, names) => Promise.all(names.map((name) => streams.delete(name))),
        close: () => table.close(),
      };
    },
  };
}

export function redis(): System {
  return {
    command: (port) => [
      'redis-server',
      ...`--bind 127.0.0.1 --port ${port} --dir data --appendonly yes --appendfsync always --save`.split(' '),
      '',
    ],
    async connect(port) {
      const link = new Redis(port, '127.0.0.1', {
        lazyConnect: true,
        retryStrategy: () => null,
        maxLoadingRetryTime: 50,
      });
      link.on('error', () => {});
      await link.connect();
      return {
        async load(records) {
          const batch = link.multi();
          for (const { stream, number, value } of records) batch.xadd(stream, `0-${number}`, 'v', value);
          for (const [error] of (await batch.exec())!) if (error) throw error;
          return records.map(({ number }) => number);
        },
        // Redis refuses an entry id that does not exceed the stream's last one. So a stale token fails, but one that is too high does not.
        appendIf: (stream, token, value) =>
          link.xadd(stream, `0-${token + 1}`, 'v', value).then(
            () => token + 1,
            (error: Error) => (/equal or smaller/.test(error.message) ? false : Promise.reject(error)),
          ),
        read: async (stream) => (await link.xrangeBuffer(stream, '-', '+')).map(([, [, value]]) => value!),
        async remove(digit, streams) {
          await Promise.all(streams.map((stream) => link.del(stream)));
          if (digit < 9) return;
          // Redis refuses BGREWRITEAOF during an automatic rewrite. That rewrite is not enough, since it may still copy the deleted
          // streams.
          while ((await link.info('persistence')).includes('aof_rewrite_in_progress:1')) await delay(REWRITE_POLL_MS);
          await link.bgrewriteaof();
        },
        close: () => link.disconnect(),
      };
    },
  };
}

interface NatsMessage {
  readonly data: Uint8Array;
  readonly headers?: { readonly code: number; readonly status: string };
}

export function nats(cleanup: Cleanup): System {
  const folder = cleanup.folder();
  install([`${NATS_CLIENT}@3.4.0`], folder);
  const { connect, createInbox, headers } = createRequire(join(folder, 'package.json'))(NATS_CLIENT);
  const withHeaders = (fields: Record<string, unknown>): object => {
    const all = headers();
    for (const [name, value] of Object.entries(fields)) all.set(name, String(value));
    return { headers: all };
  };
  return {
    command(port, home) {
      const settings = `listen: 127.0.0.1:${port}\njetstream { store_dir: data, sync_interval: always }\n`;
      writeFileSync(join(home, 'nats.conf'), settings);
      return ['nats-server', '-c', 'nats.conf'];
    },
    async connect(port, isNew) {
      const link = await connect({ servers: `127.0.0.1:${port}`, reconnect: false });
      const ask = async (subject: string, body: string | Buffer, options = {}): Promise<{ seq: number }> => {
        const answer = (await link.request(subject, body, { ...options, timeout: NATS_TIMEOUT_MS })).json();
        if (answer.error) throw Object.assign(new Error(answer.error.description), { code: answer.error.err_code });
        return answer;
      };
      const config = { name: 'S', subjects: ['s.>'], storage: 'file', allow_direct: true, allow_atomic: true };
      await (isNew ? ask('$JS.API.STREAM.CREATE.S', JSON.stringify(config)) : ask('$JS.API.STREAM.INFO.S', '')).catch(
        (error) => link.close().then(() => Promise.reject(error)),
      );
      let batches = 0;
      return {
        // Only an atomic batch shares an fsync. Its headers are stored with each record.
        async load(records) {
          const id = (++batches).toString(36);
          const fields = (i: number): Record<string, unknown> => ({
            'Nats-Batch-Id': id,
            'Nats-Batch-Sequence': i + 1,
          });
          const last = records.length - 1;
          for (const [i, { stream, value }] of records.slice(0, last).entries())
            link.publish(`s.${stream}`, value, withHeaders(fields(i)));
          const { stream, value } = records[last]!;
          const { seq } = await ask(`s.${stream}`, value, withHeaders({ ...fields(last), 'Nats-Batch-Commit': 1 }));
          return records.map((_, i) => seq - last + i);
        },
        appendIf: (stream, token, value) =>
          ask(`s.${stream}`, value, withHeaders({ 'Nats-Expected-Last-Subject-Sequence': token })).then(
            ({ seq }) => seq,
            (error) => (NATS_CODES.conflicts.includes(error.code) ? false : Promise.reject(error)),
          ),
        // A batch of direct gets needs no consumer. A status message ends it.
        read: (stream, most) =>
          new Promise((resolve, reject) => {
            const values: Buffer[] = [];
            const reply = createInbox();
            const subscription = link.subscribe(reply, {
              callback(error: Error | null, { data, headers: status }: NatsMessage): void {
                if (!error && !status?.code) return void values.push(Buffer.from(data));
                subscription.unsubscribe();
                if (!error && NATS_CODES.endsOfRead.includes(status!.code)) resolve(values);
                else reject(error ?? new Error(status!.status));
              },
            });
            const request = JSON.stringify({ seq: 1, next_by_subj: `s.${stream}`, batch: most });
            link.publish('$JS.API.DIRECT.GET.S', request, { reply });
          }),
        // Purging each subject by itself would take too long.
        remove: (digit) => ask('$JS.API.STREAM.PURGE.S', JSON.stringify({ filter: `s.${digit}.*` })),
        close: () => link.close(),
      };
    },
  };
}
