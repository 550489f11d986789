// Every suite is in a row of scripts/checks/table.mjs, and every row names things that exist.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { commandsOf, LANES, TIERS } from '../../scripts/checks/row.mjs';
import { ROOT, ROWS } from '../../scripts/checks/table.mjs';
import { HOST_WORKLOADS, WORKLOADS } from '../../torture/brokers/workloads.js';

const read = (file) => readFileSync(join(ROOT, file), 'utf8');
const files = execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard'], { cwd: ROOT })
  .toString()
  .split('\n')
  .filter((file) => file !== '' && existsSync(join(ROOT, file)));
const sources = new Map(
  files
    .filter(
      (file) =>
        /^(test|scripts)\/.*\.(ts|mjs|sh)$/.test(file) && !/^(scripts\/checks\/|test\/harness\/check-)/.test(file),
    )
    .map((file) => [file, read(file)]),
);

/** Writes out `a/{b,c}`, as bash does. */
const expanded = (command) =>
  command.replace(/(test\/[\w/-]*)\{([\w,/-]+)\}(\S*)/g, (_, start, list, end) =>
    list
      .split(',')
      .map((each) => start + each + end)
      .join(' '),
  );
const commands = ROWS.flatMap((row) => commandsOf(row)).map(expanded);
const isInRow = (text) => commands.some((command) => command.includes(text));

test('every program among the tests is in a row', () => {
  /** These files write fixtures or pages, or are loaded by a computed name. */
  const NO_SUITES =
    /^test\/(compatibility\/(generate|surface|replay\/record)|clients\/programs\/manual|migration\/(kafka|rabbitmq)|mutants\/.*)\.mjs$/;
  const isUsed = (file) => [...sources].some(([other, text]) => other !== file && text.includes(basename(file)));
  const programs = [...sources.keys()]
    .filter((file) => /^test\/.*\.mjs$/.test(file) && !NO_SUITES.test(file))
    .filter((file) => file.endsWith('/run.mjs') || sources.get(file).includes(`node ${file}`) || !isUsed(file));
  expect(programs).toEqual(expect.arrayContaining(['test/torture/kernel/run.mjs', 'test/deploy/self-healing.mjs']));
  expect(programs.filter((file) => !isInRow(`node ${file}`))).toEqual([]);
});

test('every test script of package.json is in a row', () => {
  const { scripts } = JSON.parse(read('package.json'));
  const left = Object.entries(scripts)
    .filter(([name, command]) => /^(test|lint|typecheck)/.test(name) && !command.includes('scripts/checks/'))
    .filter(([name, command]) => !isInRow(command.split(' && ').at(-1)) && !isInRow(`npm run --silent ${name}`))
    .filter(([name]) => !commands.includes(`npm ${name}`));
  expect(left).toEqual([]);
});

test("every protocol's clients are in a row, the optional ones too", () => {
  const suites = files.filter((file) => /^test\/clients\/[\w-]+\/suite\.mjs$/.test(file));
  const protocols = suites.map((file) => basename(dirname(file)));
  expect(protocols).toContain('kafka');
  expect(protocols.filter((name) => !commands.includes(`node test/clients/run.mjs ${name} --all`))).toEqual([]);
});

test('every workload of the simulator has its rows', () => {
  const partsOf = (group) =>
    ROWS.filter(({ name, sample }) => name.startsWith(group) && sample).map(({ name }) => name.slice(group.length));
  expect(partsOf('workloads:')).toEqual(Object.keys(WORKLOADS));
  expect(partsOf('hosts:')).toEqual(HOST_WORKLOADS);
});

test('every test that runs only on request is requested by a row', () => {
  const isRequested = (file, variable) =>
    commands.some((command) => {
      const [settings, words = ''] = command.split('npx vitest run');
      const filters = words.split(' ').filter((word) => /^[\w/.][\w/.-]*$/.test(word));
      return settings.includes(`${variable}=`) && (filters.length === 0 || filters.some((each) => file.includes(each)));
    });
  const requests = [...sources]
    .filter(([file]) => file.endsWith('.test.ts'))
    .flatMap(([file, text]) =>
      Array.from(text.matchAll(/onRequest\('(\w+)'\)|env(?:\.|\[')(\w+)(?:'\])? === '(?:1|all)'/g), (match) => [
        file,
        match[1] ?? match[2],
      ]),
    )
    .filter(([, variable]) => variable !== 'REWRITE');
  expect(requests).toContainEqual(['test/store/competitor.test.ts', 'EXHAUSTION']);
  expect(requests.filter(([file, variable]) => !isRequested(file, variable))).toEqual([]);
});

test('every variable that counts seeds is set by a generator', () => {
  const generated = ROWS.filter((row) => row.sample !== undefined).flatMap((row) => commandsOf(row));
  const variables = new Set([...sources.values()].flatMap((text) => text.match(/(?<=env\.|env\[')\w*SEEDS\b/g) ?? []));
  expect(variables).toContain('RAFT_SEEDS');
  expect([...variables].filter((name) => !generated.some((command) => ` ${command}`.includes(` ${name}=`)))).toEqual(
    [],
  );
});

test('the commands are valid bash, and the files and variables that they name exist', () => {
  expect(spawnSync('bash', ['-n'], { input: commands.join('\n'), encoding: 'utf8' })).toMatchObject({ status: 0 });
  const paths = commands.flatMap(
    (command) => command.match(/(?<=[ =]|\.\/)(test|scripts|examples|\.ci)\/[\w./-]+/g) ?? [],
  );
  expect(paths.filter((path) => !files.some((file) => file.startsWith(path)))).toEqual([]);
  const variables = new Set(commands.flatMap((command) => command.match(/\b[A-Z][A-Z_]+(?==)/g) ?? []));
  const tests = [...sources.values()].join();
  expect([...variables].filter((name) => !tests.includes(name))).toEqual([]);
});

test('each row has its own name, and waits only for earlier rows of its tiers', () => {
  expect(new Set(ROWS.map(({ name }) => name)).size).toBe(ROWS.length);
  for (const [i, row] of ROWS.entries()) {
    expect(Object.keys(TIERS), row.name).toEqual(expect.arrayContaining(row.tiers));
    expect(LANES, row.name).toHaveProperty(row.lane ?? 'main');
    const earlier = ROWS.slice(0, i).filter(({ tiers }) => tiers.some((tier) => row.tiers.includes(tier)));
    expect(
      earlier.map(({ name }) => name),
      row.name,
    ).toEqual(expect.arrayContaining([...row.requires, ...(row.after ?? [])]));
  }
});

test('a seed or a size changes the command of each row that takes one', () => {
  for (const row of ROWS) {
    const plain = { seed: row.seed, size: row.size };
    for (const field of ['seed', 'size'].filter((each) => row[each] !== undefined)) {
      expect(commandsOf(row, { ...plain, [field]: 77 }), row.name).not.toEqual(commandsOf(row));
    }
    expect(commandsOf(row).join(), row.name).not.toMatch(/NaN|=undefined| undefined( |$)/);
  }
});

test('the runner imports nothing that a fresh clone lacks', () => {
  const loaded = files.filter(
    (file) => /^scripts\/(checks\/|release\.mjs)/.test(file) && !file.endsWith('-reporter.mjs'),
  );
  const imported = loaded.flatMap((file) => read(file).match(/(?<=^(import .*|\}) from ')[^']+/gm) ?? []);
  expect(imported).toContain('./table.mjs');
  expect(imported.filter((name) => !/^(node:|\.\/)/.test(name))).toEqual([]);
});
