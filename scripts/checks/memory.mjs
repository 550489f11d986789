/**
 * Stores the last result of each check (a row of table.mjs) in out/checks. A pass stays valid while the row's fingerprint is unchanged. The
 * fingerprint covers the row's commands, the contents of its inputs, the outputs that it writes or uses, the version of Node.js, the user,
 * and the environment variables that tests read. It does not cover the machine's other programs; `--again` ignores stored results.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** These variables differ between shells, and select no tests. */
const NEUTRAL_VARIABLES = ['PATH', 'CI'];

const digestOf = (data) => createHash('sha256').update(data).digest('hex');

function contentOf(file) {
  try {
    return readFileSync(file);
  } catch (error) {
    if (error.code === 'ENOENT' || error.code === 'EISDIR') return Buffer.from(error.code);
    throw error;
  }
}

export class Memory {
  #root;
  #rows;
  /** The digest of each list of inputs, as it was before anything was built from them. */
  #initialInputs = new Map();

  constructor(root, rows) {
    this.#root = root;
    this.#rows = rows;
    this.folder = join(root, 'out/checks');
    for (const { inputs } of rows) {
      if (inputs !== null && !this.#initialInputs.has(inputs)) this.#initialInputs.set(inputs, this.#digest(inputs));
    }
  }

  /** The path of the row's files, without an extension. */
  filesOf(row) {
    return join(this.folder, row.name.replace(':', '.'));
  }

  /** @returns {{ verdict: string, why?: string, seconds: number, at: string, fingerprint?: string } | undefined} */
  lastResult(row) {
    const file = `${this.filesOf(row)}.json`;
    return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : undefined;
  }

  hasPassed(row, commands) {
    const fingerprint = this.lastResult(row)?.fingerprint;
    return fingerprint !== undefined && row.inputs !== null && fingerprint === this.#fingerprint(row, commands);
  }

  haveInputsChanged({ inputs }) {
    return inputs !== null && this.#digest(inputs) !== this.#initialInputs.get(inputs);
  }

  forget(row) {
    rmSync(`${this.filesOf(row)}.json`, { force: true });
  }

  /** `holds` says whether the result is a pass that later runs may rely on. */
  record(row, commands, { verdict, why, seconds }, holds) {
    const fingerprint = holds && row.inputs !== null ? this.#fingerprint(row, commands) : undefined;
    const file = `${this.filesOf(row)}.json`;
    mkdirSync(this.folder, { recursive: true });
    writeFileSync(`${file}.new`, JSON.stringify({ verdict, why, seconds, at: new Date(), fingerprint }));
    renameSync(`${file}.new`, file);
  }

  #fingerprint(row, commands) {
    const required = this.#rows.filter(({ name }) => row.requires.includes(name));
    const outputs = [row, ...required].flatMap((each) => each.outputs ?? []).map((each) => this.#folderDigest(each));
    const inputs = this.#initialInputs.get(row.inputs);
    return digestOf(JSON.stringify([commands, inputs, outputs, process.version, process.getuid()]));
  }

  #folderDigest(path) {
    const folder = join(this.#root, path);
    const files = existsSync(folder) ? readdirSync(folder, { recursive: true }).sort() : [];
    return files.map((file) => [file, digestOf(contentOf(join(folder, file)))]);
  }

  #digest(pathspecs) {
    const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', '--', ...pathspecs];
    const listed = execFileSync('git', args, { cwd: this.#root, encoding: 'utf8', maxBuffer: Infinity });
    const hash = createHash('sha256');
    for (const file of listed.split('\0').filter(Boolean).sort()) {
      const content = contentOf(join(this.#root, file));
      hash.update(`${file}\0${content.length}\0`).update(content);
      if (!/^(test|scripts)\/.*\.(ts|mjs)$/.test(file)) continue;
      // A variable such as CASE narrows a test, and the narrow pass must not stand for the whole one.
      for (const [, name] of String(content).matchAll(/\benv(?:\.|\[')([A-Z]\w+)/g)) {
        if (!NEUTRAL_VARIABLES.includes(name)) hash.update(`${process.env[name]}\0`);
      }
    }
    return hash.digest('hex');
  }
}
