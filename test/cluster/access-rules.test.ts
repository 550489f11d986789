import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { type Operation, parseAccessRules } from '../../src/access/access-rules.js';

const RULES = `# who may do what
rules:
  - who: CN:orders
    may: [produce, consume]
    topics: [orders, orders-*]
  - who: [CN:alice, "URI:spiffe://demo/ops"]
    may: admin
  - who: "*"
    may: consume
    topics: public
`;

describe('ACLs', () => {
  const may = parseAccessRules(RULES, 'access.yaml');
  test.each<[string, Operation, string | undefined, boolean]>([
    ['CN:orders', 'produce', 'orders', true],
    ['CN:orders', 'produce', 'orders-eu', true],
    ['CN:orders', 'produce', 'order', false],
    ['CN:orders', 'produce', 'Orders', false],
    ['CN:orders', 'admin', 'orders', false],
    ['CN:orders', 'admin', undefined, false],
    ['DNS:orders', 'produce', 'orders', false],
    ['CN:alice', 'admin', undefined, true],
    ['CN:alice', 'admin', 'orders', true],
    ['CN:alice', 'consume', 'orders', false],
    ['URI:spiffe://demo/ops', 'admin', undefined, true],
    ['CN:anybody', 'consume', 'public', true],
    ['CN:anybody', 'produce', 'public', false],
    ['CN:*', 'produce', 'orders', false],
  ])('whether %s may %s on the topic %s is %s', (name, operation, topic, expected) => {
    expect(may({ names: [name], operation, topic })).toBe(expected);
  });

  test('a rule that lists topics grants nothing on the cluster', () => {
    const onlyTopics = parseAccessRules('rules: [{ who: "*", may: admin, topics: "*" }]', 'access.yaml');
    expect(onlyTopics({ names: [], operation: 'admin', topic: 'any' })).toBe(true);
    expect(onlyTopics({ names: [], operation: 'admin', topic: undefined })).toBe(false);
  });

  test('an empty rule list allows nothing', () => {
    expect(parseAccessRules('rules: []', 'access.yaml')({ names: ['CN:a'], operation: 'consume', topic: 'a' })).toBe(
      false,
    );
  });

  test('the example in docs/guides/security.md can be used as it stands', () => {
    const page = readFileSync(new URL('../../docs/guides/security.md', import.meta.url), 'utf8');
    const example = /```yaml\n(rules:[\s\S]*?)```/.exec(page)![1]!;
    const may = parseAccessRules(example, 'access.yaml');
    expect(may({ names: ['URI:spiffe://demo/operators'], operation: 'admin', topic: undefined })).toBe(true);
    expect(may({ names: ['CN:orders'], operation: 'consume', topic: 'public' })).toBe(true);
    expect(may({ names: ['CN:orders'], operation: 'produce', topic: 'public' })).toBe(false);
  });

  test.each([
    ['', /^access\.yaml:1: expected a mapping with rules/],
    [
      'rules:\n  - who: CN:a\n    may: reed\n',
      /^access\.yaml:3: "reed" is not an operation: expected one of produce, consume, admin/,
    ],
    ['rules:\n  - who: alice\n    may: admin\n', /^access\.yaml:2: "alice" is not a certificate name/],
    [
      'rules:\n  - who: CN:a\n    may: admin\n    topic: b\n',
      /^access\.yaml:4: unknown key "topic"; did you mean "topics"/,
    ],
    ['rules:\n  - who: CN:a\n', /^access\.yaml:2: .*needs the keys "who" and "may"/],
    ['rules:\n  - who: CN:a\n    may: []\n', /^access\.yaml:3: an empty list allows nothing/],
    ['rules:\n  - who: CN:a\n    may: admin\n    topics: ../x\n', /^access\.yaml:4: "\.\.\/x" is not a topic name/],
    ['rules:\n  - who: CN:a\n    may: admin\n    topics:\n', /^access\.yaml:4: topics has no value/],
    ['rules:\n  - who: CN:a\n    who: CN:b\n    may: admin\n', /^access\.yaml:3: Map keys must be unique/],
    ['rules: x', /^access\.yaml:1: expected a list of rules/],
  ])('the ACL file %j is refused with its line', (text, message) => {
    expect(() => parseAccessRules(text, 'access.yaml')).toThrow(message);
    expect(() => parseAccessRules(text, 'access.yaml')).toThrow(expect.objectContaining({ code: 'INVALID_CONFIG' }));
  });
});

test.each([
  ['0042', '42'],
  ['2024.10', '2024.1'],
  ['1e3', '1000'],
  ['True', 'true'],
])('a rule for topic %s does not grant %s', (typed, converted) => {
  const allows = parseAccessRules(`rules:\n  - { who: "CN:a", may: consume, topics: [${typed}] }`, 'a.yaml');
  const may = (topic: string) => allows({ names: ['CN:a'], operation: 'consume', topic });
  expect([may(typed), may(converted)]).toEqual([true, false]);
});
