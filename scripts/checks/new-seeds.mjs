/**
 * Runs the randomized checks (*generators*) with new random seeds for a given number of minutes, one run on each core at a time. The
 * generator that has had the least time goes next, so a slow one gets few turns. Ties are broken at random, so that several short searches
 * together reach every generator.
 */
import { randomInt } from 'node:crypto';
import { rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { execute } from './execution.mjs';
import { commandsOf, replayOf } from './row.mjs';
import { printFailure, resultLine } from './runner.mjs';

/** The tiers use small seeds. Among two billion others, a repeat is too rare to keep a list. */
export const newSeed = () => randomInt(1e6, 2e9);

/** A sample that takes this long hangs. */
const SAMPLE_LIMIT_S = 1200;

/** @returns whether no seed failed */
export async function searchSeeds(rows, minutes, { root, memory, signal: interrupted }) {
  const deadline = new AbortController();
  const timer = setTimeout(() => deadline.abort(), minutes * 60_000);
  interrupted.addEventListener('abort', () => deadline.abort());
  const { signal } = deadline;
  const generators = rows.map((row) => ({ row, spentMs: Math.random(), playing: 0, passed: 0, failed: 0 }));
  const failures = [];

  async function play(generator) {
    const { row } = generator;
    const seed = newSeed();
    const wish = { seed, size: row.sample };
    const replay = replayOf(row, wish);
    const files = `${memory.filesOf(row)}.${seed}`;
    const startMs = performance.now();
    generator.playing++;
    const result = await execute(row, commandsOf(row, wish), { root, signal, files, limitS: SAMPLE_LIMIT_S });
    generator.playing--;
    generator.spentMs += performance.now() - startMs;

    console.log(resultLine(replay, result));
    rmSync(`${files}.durations.tsv`, { force: true });
    if (result.verdict === 'FAILED') {
      const failure = [replay, { ...result, why: `${result.why}; ${result.log}` }];
      generator.failed++;
      failures.push(failure);
      printFailure(...failure);
      return;
    }
    rmSync(result.log);
    if (result.verdict === 'ok') generator.passed++;
    if (result.verdict === 'skipped') generator.skippedFor = result.why ?? 'cannot run here';
  }

  async function keepPlaying() {
    while (!signal.aborted) {
      const [next] = generators
        .filter(({ skippedFor }) => skippedFor === undefined)
        // A generator without a seed keeps its state in files, which two runs would share.
        .filter(({ row, playing }) => playing === 0 || row.seed !== undefined)
        .sort((a, b) => a.playing - b.playing || a.spentMs - b.spentMs);
      if (next === undefined) return;
      await play(next);
    }
  }

  await Promise.all(Array.from({ length: availableParallelism() }, keepPlaying));
  clearTimeout(timer);
  console.log();
  for (const { row, passed, failed, skippedFor } of generators) {
    const tally = passed + failed === 0 ? 'no sample has ended' : `${passed} of ${passed + failed} samples passed`;
    console.log(`${row.name.padEnd(26)} ${skippedFor === undefined ? tally : `skipped (${skippedFor})`}`);
  }
  console.log();
  for (const failure of failures) printFailure(...failure);
  console.log(`${generators.reduce((sum, { passed }) => sum + passed, 0)} passed, ${failures.length} failed`);
  return failures.length === 0;
}
