/** Changes settings in the text of a node's configuration, and finds those that an operator has changed. Values are YAML. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { isMap, type Node, parseDocument, stringify } from 'yaml';
import { invalidValue } from '../../input/values.js';
import { nameOf, parseYaml } from '../../input/yaml-file.js';
import { parseConfig } from '../config-file.js';
import { SETTINGS } from '../settings.js';

/** The value that removes a setting from the file. */
export const RESET = 'default';

/** The settings that differ from node to node, and follow from the layout. */
const PLANNED = /^(?:id|clusterId|data|advertise|peers|tls\.(?:cert|key)File|(?:\w+\.)?(?:listen|sharePort))$/;
/** The settings for one occasion, which a restored cluster must not inherit. */
export const TEMPORARY = ['featureLevel', 'uncleanRecovery'];
/** The settings that may name a node's own host or port. */
const OF_ONE_NODE = /^(?:rack|metricsListen|\w+\.listeners)$/;

/** Parses one `--set`. */
export function addSetting(text: string, previous: unknown = {}): Record<string, string> {
  const [, key, value] = /^\s*([\w.]+)\s*=\s*(\S.*)$/.exec(text) ?? [];
  if (key === undefined) throw invalidValue('setting', text, 'key=value, such as memoryLimitBytes=1GiB');
  if (PLANNED.test(key) || OF_ONE_NODE.test(key))
    throw invalidValue('setting', key, "one that is the same on all nodes; edit the others in each node's file");
  if (value !== RESET || !SETTINGS.some((setting) => setting.key === key)) parseConfig(`${key}: ${value}`, '--set');
  return { ...(previous as Record<string, string>), [key]: value! };
}

interface Entry {
  readonly key: unknown;
  readonly value: Node;
}

/** The entries of a configuration by dotted key, whether it nests them or not. */
function entriesOf(section: unknown, prefix = ''): [string, Entry][] {
  if (!isMap<never, Node>(section)) return [];
  return section.items.flatMap(({ key, value }): [string, Entry][] => {
    const name = prefix + nameOf(key);
    if (SETTINGS.some((setting) => setting.key.startsWith(`${name}.`))) return entriesOf(value, `${name}.`);
    return [[name, { key, value: value! }]];
  });
}

/** Keeps the comments. A setting that the text lacks is appended with a dotted key. @throws VarveError INVALID_CONFIG */
export function withSettings(text: string, settings: Readonly<Record<string, string>>, path = 'configuration'): string {
  parseYaml(text, path);
  let result = text;
  for (const [name, value] of Object.entries(settings)) {
    const entry = new Map(entriesOf(parseDocument(result).contents)).get(name);
    const line = value === RESET ? '' : `${name}: ${value}\n`;
    if (entry === undefined) {
      result += result.endsWith('\n') ? line : `\n${line}`;
      continue;
    }
    const [start] = (entry.key as Node).range!;
    const end = start + result.slice(start, entry.value.range![1]).trimEnd().length;
    const before = result.slice(0, start);
    if (value !== RESET) result = `${before}${nameOf(entry.key as never)}: ${value}${result.slice(end)}`;
    else result = before.replace(/ *$/, '') + result.slice(end).replace(/^.*\n/, '');
  }
  parseConfig(result, path);
  return result;
}

/** The settings in which `edited` differs from `generated`, without those that only one node or one cluster can use. */
export function editsOf(generated: string, edited: string, path: string): Record<string, string> {
  const [before, after] = [parseConfig(generated, path), parseConfig(edited, path)];
  const entries = new Map(entriesOf(parseYaml(edited, path).contents));
  const edits: Record<string, string> = Object.fromEntries(TEMPORARY.map((key) => [key, RESET]));
  for (const [key, { value }] of entries) {
    if (PLANNED.test(key) || OF_ONE_NODE.test(key) || TEMPORARY.includes(key)) continue;
    if (!isDeepStrictEqual(before.get(key), after.get(key)))
      edits[key] = stringify(value, { collectionStyle: 'flow', lineWidth: 0, commentString: () => '' })
        .trim()
        .replaceAll(/\s*\n\s*/g, ' ');
  }
  return edits;
}
