// Takes the README's picture from a benchmark report: node scripts/report-picture.mjs report.html [docs/report.png] [dark]
import { pathToFileURL } from 'node:url';
import { chromium } from 'playwright-core';

const [report, path = 'docs/report.png', colorScheme = 'light'] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' });
const width = 1180;
const page = await browser.newPage({ viewport: { width, height: 1200 }, colorScheme });
await page.goto(pathToFileURL(report).href);
const { y, height } = await page.locator('.method').boundingBox();
await page.screenshot({ path, clip: { x: 0, y: 0, width, height: y + height + 12 } });
await browser.close();
