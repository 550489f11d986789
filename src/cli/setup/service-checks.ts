/** Checks a host's nodes as systemd runs them: the state of each unit, and its files with the rights of its user. */
import { execFile } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { META_FILE } from '../../store/recovery/data-directory.js';
import { type CheckedConfig, checkConfig, type LocalNode } from './config-checks.js';
import { type Finding, failure, ok, warning } from './findings.js';
import { CONFIG_DIRECTORY } from './node-config.js';

const PROPERTIES = [
  ...['Id', 'LoadState', 'ActiveState', 'SubState', 'Result', 'NRestarts', 'UnitFileState', 'NeedDaemonReload'],
  ...['Type', 'User', 'MainPID', 'ProtectHome', 'ProtectSystem', 'ReadWritePaths'],
  ...['ActiveEnterTimestamp', 'ExecMainStartTimestamp'],
] as const;

/** What `systemctl show` says of a unit: org.freedesktop.systemd1(5). */
export type Unit = Readonly<Record<(typeof PROPERTIES)[number], string>>;

export interface CheckedService extends CheckedConfig {
  /** The node's process, if systemd runs it. */
  readonly pid?: number | undefined;
}

const TIMEOUT_MS = 60_000;
/** The search path of a service: systemd.exec(5). */
const SERVICE_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const STATE_DIRECTORY = '/var/lib/varve';
const INSTALL_AGAIN = 'Run "varve cluster init" with this release, and then the install.sh of this host\'s folder.';

/** A program's output; undefined if it is missing or fails. */
async function outputOf(program: string, ...args: string[]): Promise<string | undefined> {
  const env = { PATH: SERVICE_PATH, TZ: 'UTC' };
  const done = await promisify(execFile)(program, args, { env, timeout: TIMEOUT_MS }).catch(() => undefined);
  return done?.stdout.trim();
}

export async function checkServices(files: readonly string[]): Promise<CheckedService[]> {
  const services: CheckedService[] = [];
  // One at a time, since each check starts a process, and a host may have 64 nodes.
  for (const file of files) services.push(await checkService(file));
  return services;
}

async function checkService(file: string): Promise<CheckedService> {
  const [checked, unit] = await Promise.all([checkConfig(file), unitOf(file)]);
  const { node } = checked;
  const findings = [...((node && (await checkAsService(node, unit))) ?? checked.findings)];
  if (unit === undefined) return { ...checked, findings };
  const cause = unit.ActiveState === 'active' ? undefined : await lastErrorOf(unit);
  findings.push(...judgeUnit(unit, cause), ...(node ? checkSandbox(node, unit) : []), ...(await checkProgram(unit)));
  return { ...checked, findings, pid: Number(unit.MainPID) || undefined };
}

/** The unit that runs a configuration; undefined if there is none, or no systemd. */
async function unitOf(file: string): Promise<Unit | undefined> {
  const id = new RegExp(`^${CONFIG_DIRECTORY}/node-(\\d+)\\.yaml$`).exec(resolve(file))?.[1];
  const text = id && (await outputOf('systemctl', 'show', `varve@${id}.service`, `--property=${PROPERTIES.join()}`));
  const given = Array.from(text?.matchAll(/^(\w+)=(.*)$/gm) ?? [], ([, name, value]) => [name, value]);
  const unit = Object.fromEntries([...PROPERTIES.map((name) => [name, '']), ...given]) as Unit;
  return ['', 'not-found'].includes(unit.LoadState) ? undefined : unit;
}

/** The last error that the unit's own processes have logged since it last ran. */
async function lastErrorOf({ Id, ActiveEnterTimestamp: since }: Unit): Promise<string | undefined> {
  const range = since === '' ? '--boot' : `--since=${since}`;
  const lines = await outputOf('journalctl', `_SYSTEMD_UNIT=${Id}`, range, '--priority=err', '--output=cat', '-qrn1');
  return lines?.split('\n')[0]?.replace(/^varve: /, '') || undefined;
}

/** @param cause the unit's last error */
export function judgeUnit(unit: Unit, cause: string | undefined): Finding[] {
  const { Id: name, ActiveState: state } = unit;
  const findings = [judgeState(unit, cause)];
  if (unit.UnitFileState === 'disabled')
    findings.push(warning('service', `${name} does not start at boot`, `Run "systemctl enable ${name}".`));
  if (unit.NeedDaemonReload === 'yes')
    findings.push(warning('service', 'a unit file has changed unknown to systemd', 'Run "systemctl daemon-reload".'));
  if (state === 'active' && unit.Type === 'exec')
    findings.push(
      warning('service', 'the units are those of an earlier release, and hide a failed start', INSTALL_AGAIN),
    );
  return findings;
}

function judgeState(unit: Unit, cause: string | undefined): Finding {
  const { Id: name, ActiveState: state, Result: result } = unit;
  const restarts = Number(unit.NRestarts);
  const log = `"journalctl -u ${name}"`;
  const why =
    result === 'oom-kill' ? 'the kernel has killed it for lack of memory' : (cause ?? `its result is "${result}"`);
  if (unit.LoadState === 'masked') return failure('service', `${name} is masked`, `Run "systemctl unmask ${name}".`);
  if (state === 'active' || state === 'reloading') {
    if (restarts === 0) return ok('service', `${name} runs`);
    return warning('service', `${name} runs, after ${restarts} automatic restarts`, `${log} has their causes.`);
  }
  if (state === 'failed')
    return failure('service', `${name} has failed: ${why}`, `Correct that, and run "systemctl start ${name}".`);
  if (state === 'inactive') return failure('service', `${name} is stopped`, `Run "systemctl start ${name}".`);
  if (unit.SubState.startsWith('auto-restart') || (state === 'activating' && restarts > 0 && cause !== undefined))
    return failure('service', `${name} keeps failing: ${why}`, `It starts once that is corrected. See ${log}.`);
  return warning('service', `${name} is ${state === 'activating' ? 'starting' : 'stopping'}`, `Follow it in ${log}.`);
}

/** Finds what the unit's restrictions would hide from the node, and what has changed under the running one. */
function checkSandbox({ file, options }: LocalNode, unit: Unit): Finding[] {
  const { dataDirectory, tls, accessFile, usersFile } = options;
  const isIn = (path: string, folders: readonly string[]): boolean =>
    folders.some((folder) => `${resolve(path)}/`.startsWith(`${resolve(folder)}/`));
  const findings: Finding[] = [];
  for (const path of [dataDirectory, ...Object.values(tls ?? {}), accessFile, usersFile]) {
    if (path !== undefined && unit.ProtectHome === 'yes' && isIn(path, ['/home', '/root', '/run/user']))
      findings.push(failure('service', `${unit.Id} cannot see ${path}`, 'Move it out of the home directories.'));
  }
  const writable = [STATE_DIRECTORY, ...(unit.ReadWritePaths.match(/\/\S*/g) ?? [])];
  if (unit.ProtectSystem === 'strict' && !isIn(dataDirectory, writable))
    findings.push(failure('service', `${unit.Id} may not write to ${dataDirectory}`, INSTALL_AGAIN));
  if (unit.ActiveState !== 'active') return findings;
  // The timestamp has whole seconds.
  if (statSync(file).mtimeMs > Date.parse(unit.ExecMainStartTimestamp) + 1000) {
    const advice = 'Restart it once "varve node can-stop" agrees.';
    findings.push(warning('service', `${file} has changed since ${unit.Id} started`, advice));
  } else if (unit.Type === 'notify' && !existsSync(join(dataDirectory, META_FILE))) {
    const advice = 'It was deleted, moved, or hidden by a mount. Put it back, or restart the node with an empty one.';
    findings.push(
      failure('service', `${unit.Id} runs, but its data directory is no longer at ${dataDirectory}`, advice),
    );
  }
  return findings;
}

async function checkProgram({ User: user }: Unit): Promise<Finding[]> {
  if (process.getuid?.() !== 0 || user === '') return [];
  if ((await outputOf('runuser', '-u', user, '--', 'varve', '--version')) !== undefined) return [];
  const advice =
    'Install node and varve in /usr/bin or /usr/local/bin. After an install under umask 027, run "chmod -R go+rX $(npm root --global)".';
  return [failure('service', `the user ${user} cannot run varve`, advice)];
}

/** The user of the unit, or else the owner of the data directory. */
async function userOf({ options }: LocalNode, unit: Unit | undefined): Promise<{ uid: number; gid: number }> {
  const entry = unit?.User && (await outputOf('getent', 'passwd', unit.User))?.split(':');
  if (entry) return { uid: Number(entry[2]), gid: Number(entry[3]) };
  let existing = resolve(options.dataDirectory);
  while (!existsSync(existing)) existing = dirname(existing);
  return statSync(existing);
}

/** Repeats root's check of a configuration as the service's user. Undefined if that would be this process's user. */
async function checkAsService(node: LocalNode, unit: Unit | undefined): Promise<Finding[] | undefined> {
  if (process.getuid?.() !== 0) return undefined;
  const { uid, gid } = await userOf(node, unit);
  if (uid === 0) return undefined;
  const program = fileURLToPath(new URL('./check-as-user.js', import.meta.url));
  const output = await outputOf(process.execPath, program, `${uid}`, `${gid}`, node.file);
  const user = unit?.User || uid;
  if (output === undefined)
    return [warning('config', `it is unknown whether user ${user} can use ${node.file}`, 'Run this as that user.')];
  return (JSON.parse(output) as Finding[]).map((finding) => {
    if (finding.level !== 'failure' || finding.check !== 'config') return finding;
    const advice = `The node does not start with this. Give the files in ${dirname(node.file)} mode 640 and group ${gid}, and the data to user ${user}.`;
    return failure('config', `as user ${user}: ${finding.message}`, advice);
  });
}
