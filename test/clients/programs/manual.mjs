/** Writes the lists of differences into the manual: `node test/clients/programs/manual.mjs`. A test checks that the pages are current. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const PROTOCOLS = ['amqp', 'activemq', 'mqtt', 'rocketmq', 'kafka'];

export const pageOf = (protocol) => join(import.meta.dirname, '../../../docs/reference', `${protocol}.md`);

/** The protocol's page, with the rows of the table under each heading replaced by the entries of that section. */
export async function currentPage(protocol) {
  const { default: differences } = await import(`../${protocol}/differences.mjs`);
  const sectionOf = ({ section = 'Differences from' }) => section;
  let page = readFileSync(pageOf(protocol), 'utf8');
  for (const section of new Set(differences.map(sectionOf))) {
    const rows = differences
      .filter((each) => sectionOf(each) === section)
      .map((each) => `| ${each.difference} | ${each.notice} |\n`);
    const table = new RegExp(`(^#+ ${section}[^]*?^\\| --- \\| --- \\|\\n)(?:\\|.*\\n)*`, 'm');
    if (!table.test(page)) throw new Error(`${pageOf(protocol)} has no table under "${section}"`);
    page = page.replace(table, (_, head) => head + rows.join(''));
  }
  return page;
}

if (process.argv[1] === import.meta.filename) {
  for (const protocol of PROTOCOLS) writeFileSync(pageOf(protocol), await currentPage(protocol));
}
