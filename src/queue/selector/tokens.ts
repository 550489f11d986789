/** Cuts a selector into tokens. Literals are Java's, as JMS says (Jakarta Messaging 3.1, §3.8.1.1). */
import { VarveError } from '../../main.js';
import type { PropertyValue } from '../contract/types.js';

export interface Token {
  /** A word is a name or a keyword. */
  readonly kind: 'word' | 'literal' | 'symbol' | 'end';
  readonly text: string;
  readonly value?: PropertyValue;
  readonly at: number;
}

const BLANK = /\s+|--[^\r\n]*|\/\*[\s\S]*?\*\//y;
const WORD = /[\p{ID_Start}\p{Sc}_][\p{ID_Continue}\p{Sc}]*/uy;
const STRING = /'[^']*(?:''[^']*)*'/y;
const FLOAT = /(?:\d+\.\d*|\.\d+)(?:e[+-]?\d+)?[fd]?|\d+(?:e[+-]?\d+[fd]?|[fd])/iy;
const INTEGER = /(?:0x[\da-f]+|0[0-7]*|[1-9]\d*)l?/iy;
/** Matches an operator or punctuation, but not the start of an unclosed comment. */
const SYMBOL = /<>|<=|>=|[=<>+\-*%(),]|\/(?!\*)/y;

/** @throws VarveError INVALID_ARGUMENT */
export function tokensOf(text: string): Token[] {
  const tokens: Token[] = [];
  for (let at = 0; at < text.length; ) {
    const match = (pattern: RegExp): string | undefined => {
      pattern.lastIndex = at;
      return pattern.exec(text)?.[0];
    };
    const blank = match(BLANK);
    const token = blank === undefined ? tokenAt(at, match) : undefined;
    if (token !== undefined) tokens.push(token);
    at += (token?.text ?? blank!).length;
  }
  tokens.push({ kind: 'end', text: '', at: text.length });
  return tokens;
}

export function malformed(at: number, problem: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', `invalid selector at character ${at + 1}: ${problem}`);
}

function tokenAt(at: number, match: (pattern: RegExp) => string | undefined): Token {
  const word = match(WORD);
  if (word !== undefined) return { kind: 'word', text: word, at };
  const string = match(STRING);
  if (string !== undefined)
    return { kind: 'literal', text: string, value: string.slice(1, -1).replaceAll("''", "'"), at };
  const float = match(FLOAT);
  if (float !== undefined) return { kind: 'literal', text: float, value: Number.parseFloat(float), at };
  const integer = match(INTEGER);
  if (integer !== undefined) return { kind: 'literal', text: integer, value: integerOf(integer, at), at };
  const symbol = match(SYMBOL);
  if (symbol !== undefined) return { kind: 'symbol', text: symbol, at };
  throw malformed(
    at,
    match(/'|\/\*/y) ? 'the string or comment is not closed' : `unexpected ${JSON.stringify(match(/./suy))}`,
  );
}

function integerOf(text: string, at: number): number | bigint {
  const value = BigInt(text.replace(/l$/i, '').replace(/^0(?=\d)/, '0o'));
  if (value > 2n ** 63n) throw malformed(at, 'the number does not fit into 64 bits');
  return value > Number.MAX_SAFE_INTEGER ? value : Number(value);
}
