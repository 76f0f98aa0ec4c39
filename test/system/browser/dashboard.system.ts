/**
 * Opens the dashboard of ten real servers in Chromium. It must show an upload's progress, a killed server, a full disk
 * and the key that signed each change.
 *
 * Requires the Debian packages chromium and fonts-dejavu-core, and user namespaces to mount the small disk.
 */
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { launchChromium } from "./chromium.ts";
import { findLayoutDefects } from "./layout-check.ts";
import { takeScreenshot } from "./screenshot.ts";

const SERVERS = 10;
const FULL_DISK_SERVER = 7;
const KILLED_SERVER = 4;
const IMAGE_BYTES = 8_000_000;
const KEY_COMMENT = "<img src=x onerror=alert(1)>";
const PATH_WITH_MARKUP = "/site/<i>v2<i>";
const POLL_OPTIONS = { timeout: 60_000 };
const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 400, height: 800 };
const SCREENSHOT_BYTES_MAX = 200_000;

let rig: ClusterRig;
let browser: Browser;
const browserErrors: string[] = [];

async function openDashboard(
  viewport: typeof WIDE,
  colorScheme: "light" | "dark",
  server = 1,
): Promise<Page> {
  const page = await browser.newPage({ viewport, colorScheme });
  const baseUrl = `http://${rig.addressOf(server)}:${rig.port}/`;
  page.on("console", (message) => browserErrors.push(`${message.type()}: ${message.text()}`));
  page.on("pageerror", (error) => browserErrors.push(String(error)));
  page.on("request", (request) => {
    if (!request.url().startsWith(baseUrl) && request.url() !== "data:,")
      browserErrors.push(`asks for ${request.url()}`);
  });
  await page.goto(baseUrl);
  return page;
}

const textOf = async (page: Page, selector: string): Promise<string> =>
  (await page.textContent(selector)) ?? "";

/** Command prefix that gives one server a private 6 MiB file system at `/srv`. */
const SMALL_DISK = [
  "unshare",
  "--user",
  "--map-root-user",
  "--mount",
  "sh",
  "-c",
  'mount -t tmpfs -o size=6m tmpfs /srv && mkdir /srv/site && exec "$@"',
  "sh",
];
const ON_SMALL_DISK = "directory: /srv/site\nappend-only: false\nnum-levels: 1\n";

/** Returns a function that reads each server's download progress for the first upload shown. */
const progressOf = (page: Page) => () =>
  page
    .locator("#ways .spread")
    .first()
    .getAttribute("aria-label", { timeout: 1_000 })
    .catch(() => "");

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.74");
  const all = Array.from({ length: SERVERS }, (_, at) => at + 1);
  for (const each of all) {
    rig.configure(each, all, each > FULL_DISK_SERVER ? { shop: {} } : {});
    const config = rig.path(`server-${each}`, "config");
    // Throttle downloads, so that their progress can be observed.
    writeFileSync(`${config}/server.yaml`, "download-rate: 3MB\n");
    writeFileSync(`${config}/master.key`, `${rig.publicKey.split(" ", 2).join(" ")} ${KEY_COMMENT}\n`);
  }
  writeFileSync(rig.path(`server-${FULL_DISK_SERVER}`, "config/configs/site.yaml"), ON_SMALL_DISK);
  await Promise.all(all.map((each) => rig.startUnder(each === FULL_DISK_SERVER ? SMALL_DISK : [], each)));
  browser = await launchChromium();
});
afterAll(async () => {
  await browser?.close();
  await rig?.close();
});

test("shows upload progress, a killed server, a full disk and the signing key", async () => {
  const [wide, narrow] = await Promise.all([openDashboard(WIDE, "light"), openDashboard(NARROW, "dark")]);
  await expect.poll(() => textOf(wide, "#summary"), POLL_OPTIONS).toBe("10 servers \u00b7 all healthy");

  const source = rig.path("source");
  mkdirSync(source);
  writeFileSync(`${source}/rates.bin`, randomBytes(IMAGE_BYTES));
  const upload = collectOutput(
    rig.spawnClient(rig.signed("sync", "--replace", `${source}:/site/current`, rig.addressOf(1))),
  );
  await expect.poll(progressOf(wide), POLL_OPTIONS).toMatch(/n\d+: ([1-9]|[1-9]\d)%/);
  await rig.stop(KILLED_SERVER, "SIGKILL");

  for (const page of [wide, narrow]) {
    await expect.poll(() => textOf(page, "#ways .count"), POLL_OPTIONS).toBe("on 8 of 10");
    await expect.poll(progressOf(page), POLL_OPTIONS).toContain("n4: unreachable");
    const problems = page.locator("#troubles li");
    await expect
      .poll(() => problems.filter({ hasText: `n${KILLED_SERVER}unreachable` }).count(), POLL_OPTIONS)
      .toBe(1);
    await expect
      .poll(() => problems.filter({ hasText: /^n7.*(space|full)/ }).count(), POLL_OPTIONS)
      .toBeGreaterThan(0);
    expect(await textOf(page, "#encryption")).toBe("Traffic is not encrypted");
    expect(await page.locator(".table-servers .columns .state").isVisible()).toBe(true);
    expect(await page.locator(".rows-servers .row[data-tone=bad] .name").allTextContents()).toEqual([
      `n${KILLED_SERVER}`,
    ]);
  }
  expect(await takeScreenshot(wide, "docs/page.png")).toBeLessThan(SCREENSHOT_BYTES_MAX);
  expect(await takeScreenshot(narrow, "docs/page-narrow.png")).toBeLessThan(SCREENSHOT_BYTES_MAX);

  const markup = rig.signed(
    "sync",
    "--append",
    `${rig.path("server-1/config")}:${PATH_WITH_MARKUP}`,
    rig.addressOf(2),
  );
  const second = collectOutput(rig.spawnClient(markup));
  for (const page of [wide, narrow]) {
    await page.click("#tab-changes");
    const row = page.locator(".rows-changes .row", { hasText: "/site/current" });
    await expect.poll(() => row.locator(".signer").textContent()).toBe(KEY_COMMENT);
    await expect
      .poll(() => page.locator(".rows-changes .name").first().textContent(), POLL_OPTIONS)
      .toBe(PATH_WITH_MARKUP);
    expect(await textOf(page, "#recent h2")).toBe("2 paths: 2 new versions");
    expect(await row.locator(".state").textContent()).toBe("deployed");
    expect(await row.locator(".size").textContent()).toBe("7.6 MiB");
    await row.click();
    await expect.poll(() => textOf(page, "dialog"), POLL_OPTIONS).toContain("Unreachablen4");
    expect(await textOf(page, "dialog .signer")).toContain(KEY_COMMENT);
    expect(await page.locator("img, i i").count()).toBe(0);
    await page.keyboard.press("Escape");
  }

  // Upload to a base directory that the dashboard's own server does not serve.
  const third = await rig.sync(
    "--append",
    `${rig.path("server-1/config")}:/shop/rates`,
    "--message",
    KEY_COMMENT,
    "--meta",
    "ticket=WEB-12",
    rig.addressOf(8),
  );
  expect(third.stderr).toContain("Upload to");
  await wide.click("#tab-paths");
  const rates = wide.locator(".rows-paths .row", { hasText: "/shop/rates" });
  await expect.poll(() => rates.locator(".state").textContent(), POLL_OPTIONS).toBe("on 3 of 3");
  await expect.poll(() => rates.locator(".signer").textContent(), POLL_OPTIONS).toBe(KEY_COMMENT);
  await rates.click();
  await expect
    .poll(() => textOf(wide, "dialog"), POLL_OPTIONS)
    .toContain(`Message${KEY_COMMENT}Metadata: ticketWEB-12`);
  expect(await wide.locator("img").count()).toBe(0);
  // Both clients wait for the killed server. Only the first upload is too large for the small disk.
  expect((await upload).stderr).toContain(`aborted by n${FULL_DISK_SERVER}: no_space`);
  expect((await second).stderr).toContain("Upload to");
  expect(browserErrors).toEqual([]);
  await Promise.all([wide.close(), narrow.close()]);
});

test("has no layout defects in the wide dark and narrow light views, and supports keyboard navigation", async () => {
  for (const [size, scheme] of [
    [WIDE, "dark"],
    [NARROW, "light"],
  ] as const) {
    const page = await openDashboard(size, scheme, 2);
    await expect
      .poll(() => textOf(page, "#summary"), POLL_OPTIONS)
      .toMatch(/1 unreachable . 1 with problems$/);
    for (const tab of ["servers", "paths", "changes"]) {
      await page.click(`#tab-${tab}`);
      await page.locator(`.rows-${tab} .row`).first().waitFor();
      const { boxes, ...defects } = await findLayoutDefects(page);
      expect(boxes).toBeGreaterThan(10);
      expect(defects).toEqual({ overlaps: [], small: [], outside: [] });
    }
    await page.focus("#tab-changes");
    await page.keyboard.press("ArrowRight");
    await page.locator(".rows-servers .row[tabindex='0']").focus();
    await page.keyboard.press("End");
    await page.keyboard.press("ArrowUp");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    await expect.poll(() => textOf(page, "#detail-title")).toBe("n10");
    await page.close();
  }
});

test("reports that its server has died, keeps the last data and links to other servers", async () => {
  const page = await openDashboard(WIDE, "light", 3);
  await expect.poll(() => textOf(page, "#summary"), POLL_OPTIONS).toContain("10 servers");
  await expect
    .poll(() => page.locator(".rows-servers .row", { hasText: "healthy" }).count(), POLL_OPTIONS)
    .toBe(8);
  await rig.stop(3, "SIGKILL");
  await expect.poll(() => textOf(page, "#following"), POLL_OPTIONS).toMatch(/^n3 has not responded since/);
  expect(await page.locator(".rows-servers .row").count()).toBe(SERVERS);
  await page.locator("#following a").first().click();
  await expect.poll(() => textOf(page, "#following"), POLL_OPTIONS).toMatch(/^seen from n(1|2|5), /);
  await page.close();
});

test("is a single small file with a strict Content Security Policy", () => {
  const text = readFileSync("dist/adapters/daemon/dashboard/page.html", "utf8");
  expect(text.length).toBeLessThan(100_000);
  expect(text).toContain("default-src 'none'; script-src 'sha256-");
  expect(text).not.toMatch(/unsafe|https?:\/\/\w/);
});
