/** The command line of a measurement that is started by `npm run`: every one has --help, and ends with 2 when a flag is wrong. */
import { Command } from 'commander';

const WRONG_FLAG = 2;

/** @param name the name of the npm script, followed by the words that select this program */
export function script(name: string, description: string): Command {
  const [npmScript, ...words] = name.split(' ');
  return new Command(['npm run', npmScript, '--', ...words].join(' '))
    .description(description)
    .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : WRONG_FLAG));
}
