/** External programs for the checks of deploy/. They are installed once, into the user's cache. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

export const root = join(import.meta.dirname, '../..');
export const read = (path) => readFileSync(join(root, path), 'utf8');

export function skip(reason) {
  console.log(`skipped: ${reason}`);
  process.exit(3);
}

export function need(...programs) {
  for (const name of programs) if (spawnSync('sh', ['-c', `command -v ${name}`]).status !== 0) skip(`needs ${name}`);
}

/** Throws, with all of the output, unless the command succeeds. @returns its standard output */
export function run(command, args, options = {}) {
  try {
    return execFileSync(command, args, { encoding: 'utf8', stdio: 'pipe', ...options });
  } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}`);
  }
}

/** @param install fills the folder that it is given @returns that folder */
export function cached(name, install) {
  const folder = join(homedir(), '.cache/varve/deploy', name);
  if (existsSync(`${folder}.done`)) return folder;
  run('mkdir', ['-p', join(folder, '..')]);
  rmSync(folder, { recursive: true, force: true });
  try {
    install(folder);
  } catch (error) {
    skip(`cannot install ${name}: ${error.message}`);
  }
  writeFileSync(`${folder}.done`, '');
  return folder;
}

export function conda(prefix, ...args) {
  run('micromamba', ['create', '-qy', '--prefix', prefix, '-c', 'conda-forge', ...args]);
}

/** Repeats a check until it passes, for at most three minutes. */
export async function eventually(check) {
  for (const end = Date.now() + 180_000; ; await new Promise((resolve) => setTimeout(resolve, 1000))) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** The PromQL of the alerts and of the dashboard's panels, without Grafana's variables. */
export function queries() {
  const { panels } = JSON.parse(read('deploy/grafana/dashboard.json'));
  const plain = ({ expr }) => expr.replaceAll('$__rate_interval', '1m').replaceAll(/\$(job|instance)/g, '.+');
  return {
    alerts: Array.from(read('deploy/prometheus/alerts.yaml').matchAll(/^ +expr: (.*)$/gm), ([, expr]) => expr),
    panels: panels.flatMap(({ targets }) => targets.map(plain)),
  };
}
