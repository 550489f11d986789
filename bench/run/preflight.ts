/** Says what a run is about to measure on, and warns of what would make its figures misleading. */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, ratio } from '../../harness/report/format.js';
import { readTimers, timerDoubt } from '../machine/timers.js';
import { durabilityDoubts, fileSystemOf, readYardstick } from '../machine/yardstick.js';
import type { PayloadFigures } from '../payload/templates.js';
import { environmentLabel } from '../plan/environments.js';
import type { RunState } from './state.js';

const RATIO_TOLERANCE = 0.1;

export async function preflight({ options, plan, records, findings, progress, power }: RunState): Promise<void> {
  const { folder, remote } = options;
  const reading = readYardstick(folder);
  const fileSystem = fileSystemOf(folder);
  const payloads = [...records.templates.values()].map(({ figures }) => figures);
  if (plan.payloadFile !== undefined) progress.say(`payload: ${payloads[0]!.readAs}`);
  for (const { name, emulated } of plan.environments ?? []) {
    if (emulated !== undefined) progress.say(`${environmentLabel(name)}: ${limitsText(emulated)}`);
  }
  progress.say(
    remote
      ? `cluster of ${remote.client.nodes}: writing to the topics ${remote.prefix}-*, which are deleted at the end`
      : `disk: ${fileSystem}, fsync latency (4 KiB) ${reading.medianMs.toFixed(3)} ms (p90 ${reading.p90Ms.toFixed(3)}, max ${reading.maxMs.toFixed(1)})`,
  );
  if (power !== undefined) progress.say(`power cuts: ${power.name}`);
  const timers = timerDoubt(await readTimers());
  const warnings = [
    ...(remote ? [] : durabilityDoubts(fileSystem, reading)).map(
      (doubt) => `The fsync figures do not show durability: ${doubt}.`,
    ),
    ...(plan.unhonored ?? []).map((key) => `Not honored: ${key}.`),
    ...(timers === undefined ? [] : [`${timers}.`]),
    ...payloads.flatMap(payloadWarnings),
  ];
  for (const warning of new Set(warnings)) {
    progress.say(`warning: ${warning}`);
    // A resumed run may have this warning already.
    if (!findings.warnings.includes(warning)) findings.warnings.push(warning);
  }
}

function payloadWarnings({ recordBytes, sourceRatio, recordsRatio, isExtended }: PayloadFigures): string[] {
  const extended =
    'The payload file is smaller than a batch. So that it does not repeat within one, it is followed by copies with ' +
    'substituted letters and digits.';
  const differs =
    `Records of ${bytes(recordBytes)} compress ${ratio(recordsRatio)}× with zstd, but their source ${ratio(sourceRatio)}×, ` +
    'so the compression figures are not those of the source. Use a larger file or larger records.';
  return [
    ...(isExtended ? [extended] : []),
    ...(Math.abs(recordsRatio / sourceRatio - 1) > RATIO_TOLERANCE ? [differs] : []),
  ];
}
