/**
 * A process that root starts: it checks a configuration with the rights of its service, and prints the findings as JSON.
 *
 *   check-as-user.js UID GID FILE
 */
import { checkConfig } from './config-checks.js';

async function check([uid, gid, file]: readonly string[]): Promise<void> {
  // The first pass loads the listeners' modules, which the user may be unable to read. That is another check's subject.
  await checkConfig(file!);
  process.setgroups!([]);
  try {
    (process as unknown as { initgroups(user: number, group: number): void }).initgroups(Number(uid), Number(gid));
  } catch {
    // A user without an entry in /etc/passwd has no further groups.
  }
  process.setgid!(Number(gid));
  process.setuid!(Number(uid));
  const { findings } = await checkConfig(file!);
  process.stdout.write(JSON.stringify(findings), () => process.exit());
}

void check(process.argv.slice(2));
