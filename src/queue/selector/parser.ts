/**
 * The SQL-92 conditions that JMS and RocketMQ filter messages with. A selector becomes a tree of closures; no text is ever run as
 * code or as a regular expression. From the weakest binding to the strongest:
 *
 *   OR    AND    NOT    = <> < <= > >= BETWEEN IN LIKE IS NULL    + -    * / %    sign
 */
import { check, invalid, oneOf } from '../../errors/arguments.js';
import {
  ANY_MANY,
  ANY_ONE,
  type Arithmetic,
  type Budget,
  booleanOf,
  calculate,
  type Comparison,
  compare,
  isLike,
  numberOf,
  type Value,
} from './operators.js';
import { malformed, type Token, tokensOf } from './tokens.js';
import type { Selector, SelectorDialect } from '../contract/types.js';

const MAX_LENGTH = 32 * 1024;
const MAX_DEPTH = 100;
/** The work limit of one evaluation: a few milliseconds, enough for a few patterns over the largest property. */
const MAX_STEPS = 4_000_000;
/** The cost of parsing a token, in pattern-matching steps. */
const TOKEN_STEPS = 8;
const DIALECT = oneOf(['jms', 'jms-strings', 'rocketmq']);
const CONVERT_PREFIX = 'convert_string_expressions:';
const RESERVED = new Set(['NOT', 'AND', 'OR', 'BETWEEN', 'LIKE', 'ESCAPE', 'IN', 'IS', 'XPATH', 'XQUERY']);
const CONSTANTS = new Map([
  ['TRUE', true],
  ['FALSE', false],
  ['NULL', null],
]);

/**
 * @param work a budget that is reduced by the steps taken, of about 5 ns each. If it drops below 0, the selector gives up and returns
 * false
 */
type MeteredSelector = (lookUp: Parameters<Selector>[0], work?: Budget) => boolean;

interface Scope extends Budget {
  readonly lookUp: Parameters<Selector>[0];
}

/** The static type of an expression. 'any' is that of a property, whose type is known only for a given message. */
type Type = 'boolean' | 'number' | 'string' | 'null' | 'any';
type Run = (scope: Scope) => Value;

interface Expression {
  readonly type: Type;
  readonly at: number;
  readonly run: Run;
}

/**
 * Parses a message selector of up to 32,768 characters and 100 levels. An empty one selects everything. The result never throws:
 * a condition that cannot be decided is UNKNOWN, and only TRUE selects.
 * @throws VarveError INVALID_ARGUMENT, with the place and the problem
 */
export function parseSelector(text: string, dialect: SelectorDialect = 'jms'): MeteredSelector {
  check('dialect', dialect, DIALECT);
  if (typeof text !== 'string' || text.length > MAX_LENGTH) {
    throw invalid('selector', text, `text of at most ${MAX_LENGTH} characters`);
  }
  const converts = dialect !== 'rocketmq' && text.startsWith(CONVERT_PREFIX);
  const tokens = tokensOf(converts ? text.slice(CONVERT_PREFIX.length).padStart(text.length) : text);
  if (tokens.length === 1) return () => true;
  const run = new Parser(tokens, converts ? 'jms-strings' : dialect).parse();
  // Empty the token list, which the closures would keep alive.
  const tokenSteps = TOKEN_STEPS * tokens.splice(0).length;
  return (lookUp, work) => {
    // `work` is a number if the selector is passed directly to `Array.filter`, which passes an index.
    if (typeof work !== 'object') return run({ lookUp, steps: MAX_STEPS }) === true;
    work.steps -= tokenSteps;
    if (work.steps < 0) return false;
    const steps = Math.min(work.steps, MAX_STEPS);
    const scope: Scope = { lookUp, steps };
    const isSelected = run(scope) === true;
    work.steps -= steps - scope.steps;
    return isSelected && work.steps >= 0;
  };
}

class Parser {
  readonly #tokens: readonly Token[];
  readonly #dialect: SelectorDialect;
  #next = 0;
  #depth = 0;

  constructor(tokens: readonly Token[], dialect: SelectorDialect) {
    this.#tokens = tokens;
    this.#dialect = dialect;
  }

  parse(): Run {
    const expression = this.#or();
    if (this.#token.kind !== 'end') throw this.#unexpected('an operator or the end');
    return this.#condition(expression);
  }

  #or(): Expression {
    return this.#junction('OR', () => this.#junction('AND', () => this.#not()));
  }

  /** Parses a chain of AND or OR into a list instead of a tree, since generated selectors have hundreds of terms. */
  #junction(keyword: 'AND' | 'OR', operand: () => Expression): Expression {
    const terms = [operand()];
    while (this.#accept(keyword)) terms.push(operand());
    if (terms.length === 1) return terms[0]!;
    const runs = terms.map((term) => this.#condition(term));
    return { type: 'boolean', at: terms[0]!.at, run: junction(keyword === 'OR', runs) };
  }

  #not(): Expression {
    const { at } = this.#token;
    if (this.#accept('NOT')) return { type: 'boolean', at, run: not(this.#condition(this.#nested(() => this.#not()))) };
    const left = this.#sum();
    const run = this.#predicate(left);
    return run === undefined ? left : { type: 'boolean', at, run };
  }

  #predicate(left: Expression): Run | undefined {
    const operator = this.#accept('=', '<>', '<', '<=', '>', '>=');
    if (operator === '<>') return not(this.#comparison('=', left, this.#sum()));
    if (operator !== undefined) return this.#comparison(operator, left, this.#sum());
    if (this.#accept('IS')) {
      const isNull = !this.#accept('NOT');
      this.#expect('NULL');
      return (scope) => (left.run(scope) === null) === isNull;
    }
    const isNegated = this.#accept('NOT') !== undefined;
    if (this.#accept('BETWEEN')) {
      const low = this.#comparison(isNegated ? '<' : '>=', left, this.#sum());
      this.#expect('AND');
      return junction(isNegated, [low, this.#comparison(isNegated ? '>' : '<=', left, this.#sum())]);
    }
    const run = this.#accept('IN') ? this.#membership(left) : this.#likeness(left);
    if (run === undefined && isNegated) throw this.#unexpected('BETWEEN, IN or LIKE');
    return isNegated ? not(run!) : run;
  }

  #comparison(operator: Comparison, left: Expression, right: Expression): Run {
    for (const operand of [left, right]) {
      if (operand.type === 'null') throw malformed(operand.at, 'nothing can be compared with NULL: use IS NULL');
      if (operator !== '=') this.#typed(operand, 'number');
    }
    const dialect = this.#dialect;
    return (scope) => {
      const a = left.run(scope);
      const b = right.run(scope);
      if (typeof a === 'string' && typeof b === 'string') {
        scope.steps -= Math.min(a.length, b.length) >> 4;
        if (scope.steps < 0) return null;
      }
      return compare(operator, a, b, dialect);
    };
  }

  #membership(left: Expression): Run {
    const run = this.#typed(left, 'string');
    this.#expect('(');
    const members = new Set([this.#string()]);
    while (this.#accept(',')) members.add(this.#string());
    this.#expect(')');
    return (scope) => {
      const value = run(scope);
      return typeof value === 'string' ? members.has(value) : null;
    };
  }

  #likeness(left: Expression): Run | undefined {
    const keyword = this.#accept(
      'LIKE',
      ...(this.#dialect === 'rocketmq' ? ['CONTAINS', 'STARTSWITH', 'ENDSWITH'] : []),
    );
    if (keyword === undefined) return undefined;
    const run = this.#typed(left, 'string');
    const pattern = keyword === 'LIKE' ? this.#pattern() : Array.from(this.#string(), (each) => each.codePointAt(0)!);
    if (keyword === 'CONTAINS' || keyword === 'ENDSWITH') pattern.unshift(ANY_MANY);
    if (keyword === 'CONTAINS' || keyword === 'STARTSWITH') pattern.push(ANY_MANY);
    return (scope) => {
      const value = run(scope);
      return value === null ? null : typeof value === 'string' && isLike(value, pattern, scope);
    };
  }

  /** Parses a LIKE pattern. As in ActiveMQ, an escape character is literal unless it precedes a wildcard or itself. */
  #pattern(): number[] {
    const characters = [...this.#string()];
    const { at } = this.#token;
    const escaper = this.#accept('ESCAPE') && this.#string();
    if (escaper !== undefined && [...escaper].length !== 1) throw malformed(at, 'ESCAPE takes one character');
    const pattern: number[] = [];
    for (let i = 0; i < characters.length; i++) {
      const each = characters[i]!;
      const isEscape = each === escaper && ['%', '_', escaper].includes(characters[i + 1] ?? '');
      if (isEscape) pattern.push(characters[++i]!.codePointAt(0)!);
      else pattern.push(each === '%' ? ANY_MANY : each === '_' ? ANY_ONE : each.codePointAt(0)!);
    }
    return pattern;
  }

  #sum(): Expression {
    return this.#chain(['+', '-'], () => this.#chain(['*', '/', '%'], () => this.#signed()));
  }

  #chain(operators: readonly Arithmetic[], operand: () => Expression): Expression {
    const first = operand();
    const rest: (readonly [Arithmetic, Run])[] = [];
    for (let operator = this.#accept(...operators); operator !== undefined; operator = this.#accept(...operators)) {
      rest.push([operator, this.#number(operand())]);
    }
    if (rest.length === 0) return first;
    const start = this.#number(first);
    const run: Run = (scope) =>
      rest.reduce((sum, [operator, next]) => calculate(operator, sum, next(scope)), start(scope));
    return { type: 'number', at: first.at, run };
  }

  #signed(): Expression {
    const { at } = this.#token;
    const sign = this.#accept('+', '-');
    if (sign === undefined) return this.#primary();
    const run = this.#number(this.#nested(() => this.#signed()));
    return { type: 'number', at, run: (scope) => calculate(sign, 0, run(scope)) };
  }

  #primary(): Expression {
    const { kind, text, value, at } = this.#token;
    if (this.#accept('(')) {
      const inner = this.#nested(() => this.#or());
      this.#expect(')');
      return inner;
    }
    const keyword = keywordOf(this.#token);
    if (kind !== 'literal' && (kind !== 'word' || RESERVED.has(keyword))) throw this.#unexpected('a name or a value');
    this.#next++;
    const constant = value ?? CONSTANTS.get(keyword);
    if (constant === undefined) return { type: 'any', at, run: (scope) => scope.lookUp(text) ?? null };
    const type = constant === null ? 'null' : typeof constant === 'bigint' ? 'number' : (typeof constant as Type);
    return { type, at, run: () => constant };
  }

  #condition(expression: Expression): Run {
    const run = this.#typed(expression, 'boolean');
    if (expression.type !== 'any') return run;
    const converts = this.#dialect !== 'jms';
    return (scope) => {
      const value = run(scope);
      return value === null ? null : (converts ? booleanOf(value) : value) === true;
    };
  }

  #number(expression: Expression): Run {
    const run = this.#typed(expression, 'number');
    return this.#dialect === 'jms' ? run : (scope) => numberOf(run(scope));
  }

  #typed({ type, at, run }: Expression, wanted: Type): Run {
    if (type === wanted || type === 'any') return run;
    throw malformed(
      at,
      `expected a ${wanted === 'boolean' ? 'condition' : wanted}, found ${type === 'null' ? 'NULL' : `a ${type}`}`,
    );
  }

  #nested(parse: () => Expression): Expression {
    if (++this.#depth > MAX_DEPTH) throw malformed(this.#token.at, `more than ${MAX_DEPTH} levels`);
    const expression = parse();
    this.#depth--;
    return expression;
  }

  get #token(): Token {
    return this.#tokens[this.#next]!;
  }

  #accept<Keyword extends string>(...keywords: Keyword[]): Keyword | undefined {
    const keyword = keywordOf(this.#token) as Keyword;
    if (!keywords.includes(keyword)) return undefined;
    this.#next++;
    return keyword;
  }

  #expect(keyword: string): void {
    if (!this.#accept(keyword)) throw this.#unexpected(keyword);
  }

  #string(): string {
    const { value } = this.#token;
    if (typeof value !== 'string') throw this.#unexpected('a string');
    this.#next++;
    return value;
  }

  #unexpected(expected: string): Error {
    const { kind, text, at } = this.#token;
    return malformed(
      at,
      `expected ${expected}, found ${kind === 'end' ? 'the end' : JSON.stringify(text.slice(0, 40))}`,
    );
  }
}

/** Returns a token's keyword. Only ASCII is case-folded: "ın" is a name, though its upper case is "IN". */
function keywordOf({ kind, text }: Token): string {
  return kind === 'symbol' ? text : kind === 'word' && /^[a-z]+$/i.test(text) ? text.toUpperCase() : '';
}

function not(run: Run): Run {
  return (scope) => {
    const value = run(scope);
    return value === null ? null : !value;
  };
}

/** @param decisive the term value that decides the result: true for OR, false for AND */
function junction(decisive: boolean, terms: readonly Run[]): Run {
  return (scope) => {
    let result: Value = !decisive;
    for (const term of terms) {
      const value = term(scope);
      if (value === decisive) return decisive;
      if (value === null) result = null;
    }
    return result;
  };
}
