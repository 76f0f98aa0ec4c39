import type { Page } from "playwright-core";

/** Returns the size of a screenshot in bytes. Only `SCREENSHOTS=1` replaces the file, because a test must not change the checkout. */
export async function takeScreenshot(page: Page, path: string): Promise<number> {
  return (await page.screenshot(process.env["SCREENSHOTS"] === "1" ? { path } : {})).length;
}
