/**
 * Reads a Kafka client's configuration file. Java's has the escapes and continued lines of `java.util.Properties`. In librdkafka's, a
 * backslash is an ordinary character. The file holds secrets, so no error quotes a line.
 */
import { VarveError } from '../errors/errors.js';
import { readTextFile } from '../input/text-file.js';

const MAX_BYTES = 2 ** 20;
const JAVA_KEY = /^[\w. \t]*(?:sasl\.jaas\.config|ssl\.truststore\.)/m;
const LIBRDKAFKA_KEY = /^[\w. \t]*(?:sasl\.(?:mechanisms|username|oauthbearer\.method)|ssl\.(?:ca|key)\.location)/m;
/** Spring and Kafka Connect put these before the client's keys. */
const PREFIX = /^(?:spring\.)?(?:kafka\.)?(?:(?:producer|consumer)\.)?(?:properties\.)?/;
const ESCAPES: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f' };

export class PropertiesFile {
  readonly path: string;
  readonly #entries = new Map<string, { value: string; line: number; isPrefixed: boolean }>();

  /** @throws VarveError INVALID_CONFIG */
  constructor(path: string) {
    this.path = path;
    const text = readTextFile(path, { maxBytes: MAX_BYTES, allowInvalid: true });
    const isJava = JAVA_KEY.test(text) || !LIBRDKAFKA_KEY.test(text);
    const lines = text.split('\n').map((line) => line.trim());
    for (let next = 0; next < lines.length; ) {
      let entry = lines[next++]!;
      const line = next;
      if (/^(?:$|[#!;]|\/\/|```|\[.*\]$)/.test(entry)) continue;
      while (isJava && /(?<!\\)(?:\\\\)*\\$/.test(entry)) entry = entry.slice(0, -1) + (lines[next++] ?? '');
      const [, name, value] = /^([\w.-]+)(?:\s*[=:]\s*|\s+|$)(.*)$/s.exec(entry) ?? [];
      if (name === undefined) throw new VarveError('INVALID_CONFIG', `${path}:${line}: expected key=value`);
      const key = name.replace(PREFIX, '');
      const isPrefixed = key !== name;
      if (isPrefixed && this.#entries.get(key)?.isPrefixed === false) continue;
      this.#entries.set(key, { value: isJava ? unescaped(value!) : value!, line, isPrefixed });
    }
    if (!this.keys.some((key) => /^[a-z]+\./.test(key)))
      throw new VarveError(
        'INVALID_CONFIG',
        `${path} has no Kafka client settings, such as security.protocol=SASL_SSL`,
      );
  }

  get keys(): string[] {
    return [...this.#entries.keys()];
  }

  /** The value of the first of these synonyms that is set, without enclosing quotes. References to environment variables are resolved. */
  get(...keys: string[]): string | undefined {
    const key = keys.find((one) => this.#entries.has(one));
    if (key === undefined) return undefined;
    const value = this.#entries.get(key)!.value.replace(/^(["'])(.*)\1$/s, '$2');
    if (value.includes('\ufffd')) throw this.wrong(key, 'not UTF-8; save the file as UTF-8');
    if (/\{\{ *\w+ *\}\}|\$\{\w+:[^}]*:[^}]*\}/.test(value))
      throw this.wrong(key, 'replace the placeholder with its value');
    return value.replaceAll(/\$\{(?:env:)?(\w+)\}/g, (_, name: string) => {
      const found = process.env[name];
      if (found === undefined) throw this.wrong(key, `the environment variable ${name} is not set`);
      return found;
    });
  }

  /** A value out of a list. Case, quotes and a comment after it are ignored. */
  choice<T extends string>(choices: readonly T[], ...keys: string[]): T | undefined {
    const word = this.get(...keys)?.replaceAll(/\s*#.*|["']/g, '');
    const found = choices.find((one) => one.toLowerCase() === word?.toLowerCase());
    if (word === undefined || found !== undefined) return found;
    throw this.wrong(
      keys.find((key) => this.#entries.has(key))!,
      `only ${choices.filter(Boolean).join(', ')} are supported`,
    );
  }

  wrong(key: string, message: string): VarveError {
    const line = this.#entries.get(key)?.line;
    return new VarveError('INVALID_CONFIG', `${this.path}${line ? `:${line}` : ''}: ${key}: ${message}`);
  }
}

export function unescaped(text: string): string {
  return text.replaceAll(/\\(?:u([\da-fA-F]{4})|(.))/g, (_, hex: string | undefined, character: string) =>
    hex === undefined ? (ESCAPES[character] ?? character) : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}
