/** Checks the report's layout, contrast and keyboard use in a real browser. */
import { accessSync, constants, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Browser, chromium, type Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { resultPage } from '../../bench/report/html.js';
import { cannedResult } from './canned-result.js';
import { slicedResult } from './sliced-result.js';

/** Returns $CHROMIUM, or the first browser with a common name on the PATH. */
function findBrowser(): string | undefined {
  const folders = (process.env.PATH ?? '').split(delimiter);
  const names = ['chromium', 'chromium-browser', 'google-chrome-stable', 'google-chrome'];
  const places = names.flatMap((name) => folders.map((folder) => join(folder, name)));
  return [process.env.CHROMIUM ?? '', ...places].find((path) => {
    try {
      accessSync(path, constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}

const PHONE = { width: 390, height: 844 };
const DESK = { width: 1280, height: 900 };

const executablePath = findBrowser();
if (executablePath === undefined) {
  console.log(
    'The page is not looked at: there is no Chromium here (apt-get install chromium, or CHROMIUM=/path/to/it).',
  );
}

describe.skipIf(executablePath === undefined)('the page in a browser', () => {
  let browser: Browser;
  let folder: string;
  let address: string;

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'varve-page-'));
    const file = join(folder, 'report.html');
    writeFileSync(file, resultPage({ ...(await slicedResult()), curves: cannedResult().curves! }));
    address = pathToFileURL(file).href;
    browser = await chromium.launch({ executablePath: executablePath!, args: ['--no-sandbox'], timeout: 0 });
  });

  afterAll(async () => {
    await browser?.close();
    rmSync(folder, { recursive: true, force: true });
  });

  async function open(viewport: typeof PHONE, colorScheme: 'light' | 'dark', look: (page: Page) => Promise<void>) {
    const page = await browser.newPage({ viewport, colorScheme });
    // Turn off the page's timeouts, since the test has its own.
    page.setDefaultTimeout(0);
    try {
      const asked: string[] = [];
      const wrong: string[] = [];
      page.on('request', (request) => asked.push(request.url()));
      page.on('pageerror', (error) => wrong.push(error.message));
      page.on('console', (message) => wrong.push(message.text()));
      await page.goto(address);
      await look(page);
      expect(asked).toEqual([address]);
      expect(wrong).toEqual([]);
    } finally {
      await page.close();
    }
  }

  test.each([
    ['phone', PHONE],
    ['desk', DESK],
  ])('fits a %s: only scrollable elements overflow, and no text overlaps', async (_, viewport) => {
    await open(viewport, 'light', async (page) => {
      await page.evaluate("for (const details of document.querySelectorAll('details')) details.open = true");
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(viewport.width);
      expect(await page.evaluate(OVERLAPS)).toEqual([]);
    });
  });

  test('on a phone, no chart has tiny text, and every column of the main tables is on the screen', async () => {
    await open(PHONE, 'light', async (page) => {
      const scales = "[...document.querySelectorAll('figure svg')].map((e) => e.clientWidth / e.viewBox.baseVal.width)";
      expect(Math.min(...(await page.evaluate(scales)).filter(Boolean))).toBeGreaterThan(0.95);
      const edges = "[...document.querySelectorAll('.figures td')].map((e) => e.getBoundingClientRect().right)";
      expect(Math.max(...(await page.evaluate(edges)))).toBeLessThan(PHONE.width);
    });
  });

  test('shows the conclusions and the summary chart on its first screen', async () => {
    await open(DESK, 'light', async (page) => {
      const { y, height } = (await page.locator('figure.safety').boundingBox())!;
      expect(y + height).toBeLessThan(DESK.height);
    });
  });

  test('follows the dark colour scheme, and its text is readable in both schemes', async () => {
    const brightness: number[] = [];
    for (const scheme of ['light', 'dark'] as const) {
      await open(DESK, scheme, async (page) => {
        const { paper, contrasts } = (await page.evaluate(CONTRASTS)) as Contrasts;
        brightness.push(paper);
        // WCAG 2.1 AA for text of normal size.
        expect(contrasts.filter(({ ratio }) => ratio < 4.5)).toEqual([]);
        expect(contrasts.length).toBeGreaterThanOrEqual(5);
      });
    }
    expect(brightness[0]).toBeGreaterThan(0.8);
    expect(brightness[1]).toBeLessThan(0.1);
  });

  test('can be used without a mouse: tables and details are reached by Tab', async () => {
    await open(DESK, 'light', async (page) => {
      const reached = new Set<string>();
      for (let i = 0; i < 60; i += 1) {
        await page.keyboard.press('Tab');
        reached.add((await page.evaluate(FOCUSED)) as string);
      }
      for (const kind of ['div.scroll', 'summary']) expect([...reached]).toContain(kind);

      const figures = page.locator('details').first();
      await figures.locator('summary').focus();
      await page.keyboard.press('Enter');
      expect(await figures.locator('table').isVisible()).toBe(true);
    });
  });
});

const FOCUSED = `(() => {
  const { tagName, className } = document.activeElement;
  return [tagName.toLowerCase(), ...(className ? [className] : [])].join('.');
})()`;

/** A browser script that finds chart labels that overlap each other or stick out of the chart. */
const OVERLAPS = `(() => {
  const charts = [...document.querySelectorAll('svg.chart')];
  const overlaps = charts.length === 7 ? [] : ['too few charts'];
  for (const chart of charts) {
    const frame = chart.getBoundingClientRect();
    const boxes = [...chart.querySelectorAll('text')].filter((e) => e.textContent !== '').map((e) => [e.textContent, e.getBoundingClientRect()]);
    for (const [text, box] of boxes) if (box.left < frame.left - 1 || box.right > frame.right + 1) overlaps.push(text + ' is cut off');
    for (const [i, [text, a]] of boxes.entries()) {
      for (const [other, b] of boxes.slice(i + 1)) {
        const across = Math.min(a.right, b.right) - Math.max(a.left, b.left);
        const down = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
        if (across > 1 && down > 3) overlaps.push(text + ' | ' + other);
      }
    }
  }
  return overlaps;
})()`;

interface Contrasts {
  /** Luminance of the page, 0 to 1. */
  readonly paper: number;
  readonly contrasts: readonly { readonly text: string; readonly ratio: number }[];
}

/** Measures the WCAG 2.1 contrast ratio once for each pair of text colour and background. */
const CONTRASTS = `(() => {
  const luminance = (colour) => {
    const [r, g, b] = colour.match(/[\\d.]+/g).slice(0, 3).map((c) => {
      const part = c / 255;
      return part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const behind = (element) => {
    const { backgroundColor } = getComputedStyle(element);
    return /, 0\\)$/.test(backgroundColor) && element.parentElement ? behind(element.parentElement) : backgroundColor;
  };
  const seen = new Map();
  for (const element of document.querySelectorAll('h1, h2, p, li, a, b, td, th, dt, dd, pre, summary, figcaption, svg text')) {
    const [ink, paper] = [getComputedStyle(element)[element.matches('text') ? 'fill' : 'color'], behind(element)];
    const [light, dark] = [luminance(ink), luminance(paper)].sort((a, b) => b - a);
    seen.set(ink + paper, { text: element.textContent.slice(0, 40), ratio: (light + 0.05) / (dark + 0.05) });
  }
  return { paper: luminance(getComputedStyle(document.body).backgroundColor), contrasts: [...seen.values()] };
})()`;
