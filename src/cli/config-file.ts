/**
 * Reads the YAML file of `varve node`. Unknown keys and invalid values are errors with a line number, since a silently
 * ignored setting tends to be discovered during an incident.
 */
import type { Pair, YAMLMap, Node as YamlNode } from 'yaml';
import type { ListenerOptions } from '../listener/options.js';
import { VarveError } from '../errors/errors.js';
import { parseAddress } from '../input/address.js';
import { quoted } from '../input/terminal-text.js';
import {
  isEmpty,
  isMap,
  isScalar,
  isSeq,
  nameOf,
  parseYaml,
  readYamlText,
  valueText,
  type WrongYaml,
} from '../input/yaml-file.js';
import { didYouMean } from '../errors/suggestion.js';
import { listenerOptions } from './brokers/listener-options.js';
import { LISTENER_SETTINGS } from './brokers/table.js';
import { SETTINGS, type Setting } from './settings.js';
import { topicName, topicSetting } from './topic-spec.js';

/** Keys of settings and their values. @throws VarveError INVALID_CONFIG with file and line */
export function readConfigFile(path: string, settings = SETTINGS): Map<string, unknown> {
  return parseConfig(readYamlText(path), path, settings);
}

export function parseConfig(text: string, path: string, settings = SETTINGS): Map<string, unknown> {
  const { contents, wrong } = parseYaml(text, path);
  const values = new Map<string, unknown>();
  if (contents !== null) readMapping(contents, '', values, wrong, settings);
  return values;
}

function readMapping(
  node: YamlNode,
  section: string,
  values: Map<string, unknown>,
  wrong: WrongYaml,
  settings: readonly Setting[],
): void {
  if (!isMap(node)) throw wrong(node.range?.[0], `${section || 'the file'} must be a mapping of settings`);
  for (const { name, at, value } of entriesOf(node, wrong)) {
    const key = section === '' ? name : `${section}.${name}`;
    if (settings.some((known) => known.key.startsWith(`${key}.`))) {
      if (!isEmpty(value)) readMapping(value, key, values, wrong, settings);
      continue;
    }
    if (hasListeners(key, settings)) {
      // Allow an empty value, which is what a list looks like when all of its items are commented out.
      if (!isEmpty(value)) values.set(key, readListeners(key, value, wrong, settings));
      continue;
    }
    const setting = settings.find((known) => known.key === key);
    if (setting === undefined) throw wrong(at, `unknown setting ${quoted(key)}${suggest(section, name, settings)}`);
    // An empty `topics` is a list whose items are all commented out. Empty `peers` are not accepted, since the node would then form its
    // own cluster.
    if (key === 'topics' && isEmpty(value)) continue;
    const items = setting.isList && isSeq<YamlNode>(value) ? value.items : undefined;
    const read = (item: YamlNode): unknown => readValue(setting, item, wrong);
    values.set(key, items === undefined ? read(value) : items.flatMap(read));
  }
}

/** Whether the key is a broker's `listeners` list, which exists only in the file and has no flag. */
function hasListeners(key: string, settings: readonly Setting[]): boolean {
  return /^(?!http\.)\w+\.listeners$/.test(key) && settings.some((known) => `${known.key}ers` === key);
}

function readListeners(key: string, list: YamlNode, wrong: WrongYaml, all: readonly Setting[]): ListenerOptions[] {
  if (!isSeq<YamlNode>(list))
    throw wrong(list.range?.[0], `${key}: expected a list, whose items begin with "- name: "`);
  const [broker] = key.split('.') as [string];
  const like = (option: string, as = option): Setting => ({
    ...all.find((known) => known.key === `${broker}.${option}`)!,
    key: `${key}.${as}`,
  });
  const settings: Setting[] = [
    { ...like('listen', 'name'), parse: (text) => text, isName: true },
    { ...like('listen', 'advertise'), parse: (text) => parseAddress(text, 1) },
    like('listen'),
    ...(all.some((known) => known.key === `${broker}.sharePort`) ? [like('sharePort')] : []),
    ...LISTENER_SETTINGS.flatMap(([option]) => (option === 'maxTotalBytes' ? [] : like(option))),
  ];
  return list.items.map((item) => {
    const values = new Map<string, unknown>();
    readMapping(item, key, values, wrong, settings);
    const given = Object.fromEntries(Array.from(values, ([path, value]) => [path.slice(key.length + 1), value]));
    const missing = ['name', 'listen'].find((option) => !(option in given));
    if (missing !== undefined) throw wrong(item.range?.[0], `${key}: a listener has no ${missing}`);
    return located(key, item.range?.[0], () => listenerOptions(broker, given, (option) => option), wrong);
  });
}

interface Entry {
  readonly name: string;
  readonly at: number | undefined;
  readonly value: YamlNode;
}

function entriesOf(map: YAMLMap, wrong: WrongYaml): Entry[] {
  return (map.items as Pair<YamlNode, YamlNode | null>[]).map(({ key, value }) => {
    const at = key.range?.[0];
    if (!isScalar(key)) throw wrong(at, 'a key must be plain text');
    if (value === null) throw wrong(at, `${nameOf(key)} has no value`);
    return { name: nameOf(key), at, value };
  });
}

function readValue({ key, parse, isName }: Setting, node: YamlNode, wrong: WrongYaml): unknown {
  if (key === 'topics' && isMap(node)) return [readTopic(node, wrong)];
  if ((key === 'advertise' || key === 'tokens') && isMap(node)) {
    const parts = entriesOf(node, wrong).flatMap(({ name, at, value }) => {
      const items = key === 'tokens' && isSeq<YamlNode>(value) ? value.items : [value];
      const text = items.map((item) => scalarText(name, item, isName === true, wrong)).join(' ');
      return located(key, at, () => parse(`${name}=${text}`), wrong);
    });
    return key === 'tokens' ? [Object.assign({}, ...parts)] : parts;
  }
  const text = scalarText(key, node, isName === true, wrong);
  return located(key, node.range?.[0], () => parse(text), wrong);
}

function readTopic(map: YAMLMap, wrong: WrongYaml): unknown {
  const settings = entriesOf(map, wrong).map(({ name, at, value }) => {
    // Only `cleanup` may be a list, as in `cleanup: [compact, delete]`.
    const items = name === 'cleanup' && isSeq<YamlNode>(value) ? value.items : [value];
    const text = items.map((item) => scalarText(name, item, name === 'name', wrong)).join();
    return [name, located('topics', at, () => (name === 'name' ? topicName(text) : topicSetting(name, text)), wrong)];
  });
  if (!map.has('name')) throw wrong(map.range?.[0], 'topics: a topic has no name');
  return Object.fromEntries(settings);
}

function scalarText(key: string, node: YamlNode, isName: boolean, wrong: WrongYaml): string {
  if (isEmpty(node)) throw wrong(node.range?.[0], `${key} has no value`);
  if (!isScalar(node)) throw wrong(node.range?.[0], `${key}: expected a single value, not a list or mapping`);
  return isName ? nameOf(node) : valueText(node);
}

/** Adds file, line and key to a parser's error. */
function located<T>(key: string, at: number | undefined, parse: () => T, wrong: WrongYaml): T {
  try {
    return parse();
  } catch (error) {
    throw error instanceof VarveError ? wrong(at, `${key}: ${error.message}`, error.code) : error;
  }
}

function suggest(section: string, name: string, settings: readonly Setting[]): string {
  const prefix = section === '' ? '' : `${section}.`;
  const names = settings
    .filter((setting) => setting.key.startsWith(prefix))
    .map((setting) => setting.key.slice(prefix.length).split('.')[0]!);
  if (hasListeners(`${prefix}listeners`, settings)) names.push('listeners');
  return didYouMean(name, [...new Set(names)]);
}
