/**
 * Runs a host's install.sh without root: its /etc is a temporary folder, and shell functions stand in for the commands that need
 * privileges. `systemctl` only prints its arguments.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { temporaryDirectory } from '../temporary-directory.js';

const STAND_INS = `
id() { echo 0; }
env() { :; }
runuser() { :; }
systemctl() {
  case $1 in
    --version) echo systemd 252 ;;
    list-units) ;;
    *) echo "systemctl $*" ;;
  esac
}
install() { command install $(echo "$*" | sed 's/-[og] varve//g'); }`;

/**
 * @param source the host's folder, as `cluster init` writes it
 * @param relocatesConfigs whether nodes are to run on the installed files, which then never equal the folder's
 */
export function folderHost(source: string, { etc = temporaryDirectory(), relocatesConfigs = true } = {}) {
  const copy = temporaryDirectory();
  mkdirSync(join(etc, 'systemd/system'), { recursive: true });
  const relocated = (text: string, name: string) =>
    name.endsWith('.yaml') && !relocatesConfigs ? text : text.replaceAll(/\/etc\/(?=varve|systemd)/g, `${etc}/`);
  return {
    etc,
    /** @param varve the body of a shell function that stands for the installed command */
    async install(varve: string, ...args: string[]) {
      for (const name of readdirSync(source))
        writeFileSync(join(copy, name), relocated(readFileSync(join(source, name), 'utf8'), name));
      const child = spawn('sh', [
        '-c',
        `${STAND_INS}\nvarve() { ${varve}; }\n. "$0" 2>&1`,
        join(copy, 'install.sh'),
        ...args,
      ]);
      const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
      const idsOf = (verb: string) =>
        (
          output
            .match(new RegExp(`^systemctl (${verb}) .*`, 'gm'))
            ?.join()
            .match(/\d+/g) ?? []
        ).map(Number);
      return {
        code,
        output,
        enabled: idsOf('enable'),
        started: idsOf('start|enable --now'),
        stopped: idsOf('disable --now'),
      };
    },
  };
}
