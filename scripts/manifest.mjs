// Gives the package a package.json without a `prepare` script (--pack), and the clone its own again (--unpack). Only a clone needs that
// script, but npm warns about it when it installs a tarball. The script is renamed, so that either step can be repeated.
import { readFileSync, writeFileSync } from 'node:fs';

const file = new URL('../package.json', import.meta.url);
const keys = ['"prepare":', '"prepare:clone":'];
const [from, to] = process.argv[2] === '--pack' ? keys : keys.toReversed();
writeFileSync(file, readFileSync(file, 'utf8').replace(from, to));
