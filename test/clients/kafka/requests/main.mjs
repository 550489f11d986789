/**
 * Error cases and boundary values of every API, as raw requests. Most sections run twice: `old` with the oldest version of
 * each API that Kafka 4.4 serves, and `new` with the newest.
 * To try some by hand: SECTIONS=regex node main.mjs ADDRESS,ADDRESS,ADDRESS PREFIX
 */
import { inParallel } from '../../../../dist/src/concurrency/in-parallel.js';
import * as cluster from './cluster.mjs';
import * as configs from './configs.mjs';
import * as consumerGroups from './consumer-groups.mjs';
import * as fetch from './fetch.mjs';
import * as groups from './groups.mjs';
import * as leaders from './leaders.mjs';
import * as produce from './produce.mjs';
import { Session } from './session.mjs';
import * as shareGroups from './share-groups.mjs';
import * as topics from './topics.mjs';
import * as transactions from './transactions.mjs';

const SECTIONS_AT_ONCE = 4;
const [address, prefix] = process.argv.slice(2);

// A section that takes `v` picks its versions with `v(oldest, newest)`.
const sections = [cluster, produce, fetch, leaders, groups, consumerGroups, shareGroups, transactions, topics, configs]
  .flatMap(Object.entries)
  .flatMap(([name, run]) => {
    if (run.length === 1) return [{ name, run }];
    return ['old', 'new'].map((age, i) => ({ name: `${name}-${age}`, run, v: (...versions) => versions[i] }));
  })
  .filter(({ name }) => new RegExp(process.env.SECTIONS ?? '').test(name))
  .map((section) => ({ ...section, session: new Session(address.split(','), prefix, section.name) }));

await inParallel(sections, SECTIONS_AT_ONCE, async ({ name, run, v, session }) => {
  try {
    await run(session, v);
  } catch (error) {
    console.error(`${name} failed after "${session.lines.at(-1)}"`, error);
    process.exitCode = 1;
  } finally {
    session.close();
  }
});
for (const { session } of sections) for (const line of session.lines) console.log(line);
