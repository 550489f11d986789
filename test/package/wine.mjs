/**
 * `node test/package/wine.mjs [tarball]`: runs the tests in project/ against the package, on Windows' Node.js under Wine. It installs
 * Wine (Debian, as root) and Node.js (conda-forge), and keeps the latter in $VARVE_WINE_DIR or the user's cache. Exits with 3 if it
 * cannot run here.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { isOnPath } from '../../scripts/addon-build.mjs';
import { copyProject, environment, RUNNERS, root, run } from './workspace.mjs';

const WINE = '/usr/lib/wine/wine64';
const STEP_LIMIT_MS = 600_000;
const cache = process.env['VARVE_WINE_DIR'] ?? join(homedir(), '.cache', 'varve', 'wine');
const windows = {
  WINEPREFIX: join(cache, 'prefix'),
  WINEDEBUG: '-all',
  WINEDLLOVERRIDES: 'mscoree=;mshtml=',
  NODE_OPTIONS: `--require Z:${join(import.meta.dirname, 'wine-preload.cjs')}`,
};
const node = join(cache, 'winnode', 'node.exe');
const scratch = mkdtempSync(join(tmpdir(), 'varve-wine-'));
process.on('exit', () => rmSync(scratch, { recursive: true, force: true }));

function skip(reason) {
  console.log(`skipped: ${reason}`);
  process.exit(3);
}

/** Windows programs cannot write to a Unix pipe, so the output goes through a file. */
function wine(cwd, args) {
  const file = join(scratch, 'output');
  const output = openSync(file, 'w');
  const env = { ...environment, ...windows };
  const { status } = spawnSync(WINE, args, { cwd, env, stdio: ['ignore', output, output], timeout: STEP_LIMIT_MS });
  closeSync(output);
  if (status !== 0) console.log(readFileSync(file, 'utf8'));
  return status === 0;
}

async function installWine() {
  if (process.platform !== 'linux' || process.arch !== 'x64') skip('needs Linux on x64');
  if (!existsSync(node) && !isOnPath('micromamba')) skip("needs micromamba, to install Windows' Node.js");
  if (!existsSync(WINE)) {
    if (process.getuid() !== 0 || !isOnPath('apt-get')) skip("needs Debian's packages wine and wine64");
    const install = 'apt-get update -qq && apt-get install -y -qq --no-install-recommends wine wine64';
    await run(root, 'sh', ['-c', install], { DEBIAN_FRONTEND: 'noninteractive' });
  }
  mkdirSync(cache, { recursive: true });
  if (!existsSync(node)) {
    const spec = '--platform win-64 -c conda-forge --override-channels nodejs=22'.split(' ');
    await run(cache, 'micromamba', ['create', '-qy', '-p', join(cache, 'winnode'), ...spec]);
  }
  // Addons written in Rust need this library, which Wine 8 lacks. It is the last thing that the set-up writes.
  const library = join(windows.WINEPREFIX, 'drive_c/windows/system32/bcryptprimitives.dll');
  if (!existsSync(library)) {
    if (!wine(cache, ['wineboot', '-i']) || !wine(cache, ['winecfg', '-v', 'win10'])) skip('Wine does not start');
    writeFileSync(
      join(scratch, 'a.def'),
      'LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n',
    );
    if (!existsSync(library))
      await run(scratch, 'ld', ['-m', 'i386pep', '--shared', '-e', '0', '-o', library, 'a.def']);
  }
}

await installWine();
// Pack without the addons, which Windows would not load.
const pack = () => run(scratch, process.execPath, [join(root, 'scripts/tarball.mjs'), '--no-addons']);
const tarball = resolve(process.argv[2] ?? (await pack()).stdout.trim());
const project = join(scratch, 'project');
copyProject(project);
await run(project, 'npm', ['install', '--os=win32', '--cpu=x64', '--ignore-scripts', tarball]);

for (const [name, args] of Object.entries({ ...RUNNERS, 'varve dev --all': ['dev-cluster.mjs'] })) {
  const passed = wine(project, [node, ...args]);
  console.log(`${passed ? 'ok' : 'FAILED'}: ${name}`);
  if (!passed) process.exitCode = 1;
}
