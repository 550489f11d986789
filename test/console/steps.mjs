/** The page actions that the scenarios share. */
import assert from 'node:assert/strict';

export const button = (scope, name) => scope.getByRole('button', { name, exact: true });
export const link = (scope, name) => scope.getByRole('link', { name, exact: true });
export const sees = (scope, text) => scope.getByText(text).first().waitFor();
export const row = (page, ...texts) =>
  texts.reduce((rows, hasText) => rows.filter({ hasText }), page.locator('tbody tr')).first();
export const field = (scope, name) => scope.locator(`[name=${name}]`);
export const section = (page, name) => link(page.getByRole('navigation', { name: 'Main' }), name).click();
export const tab = (page, name) =>
  page.getByRole('navigation', { name: 'Sections' }).getByRole('link', { name }).click();

async function fill(dialog, fields) {
  for (const [name, value] of Object.entries(fields)) {
    const control = field(dialog, name);
    const isChoice = await control.evaluate(({ tagName }) => tagName === 'SELECT');
    await (isChoice ? control.selectOption(value) : control.fill(value));
  }
}

/** Fills in and submits the open dialog, and expects it to stay open with this error. */
export async function refused(page, verb, fields, error) {
  const dialog = page.getByRole('dialog');
  await fill(dialog, fields);
  await dialog.locator('[type=submit]', { hasText: verb }).click();
  await dialog.getByRole('alert').filter({ hasText: error }).waitFor();
}

/** Fills in and submits the open dialog. With `confirm`, checks that it first requires that name to be typed. */
export async function answer(page, verb, { confirm, ...fields } = {}) {
  const dialog = page.getByRole('dialog');
  const submit = dialog.locator('[type=submit]', { hasText: verb });
  await submit.waitFor();
  await fill(dialog, fields);
  if (confirm !== undefined) {
    await dialog.getByLabel('to confirm').fill('another name');
    assert.ok(await submit.isDisabled());
    await dialog.getByLabel('to confirm').fill(confirm);
  }
  await submit.click();
  await dialog.waitFor({ state: 'detached' });
}

export async function closeDrawer(page) {
  await page.keyboard.press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}
