/**
 * Checks for unknown options of `Node.start`. Earlier releases ignored them, and programs pass their own configuration
 * along, so they only cause a warning. A misspelled security option is an error, since the node would run unprotected
 * without its owner knowing.
 */
import { VarveError } from '../errors/errors.js';
import { didYouMean, isSlipOf } from '../errors/suggestion.js';
import type { NodeOptions, ResolvedNodeOptions } from './node-options.js';

interface SecurityOption {
  readonly name: keyof NodeOptions;
  readonly synonyms: readonly string[];
  /** Whether a value has this option's type. If not, the unknown option is the program's own and not a misspelling. */
  readonly fits: (value: unknown) => boolean;
  /** Describes the protection that the node would lack without this option; false if another option provides it. */
  readonly lack: (options: NodeOptions) => string | false;
}

const isPath = (value: unknown): boolean => typeof value === 'string' && value !== '';
const lackOfAcls = ({ accessFile, authorize }: NodeOptions): string | false => !(accessFile ?? authorize) && 'ACLs';

const SECURITY_OPTIONS: readonly SecurityOption[] = [
  { name: 'accessFile', synonyms: ['aclFile'], fits: isPath, lack: lackOfAcls },
  { name: 'authorize', synonyms: [], fits: (value) => typeof value === 'function', lack: lackOfAcls },
  { name: 'usersFile', synonyms: [], fits: isPath, lack: ({ usersFile }) => !usersFile && 'those users' },
  {
    name: 'tls',
    synonyms: [],
    fits: (value) => isPath(Object(value).certFile),
    lack: ({ tls, allowPlaintext }) => !tls && !allowPlaintext && 'TLS',
  },
];

/** @throws VarveError INVALID_CONFIG */
export function checkUnknownOptions(given: NodeOptions, resolved: ResolvedNodeOptions): void {
  const known = Object.keys(resolved);
  for (const [option, value] of Object.entries(given)) {
    if (value === undefined || known.includes(option)) continue;
    const meant = SECURITY_OPTIONS.find(
      ({ name, synonyms, fits }) => fits(value) && [name, ...synonyms].some((each) => isSlipOf(option, each)),
    );
    const lack = meant?.lack(given);
    if (lack) {
      const message = `there is no option "${option}"; did you mean "${meant!.name}"? The node would run without ${lack}`;
      throw new VarveError('INVALID_CONFIG', message);
    }
    const message = `Node.start ignores the unknown option "${option}"${didYouMean(option, known)}`;
    resolved.onEvent({ level: 'warn', event: 'unknown-option', details: { option, message } });
    warnProcess('VARVE_UNKNOWN_OPTION', message);
  }
}

const warned = new Set<string>();

/**
 * Emits a process warning, for a mistake that cannot be refused without breaking programs. Node.js prints it, once, unless the program
 * turns that off.
 */
function warnProcess(code: string, message: string): void {
  // biome-ignore lint/style/noRestrictedGlobals: a warning does not affect the simulation
  if (!warned.has(message)) process.emitWarning(message, { code });
  warned.add(message);
}
