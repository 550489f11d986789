/** Command-line parsing for `npm run` measurement scripts. Each has --help, and exits with 2 on an invalid flag. */
import { Command } from 'commander';

const WRONG_FLAG = 2;

/** @param name the name of the npm script, followed by the words that select this program */
export function script(name: string, description: string): Command {
  const [npmScript, ...words] = name.split(' ');
  return new Command(['npm run', npmScript, '--', ...words].join(' '))
    .description(description)
    .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : WRONG_FLAG));
}
