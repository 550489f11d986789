// Drives the web console in Chromium against three-node clusters. Exits with 3 if there is no Chromium on PATH.
//
//   node test/console/run.mjs [--only PATTERN] [--screenshots FOLDER]
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { parseArgs } from 'node:util';
import axe from 'axe-core';
import { chromium } from 'playwright-core';
import { Cleanup } from '../../dist/harness/cleanup.js';
import { MISHAPS, startOpenCluster } from './mishaps.mjs';
import { SCENARIOS } from './scenarios.mjs';
import { PATIENCE_MS, startWorkload } from './workload.mjs';

const DESKTOP = { width: 1360, height: 900 };
const PHONE = { width: 375, height: 740 };
const RULES_OF_APPEARANCE = ['color-contrast', 'link-in-text-block', 'scrollable-region-focusable'];
const { only = '', screenshots } = parseArgs({
  options: { only: { type: 'string' }, screenshots: { type: 'string' } },
}).values;

const executablePath = ['chromium', 'chromium-browser', 'google-chrome']
  .flatMap((name) => process.env.PATH.split(delimiter).map((folder) => join(folder, name)))
  .find(existsSync);
if (executablePath === undefined) {
  console.log('skipped: needs chromium on PATH');
  process.exit(3);
}

/** Audits the current page twice: in the light theme on a desktop, and in the dark theme on a phone. */
async function audit(page, name) {
  if (await page.evaluate(() => window.axe === undefined)) await page.evaluate(axe.source);
  for (const [colorScheme, viewport] of [
    ['dark', PHONE],
    ['light', DESKTOP],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
    if (screenshots) await page.screenshot({ path: join(screenshots, `${name}-${colorScheme}.png`) });
    const faults = await page.evaluate(
      async (runOnly) => {
        const { violations } = await window.axe.run({ runOnly, resultTypes: ['violations'], preload: false });
        return violations
          .filter(({ impact }) => impact === 'serious' || impact === 'critical')
          .map(({ id, nodes: [{ html, failureSummary }] }) => `${id}: ${html}: ${failureSummary}`);
      },
      viewport === PHONE ? RULES_OF_APPEARANCE : undefined,
    );
    assert.deepEqual(faults, [], `axe on ${name}, ${colorScheme}`);
  }
  assert.equal(await page.locator('img[src=x], body script').count(), 0, 'text became HTML');
}

async function play(start, scenarios, cleanup) {
  if (!Object.keys(scenarios).some((name) => new RegExp(only).test(name))) return;
  const workload = await start(cleanup);
  const context = await browser.newContext({ baseURL: workload.url, viewport: DESKTOP, timezoneId: 'UTC' });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  const faults = [];
  page.on('pageerror', (error) => faults.push(error.stack));
  page.on('dialog', (dialog) => faults.push(`a script opened a dialog: ${dialog.message()}`));
  page.on('console', (line) => /Content.Security.Policy|Trusted/.test(line.text()) && faults.push(line.text()));
  for (const [name, scenario] of Object.entries(scenarios)) {
    if (!new RegExp(`^login|${only}`).test(name)) continue;
    const started = performance.now();
    await scenario({ ...workload, page, audit: (view) => audit(page, view) }).catch(async (error) => {
      console.log(`FAILED ${name}, at ${page.url()}\n${faults.join('\n')}\n${await page.locator('body').innerText()}`);
      throw error;
    });
    assert.deepEqual(faults, [], name);
    console.log(`ok ${name} (${Math.round(performance.now() - started)} ms)`);
  }
  await context.close();
}

const browser = await chromium.launch({
  executablePath,
  args: ['--disable-gpu', '--disable-quic'],
  timeout: PATIENCE_MS,
});
const cleanup = new Cleanup();
try {
  await play(startOpenCluster, MISHAPS, cleanup);
  await play(startWorkload, SCENARIOS, cleanup);
} catch (error) {
  console.error(error);
  process.exitCode = 1;
} finally {
  await browser.close();
  await cleanup.finish();
}
// Exit explicitly, since the clients would keep reconnecting.
process.exit();
