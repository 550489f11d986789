/** Runs amqplib scenarios, several at once, prints their results in order, and exits. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inParallel } from '../../../../dist/src/concurrency/in-parallel.js';
import { Session } from './session.mjs';

const SCENARIOS_AT_ONCE = 8;
const SCENARIO_LIMIT_MS = Number(process.env.SCENARIO_LIMIT_MS ?? 120_000);

export async function runScenarios(scenarios) {
  const [address, prefix] = process.argv.slice(2);
  const lines = [];
  await inParallel([...Object.entries(scenarios).entries()], SCENARIOS_AT_ONCE, async ([i, [name, scenario]]) => {
    const session = new Session(address.split(','), `${prefix}${i}-`);
    const late = sleep(SCENARIO_LIMIT_MS, 'timed out', { ref: false });
    const result = await Promise.race([scenario(session), late]).catch((error) => `failed: ${error.message}`);
    const shown = typeof result === 'string' ? result : JSON.stringify(result);
    lines[i] = `${name}: ${shown.replaceAll(session.name(''), '')}\n`;
    await session.close();
  });
  process.stdout.write(lines.join(''), () => process.exit());
}
