/** Decides whether `ensureTopic` accepts a topic that exists. For `Admin` and `node.cluster`. */
import { VarveError } from '../errors/errors.js';
import { DEFAULT_LOG_OPTIONS } from '../log/resolved-options.js';
import { DEFAULT_PARTITION_SETTINGS } from './partition-settings.js';
import type { CreateTopicOptions } from './topic-commands.js';

/** A topic as the controller has recorded it. */
export interface ExistingTopic {
  readonly name: string;
  readonly settings: object;
  readonly isConfigured: boolean;
  /** Undefined if the node that has answered does not tell. */
  readonly isAltered: boolean | undefined;
}

/**
 * An operator's change or a node's configuration wins over a program, which must still start. Partitions and replicas grow with the cluster,
 * and brokers change the properties, so none of them is compared.
 * @throws VarveError INVALID_ARGUMENT if a given setting is not in force
 */
export function requireSettings(
  { name, settings, isConfigured, isAltered }: ExistingTopic,
  options: CreateTopicOptions,
): void {
  if (isConfigured || isAltered !== false) return;
  const { partitions, replicas, targetReplicas, assignments, properties, ...given } = options;
  const inForce: Readonly<Record<string, unknown>> = {
    ...DEFAULT_LOG_OPTIONS,
    ...DEFAULT_PARTITION_SETTINGS,
    ...settings,
  };
  const differences = Object.entries(given)
    .filter(([setting, value]) => value !== undefined && value !== inForce[setting])
    .map(
      ([setting, value]) => `${setting} ${JSON.stringify(inForce[setting]) ?? 'none'}, not ${JSON.stringify(value)}`,
    );
  if (differences.length === 0) return;
  const advice = 'Change it with alterTopic or "varve topic alter", or give the values that it has';
  throw new VarveError('INVALID_ARGUMENT', `topic "${name}" exists, and keeps ${differences.join('; ')}. ${advice}`);
}
