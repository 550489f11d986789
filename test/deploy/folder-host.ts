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
systemctl() { echo "systemctl $*"; }
install() { command install $(echo "$*" | sed 's/-[og] varve//g'); }`;

/** @param source the host's folder, as `cluster init` writes it */
export function folderHost(source: string) {
  const [etc, copy] = [temporaryDirectory(), temporaryDirectory()];
  mkdirSync(join(etc, 'systemd/system'), { recursive: true });
  return {
    etc,
    /** @param varve the body of a shell function that stands for the installed command */
    async install(varve: string) {
      for (const name of readdirSync(source))
        writeFileSync(
          join(copy, name),
          readFileSync(join(source, name), 'utf8').replaceAll(/\/etc\/(?=varve|systemd)/g, `${etc}/`),
        );
      const child = spawn('sh', ['-c', `${STAND_INS}\nvarve() { ${varve}; }\n. "$0" 2>&1`, join(copy, 'install.sh')]);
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
