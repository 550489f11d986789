/** The result as text for a terminal: 80 columns for the main tables and the recommendations, and 100 for the details of a long run. */
import { plainTable } from '../../harness/report/table.js';
import { printableLines } from '../../src/input/terminal-text.js';
import type { ClientName, SettingsBlock } from '../clients/client-settings.js';
import type { BenchResult } from '../result/result.js';
import { shownAnswers, workloadIntroduction } from './advice.js';
import { speedTables } from './comparison-tables.js';
import { type Report, reportOf } from './figures.js';
import { lastScreen } from './last-screen.js';
import { lossTables, type TextTable } from './loss-tables.js';
import { overviewTables } from './overview.js';
import { safetyCosts } from './safety-cost.js';
import { COLUMNS, narrowTable, SCREEN_COLUMNS, wrap } from './terminal.js';
import { inSteps, trialTables } from './workload-advice.js';

const INVALID = 'Invalid run: do not quote these figures';
const OWN_LOAD = 'For yours, add --rate, --partitions, --p99 and --payload.';

/**
 * Which tables to print during a run. 'details' are the tables of all settings, which a short run does not have.
 */
export type TablesToShow = 'none' | 'main' | 'details';

/** Formats the tables of a run as they are measured, and then its report. A table is repeated only if it has changed. */
export class Screen {
  readonly #shown = new Set<string>();

  tables(result: BenchResult, which: TablesToShow): string {
    if (which === 'none') return '';
    const soFar = reportOf(result);
    if (which === 'details') return paragraphs(this.#unseen(detailTables(soFar).map(tableText)));
    const [main] = overviewTables(soFar);
    const [table] = this.#unseen([narrowText(main)]);
    return table === undefined ? '' : paragraphs([invalidText(soFar), table]);
  }

  /** The report ends with the main table and the recommendations. @param client the client whose settings to paste are printed */
  report(whole: BenchResult, client?: ClientName): string {
    const result = reportOf(whole);
    const { workloadAdvice, clientSettings = [] } = result;
    const topic = client === 'varve' ? 'varve-topic' : 'kafka-topic';
    const blocks = client ? clientSettings.filter(({ name }) => name === client || name === topic) : [];
    const before = [
      ...this.#unseen(detailTables(result).map(tableText)),
      bulletList('Warnings', result.warnings, SCREEN_COLUMNS),
    ];
    const after = [
      ...blocks.flatMap(inSteps).map(settingsText),
      bulletList('FAILED: guarantees were violated', result.failures, SCREEN_COLUMNS),
      result.valid ? '' : `${INVALID}. The reasons stand above the table.`,
    ];
    const costs = safetyCosts(result);
    if (costs !== undefined && !result.plan.mainTableOnly)
      return paragraphs([...before, invalidText(result), ...lastScreen(result, costs), ...after]);
    const [durabilityAnswer = '', ...workloadAnswers] = shownAnswers(result).map(({ question, choice, reasons }) =>
      [`${question}  ${choice}`.trim(), ...reasons.map((reason) => bullet(reason, SCREEN_COLUMNS))].join('\n'),
    );
    const [main, ...batching] = overviewTables(result);
    const workload = workloadAdvice
      ? [wrap(`${workloadIntroduction(workloadAdvice)} ${OWN_LOAD}`, '', SCREEN_COLUMNS)]
      : [];
    return paragraphs([
      ...before,
      ...this.#unseen(batching.map(narrowText)),
      clientSettings.length > 0 && !client
        ? "The page has each client's settings to paste. --client prints them here."
        : '',
      invalidText(result),
      // A terminal shows the end of the output, so the main table comes last.
      narrowText(main),
      durabilityAnswer,
      [...workload, ...workloadAnswers].join('\n'),
      ...after,
    ]);
  }

  #unseen(tables: readonly string[]): string[] {
    const unseen = tables.filter((table) => !this.#shown.has(table));
    for (const table of unseen) this.#shown.add(table);
    return unseen;
  }
}

/** The whole report of a run, of which nothing has been shown yet. */
export function resultText(result: BenchResult, client?: ClientName): string {
  return new Screen().report(result, client);
}

/** This comes before the figures, so that nobody reads them first. */
function invalidText({ problems }: Report): string {
  return bulletList(INVALID, problems, SCREEN_COLUMNS);
}

/** Empty unless the run has more settings than the overview shows. */
function detailTables(result: Report): TextTable[] {
  const { oneChange, variants = [], recordBytes, mainTableOnly } = result.plan;
  const isBrief = mainTableOnly || (oneChange && variants.length <= 1 && recordBytes.length === 1);
  return isBrief ? [] : [...lossTables(result), ...speedTables(result), ...trialTables(result)];
}

function paragraphs(parts: readonly string[]): string {
  const texts = parts.flatMap((part) => part.replace(/^\n|\n$/g, '') || []);
  return texts.length === 0 ? '' : printableLines(`\n${texts.join('\n\n')}\n`);
}

function narrowText(table: TextTable): string {
  return `${table.title}\n${narrowTable(table)}\n${hanging(table.note)}`;
}

/** Wraps each line of a note, and indents its continuation, so that the subjects stand out. */
function hanging(note: string): string {
  return note
    .split('\n')
    .map((line) => wrap(line, '  ', SCREEN_COLUMNS).trimStart())
    .join('\n');
}

export function settingsText({ title, text, notes }: SettingsBlock): string {
  return [title, wrap(text, '    '), ...notes.map((note) => wrap(note, '  '))].join('\n');
}

export function tableText({ title, head, rows, leftColumns, note }: TextTable): string {
  const plain = plainTable([head, ...rows], leftColumns);
  const fits = plain.split('\n').every(({ length }) => length <= COLUMNS);
  // A loss that names its own rate is too long for its column, so the rate gets a line of its own.
  const broken = rows.map((row) => row.map((cell) => cell.replace(/( at \S+\/s)(.*)/, '$2\n$1')));
  return `${title}\n${fits ? plain : plainTable([head, ...broken], leftColumns)}\n${wrap(note, '')}`;
}

/** A paragraph with a title and its items. Empty without items. */
export function bulletList(title: string, items: readonly string[], columns = COLUMNS): string {
  const lines = items.map((item) => `${bullet(printableLines(item), columns)}\n`);
  return items.length === 0 ? '' : `\n${title}\n${lines.join('')}`;
}

function bullet(text: string, columns: number): string {
  return wrap(text, '    ', columns).replace('    ', '  - ');
}
