/**
 * Reads a run's settings from a YAML file whose keys are flag names, or from an OpenMessaging workload. Errors include the line number.
 *
 *   acks: [1, all]
 *   flush: [sync, async]
 *   size: 1k
 *   rounds: 9
 *   kill: false
 */
import { isMap, isScalar, isSeq } from 'yaml';
import { didYouMean } from '../../src/errors/suggestion.js';
import { quoted } from '../../src/input/terminal-text.js';
import { named, parseBoolean } from '../../src/input/values.js';
import { isEmpty, nameOf, parseYaml, readYamlText, valueText } from '../../src/input/yaml-file.js';
import { isOpenMessagingWorkload, parseOpenMessagingWorkload } from '../payload/openmessaging.js';
import { type BenchFlags, planFrom, SWITCHES, VALUE_FLAGS } from './options.js';
import type { RemoteKind } from './environments.js';
import type { BenchPlan } from './plan.js';

const KEYS = [...VALUE_FLAGS, ...SWITCHES];

/** @throws VarveError INVALID_CONFIG with file and line */
export function readScenario(path: string, remote?: RemoteKind): BenchPlan {
  return parseScenario(readYamlText(path), path, remote);
}

export function parseScenario(text: string, path: string, remote?: RemoteKind): BenchPlan {
  if (isOpenMessagingWorkload(text)) {
    const { flags, unhonored } = parseOpenMessagingWorkload(text, path);
    return { ...planFrom({ preset: 'start', ...flags }, remote), unhonored };
  }
  const { contents, wrong } = parseYaml(text, path);
  if (!isMap(contents)) throw wrong(0, 'a scenario is a mapping, such as "acks: [1, all]"');
  const positions = new Map<string, number | undefined>();
  const flags: Record<string, string> = {};
  for (const { key, value } of contents.items) {
    const name = isScalar(key) ? String(key.value) : '';
    const at = isScalar(key) ? key.range?.[0] : undefined;
    if (!KEYS.some((known) => known === name))
      throw wrong(at, `unknown setting ${quoted(name)}${didYouMean(name, KEYS)}`);
    const given = flagOf(name, value);
    if (given === undefined) throw wrong(at, `${name} has no value: expected a value or a list of values`);
    flags[name] = given;
    positions.set(name, at);
  }
  try {
    const switches = SWITCHES.filter((name) => name in flags).map((name) => [
      name,
      named(`--${name}`, () => parseBoolean(flags[name]!)),
    ]);
    return planFrom({ ...flags, ...Object.fromEntries(switches) } as BenchFlags, remote, true);
  } catch (cause) {
    // Error messages begin with the name of the flag that they are about.
    const message = (cause as Error).message.replace(/(?<=^--[a-z-]+)-([a-z])/g, (_, letter) => letter.toUpperCase());
    throw wrong(positions.get(/^--([a-zA-Z]+)/.exec(message)?.[1] ?? ''), message.replace(/(?<=^| )--(?=[a-z])/g, ''));
  }
}

/** Converts a scenario value to the text of the equivalent flag. */
function flagOf(name: string, value: unknown): string | undefined {
  const items = isSeq(value) ? value.items : [value];
  if (!items.every(isScalar) || items.some(isEmpty)) return undefined;
  return items.map(name === 'payload' ? nameOf : valueText).join(',');
}
