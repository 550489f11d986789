import { writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parseConfig, readConfigFile } from '../../src/cli/config-file.js';
import { nodeSettings } from '../../src/cli/settings.js';
import { didYouMean } from '../../src/errors/suggestion.js';
import { ENCODINGS } from '../input/encodings.js';
import { temporaryDirectory } from '../temporary-directory.js';

const good = `
id: 2
clusterId: demo
data: ./d2
listen: 127.0.0.1:9102
peers:
  - 1@127.0.0.1:9101
  - 2@127.0.0.1:9102
topics:
  - name: events
    partitions: 3
    flush: async
  - metrics:partitions=2,segmentBytes=4MiB
store:
  journalFileBytes: 8MiB
  asyncMaxMs: 20
logLevel: warn
`;

describe('a configuration file', () => {
  test('can set everything that the flags can', () => {
    const { node, logLevel } = nodeSettings(parseConfig(good, 'node.yaml'));
    expect(logLevel).toBe('warn');
    expect(node).toEqual({
      nodeId: 2,
      clusterId: 'demo',
      dataDirectory: './d2',
      listen: { host: '127.0.0.1', port: 9102 },
      peers: [
        { id: 1, host: '127.0.0.1', port: 9101 },
        { id: 2, host: '127.0.0.1', port: 9102 },
      ],
      topics: [
        { name: 'events', partitions: 3, flush: 'async' },
        { name: 'metrics', partitions: 2, segmentBytes: 4 * 2 ** 20 },
      ],
      store: { journalFileBytes: 8 * 2 ** 20, asyncMaxMs: 20 },
    });
  });

  test('keeps names and paths as typed, and expands ~', () => {
    const text =
      'clusterId: 007\nrack: 1e3\ndata: ~/varve\naccessFile: 2026.10\ntopics: [0x10, { name: 2024.10 }, True]';
    expect(Object.fromEntries(parseConfig(text, 'node.yaml'))).toEqual({
      ...{ clusterId: '007', rack: '1e3', data: `${homedir()}/varve`, accessFile: '2026.10' },
      topics: [{ name: '0x10' }, { name: '2024.10' }, { name: 'True' }],
    });
  });

  test("takes units, YAML's number forms, yes, and sections that are commented out", () => {
    const text = `id: 007
electionMs: 1.5s
scrubBytesPerSecond: 1e6
formatIfMissing: yes
tls:
store:
#  asyncMaxMs: 20
topics:
  - "a:retentionMs=7d, segmentBytes = 16MB"
  - { name: b, retentionBytes: -1, segmentMs: 1000.0, cleanup: [delete, compact] }`;
    expect(Object.fromEntries(parseConfig(text, 'node.yaml'))).toEqual({
      ...{ id: 7, electionMs: 1500, scrubBytesPerSecond: 1_000_000, formatIfMissing: true },
      topics: [
        { name: 'a', retentionMs: 604_800_000, segmentBytes: 16 * 2 ** 20 },
        { name: 'b', retentionBytes: -1, segmentMs: 1000, cleanup: 'compact,delete' },
      ],
    });
  });

  const read = (bytes: Buffer) => {
    const path = join(temporaryDirectory(), 'node.yaml');
    writeFileSync(path, bytes);
    return readConfigFile(path);
  };

  test.each(ENCODINGS)('in %s is read', (_, encode) => {
    expect(read(encode(good))).toEqual(parseConfig(good, 'node.yaml'));
  });

  test('may have a comment in Windows-1252, but not a value', () => {
    expect(read(Buffer.from('# Müller\nid: 1', 'latin1')).get('id')).toBe(1);
    expect(() => read(Buffer.from('id: 1\ndata: Müller', 'latin1'))).toThrow('node.yaml:2: not UTF-8');
  });

  test.each([
    ['a non-breaking space', 'id: 1\nrack:\u00a0a\ndata: d\n', 'line 2 has a non-breaking space'],
    ['a Markdown fence', '```yaml\nid: 1\n```\n', 'remove the ``` lines'],
    ['peers without a value', 'peers:\n', 'node.yaml:1: peers has no value'],
    [
      'an unknown key',
      'id: 1\ncluster_id: demo\n',
      'node.yaml:2: unknown setting "cluster_id"; did you mean "clusterId"?',
    ],
    ['an unknown key of a section', 'store:\n\n  asyncMaxMS: 5\n', 'did you mean "asyncMaxMs"?'],
    [
      'a value of the wrong kind',
      'id: 1\ndata: ./d\nheartbeatMs: soon\n',
      'node.yaml:3: heartbeatMs: invalid duration "soon"',
    ],
    ['an address without a port', 'listen: localhost\n', 'node.yaml:1: listen: invalid address "localhost"'],
    ['a peer without an id', 'peers:\n  - 127.0.0.1:9101\n', 'expected id@host:port'],
    ['an unknown setting of a topic', 'topics:\n  - name: a\n    partition: 3\n', 'did you mean "partitions"?'],
    ['a topic without a name', 'topics:\n  - partitions: 3\n', 'a topic has no name'],
    [
      'a size with a unit nobody knows',
      'store:\n  journalFileBytes: 8 blocks\n',
      'node.yaml:2: store.journalFileBytes: invalid size "8 blocks"',
    ],
    ['a key twice', 'id: 1\nid: 2\n', 'node.yaml:2'],
    ['broken YAML', 'id: [1\n', 'node.yaml:'],
    [
      'an alias without an anchor',
      'listen: 127.0.0.1:1\nmetricsListen: *here\n',
      'node.yaml:2: *here: this alias has no anchor before it',
    ],
    ['a key without a value', 'id:\n', 'node.yaml:1: id has no value'],
    ['a list instead of a mapping', '- id: 1\n', 'must be a mapping'],
    [
      'a limit of the store out of range',
      'store:\n  asyncMaxMs: 0\n',
      'node.yaml:2: store.asyncMaxMs: invalid duration "0": expected 1ms to 60000ms',
    ],
    [
      'a limit of a topic out of range',
      'topics:\n  - a\n  - name: b\n    flush: none\n    segmentBytes: 1\n',
      'node.yaml:5: topics: segmentBytes: invalid size "1": expected 1MiB to 1GiB',
    ],
    [
      'a flush mode that is none',
      'topics:\n  - name: b\n    flush: often\n',
      'node.yaml:3: topics: flush: invalid value "often"',
    ],
    ['a peer further down', 'peers:\n  - 1@a:1\n  - 2\n', 'node.yaml:3: peers: invalid peer "2"'],
    ['an empty item', 'topics:\n  -\n', 'node.yaml'],
    ['a boolean that is none', 'formatIfMissing: maybe\n', 'expected true or false'],
  ])('with %s is refused with its location', (_, text, message) => {
    expect(() => parseConfig(text, 'node.yaml')).toThrow(
      expect.objectContaining({ code: 'INVALID_CONFIG', message: expect.stringContaining(message) }),
    );
  });

  test('with a topic name that escapes the directory is refused with its location', () => {
    expect(() => parseConfig('topics:\n  - a\n  - name: ../x\n', 'node.yaml')).toThrow(
      expect.objectContaining({
        code: 'INVALID_TOPIC',
        message: expect.stringContaining('node.yaml:3: topics: invalid topic name "../x"'),
      }),
    );
  });

  test('that lacks a required setting gets an error with its flag and its key', () => {
    expect(() => nodeSettings(parseConfig('id: 1\n', 'node.yaml'))).toThrow(
      /--cluster-id <name> is missing \(in a file: clusterId\)/,
    );
  });
});

test('a misspelled key gets a suggestion only if a known key is similar, and otherwise the list of known keys', () => {
  expect(didYouMean('partion', ['partitions', 'flush'])).toBe('; did you mean "partitions"?');
  expect(didYouMean('colour', ['partitions', 'flush'])).toBe('; known are partitions, flush');
});
