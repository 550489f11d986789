/** Makes text from users, files and peers safe to print: it cannot move the cursor, change the title or reorder a line. */

/** Control characters, Unicode line separators, and the bidirectional overrides and isolates. */
const UNSAFE = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;
const SHORT_ESCAPES: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
const QUOTED_LENGTH_MAX = 100;

/** Escapes a character in JSON's notation, so that escaped JSON still parses to the same value. */
function escaped(character: string): string {
  return SHORT_ESCAPES[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/** Makes text printable as one line or table cell: line breaks and tabs are escaped too. */
export function printable(text: string): string {
  return text.replace(UNSAFE, escaped);
}

/** Makes a whole report printable; line feeds and tabs stay. */
export function printableLines(text: string): string {
  return text.replace(UNSAFE, (character) =>
    character === '\n' || character === '\t' ? character : escaped(character),
  );
}

/** A value in an error message: in double quotes, escaped, and cut after 100 characters. */
export function quoted(text: string): string {
  return `"${printable(text.slice(0, QUOTED_LENGTH_MAX))}${text.length > QUOTED_LENGTH_MAX ? '…' : ''}"`;
}

/** One word of a POSIX shell command that is printed for the user to paste. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
