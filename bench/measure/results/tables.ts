/** The tables of the results page. Measuring all of them takes about an hour and a half, so a new table has to replace an existing one. */
import { ratio } from '../../../harness/report/format.js';
import { median } from '../../../harness/statistics.js';
import { VarveError } from '../../../src/errors/errors.js';
import { kafka } from '../../peers/kafka.js';
import { nats } from '../../peers/nats.js';
import { rabbitmq } from '../../peers/rabbitmq.js';
import { redis } from '../../peers/redis.js';
import type { VolumeResult } from '../volume/volume-share.js';
import { figure, LEAD_ROUNDS, ratioOfRounds } from './cells.js';
import type { TableDefinition } from './definition.js';
import { PRODUCTION, REREADS, SUSTAINED } from './kafka-tables.js';
import { OPERATIONS } from './operations-table.js';
import type { JobsResult, PerfTestResult, ReconnectResult } from './program-results.js';

const START: TableDefinition = {
  name: 'start',
  heading: 'What acks and flush cost',
  minutes: 5,
  servers: [],
  runs: [{ program: 'varve', words: 'bench --preset start', trial: '--acks all --flush sync', output: '--markdown' }],
  findings([report]) {
    const [verdict] = report!.split('\n');
    if (!verdict!.endsWith('all guarantees held'))
      throw new VarveError('INVALID_ARGUMENT', `the benchmark's report begins with "${verdict}"; repeat the run`);
    // The report's first table is that of acks and flush, and the paragraph after it is its note.
    const [, table, note] = /^((?:\|.*\n)+)\n(.*)/m.exec(report!)!;
    const [head, rule, ...rows] = table!
      .trimEnd()
      .split('\n')
      .map((line) => line.slice(2, -2).split(' | '));
    const leftColumns = rule!.filter((each) => !each.endsWith(':')).length;
    return { peer: null, method: note!, cells: [head!, ...rows], leftColumns };
  },
};

const RECONNECT: TableDefinition = {
  name: 'reconnect',
  heading: 'Reconnecting devices',
  minutes: 4,
  servers: [],
  runs: ['reconnect', 'reconnect --user-each'].map((words) => ({
    program: 'measure',
    words,
    trial: '--count 100',
    output: '--json',
  })),
  findings: (outputs) => ({
    peer: 'the baseline',
    method: 'Each row is one run.',
    cells: [
      [
        'Users',
        'Attempts per device',
        'Until all are in',
        "Share of the baseline's rate",
        "The node's CPU ms per device",
      ],
      ...outputs.map((json) => {
        const { devices, userEach, varve, bare } = JSON.parse(json) as ReconnectResult;
        return [
          userEach ? 'One each' : 'One for all',
          figure(varve.attempts / devices),
          varve.connected < devices ? `${devices - varve.connected} gave up` : `${varve.seconds.toFixed(0)} s`,
          ratio(varve.perSecond / bare!.perSecond),
          varve.cpuMsPerDevice.toFixed(1),
        ];
      }),
    ],
    leftColumns: 1,
  }),
};

const RABBITMQ: TableDefinition = {
  name: 'rabbitmq',
  heading: "RabbitMQ's clients",
  minutes: 4,
  servers: [rabbitmq.server!],
  runs: [{ program: 'measure', words: 'amqp-perftest --queues 1', trial: '--seconds 1 --rounds 1', output: '--json' }],
  findings([json]) {
    const { rounds, seconds, results } = JSON.parse(json!) as PerfTestResult;
    const lines = results.map(({ system, full, paced }) => [
      system === 'varve' ? 'Varve' : 'RabbitMQ',
      ...[full.rate, full.serverUs, paced!.p99Ms].map(figure),
    ]);
    return {
      peer: rabbitmq.server!.folder.replace('rabbitmq-', 'RabbitMQ '),
      method: `The figures are medians of ${rounds} intervals of ${seconds} s, first of RabbitMQ and then of Varve.`,
      cells: [['System', 'Messages/s', 'CPU µs per message', 'p99 ms'], ...lines.toReversed()],
      leftColumns: 1,
    };
  },
};

const JOBS: TableDefinition = {
  name: 'jobs',
  heading: 'Jobs',
  minutes: 3,
  servers: [redis.server!],
  runs: [
    { program: 'measure', words: `jobs --rounds ${LEAD_ROUNDS}`, trial: '--rounds 1 --round-ms 100', output: '--json' },
  ],
  findings([json]) {
    const { peer, roundMs, loads, idleBytes } = JSON.parse(json!) as JobsResult;
    const lines = loads.flatMap(({ concurrency, systems }) =>
      systems.map(({ name, rates, p99s }, i) => [
        `${concurrency}`,
        name,
        figure(median(rates)),
        i === 0 ? '' : ratioOfRounds(rates, systems[0]!.rates),
        figure(median(p99s)),
      ]),
    );
    return {
      peer: `${peer} on ${redis.server!.folder.replace('redis-', 'Redis ')}`,
      method: `The figures are medians of ${loads[0]!.systems[0]!.rates.length} rounds of ${roundMs / 1000} s. The idle workers cost their node ${Math.round(idleBytes / 2 ** 20)} MiB.`,
      cells: [['Concurrency', 'System', 'Jobs/s', 'Ratio to BullMQ', 'p99 ms'], ...lines],
      leftColumns: 2,
    };
  },
};

const STREAMS: TableDefinition = {
  name: 'streams',
  heading: 'Many small streams',
  minutes: 4,
  servers: [nats.server!, redis.server!],
  runs: [{ program: 'measure', words: 'streams', trial: '--streams 50000 --idle-s 0' }],
  findings([printed]) {
    // The program prints a line that names a system, and then an indented line with a label and a figure for each row.
    const systems = printed!.split(/^(?=\w+: )/m).filter((text) => /^\w+: /.test(text));
    const figures = systems.map((text) => Array.from(text.matchAll(/^ {2}(\S.*?) +(\S+)$/gm)));
    const titles: Record<string, string> = { varve: 'Varve', nats: 'NATS', redis: 'Redis' };
    const versions = [nats, redis].map(({ name, server }) => server!.folder.replace(`${name}-`, `${titles[name]} `));
    return {
      peer: versions.join(' and '),
      method: 'The figures are from one run. Varve runs from a clone, which starts more slowly than the package.',
      cells: [
        ['', ...systems.map((text) => text.split(':')[0]!).map((name) => titles[name] ?? name)],
        ...figures[0]!.map(([, label]) => [
          label![0]!.toUpperCase() + label!.slice(1),
          ...figures.map((lines) => lines.find((line) => line[1] === label)?.[2] ?? ''),
        ]),
      ],
      leftColumns: 1,
    };
  },
};

const VOLUME: TableDefinition = {
  name: 'volume',
  heading: 'A slow volume',
  minutes: 6,
  servers: [kafka.server!],
  runs: [{ program: 'measure', words: 'volume --kafka', trial: '--partitions 12 --checkpoints 1', output: '--json' }],
  findings([json]) {
    const { checkpoints, varve, kafka: other } = JSON.parse(json!) as VolumeResult;
    const lines = varve.map((ours, i) => {
      const theirs = other!.shares[i]!;
      return [
        figure(ours.partitions),
        ...[ours.share, theirs.share, ours.share / theirs.share].map(ratio),
        `${ratio(ours.writtenPerByte)} / ${ratio(theirs.writtenPerByte)}`,
      ];
    });
    const head = [
      'Partitions',
      "Varve's share",
      "Kafka's share",
      'Ratio',
      'Bytes written per record byte, Varve / Kafka',
    ];
    return {
      peer: `Kafka ${other!.version}`,
      method: `Each row is one run. Varve's load lasts until each partition has been in ${checkpoints} checkpoints, and Kafka gets as many records.`,
      cells: [head, ...lines],
      leftColumns: 1,
    };
  },
};

export const TABLES: readonly TableDefinition[] = [
  START,
  PRODUCTION,
  ...REREADS,
  RECONNECT,
  SUSTAINED,
  RABBITMQ,
  JOBS,
  OPERATIONS,
  STREAMS,
  VOLUME,
];
