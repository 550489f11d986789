// Hides the `prepare` script in package.json while the package is packed (--pack), and restores it afterwards (--unpack). Only a clone
// needs that script, and npm warns about it when it installs a tarball. The script is renamed and not removed, so that either step can be
// repeated.
import { readFileSync, writeFileSync } from 'node:fs';

const file = new URL('../package.json', import.meta.url);
const keys = ['"prepare":', '"prepare:clone":'];
const [from, to] = process.argv[2] === '--pack' ? keys : keys.toReversed();
writeFileSync(file, readFileSync(file, 'utf8').replace(from, to));
