/** The parts that the commands of table.mjs share. */

export const torture = 'node dist/src/cli/main.js torture';
const reporters = ['minimal', './scripts/checks/filter-reporter.mjs', './scripts/checks/duration-reporter.mjs'];
/** Vitest, which here fails unless every file and name matches a test. */
export const tests = `npx vitest run ${reporters.map((reporter) => `--reporter=${reporter}`).join(' ')}`;
export const fullSize = 'FULL_SIZE=1 npx vitest run --testTimeout=0';
export const evaluate = (code) => `node --input-type=module --eval "${code}"`;

/** Runs the command unless a function of that module gives a reason against it. */
export const unless = (module, why, command) =>
  `${evaluate(`const reason = await (await import('${module}')).${why}(); if (reason !== undefined) console.log('skipped:', reason), process.exit(3);`)} && ${command}`;
export const withPowerCuts = (command) => unless('varve/torture', 'whyNoPowerCut', command);

// Test files take their seeds from variables, in one of three ways.

export const firstSeed =
  (variable, files) =>
  ({ seed, size }) =>
    `FIRST_SEED=${seed} ${variable}=${size} ${fullSize} ${files}`;
export const seedAndSize =
  (seedVariable, sizeVariable, files) =>
  ({ seed, size }) =>
    `${seedVariable}=${seed} ${sizeVariable}=${size} ${fullSize} ${files}`;
export const seedRange =
  (variable, files) =>
  ({ seeds }) =>
    `${variable}=${seeds} ${fullSize} ${files}`;
