/**
 * Opens the simulator's HTML report for a failure in Chromium. The report must explain the failure and have no
 * layout defects, and its embedded simulator must produce the same results as on Node. Requires the Debian packages
 * chromium and fonts-dejavu-core.
 */
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { writeHtmlReport } from "../../../sim/cli/output/html-report.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { recordRun } from "../../../sim/reports/recording/recorder.ts";
import { launchChromium } from "./chromium.ts";
import { findLayoutDefects } from "./layout-check.ts";
import { takeScreenshot } from "./screenshot.ts";

/** The tests name the hosts and the path of this script, so it is not shrunk. */
const SCRIPT = `cluster 2 levels=1 append=yes disk=weak
at 1s upload c3 /site/v1 #6 files=1 bytes=150000 mode=append to n2
at 2s crash n1 disk=weak
`;
const SEEDS_MAX = 20;
/** With this mutant, a power cut undoes the rename of an image that was already confirmed. */
const MUTANT = "exchange_not_synced";
const PAGE_BYTES_MAX = 5_000_000;
const SCREENSHOT = "docs/dev/sim-report.png";
const SCREENSHOT_BYTES_MAX = 300_000;
const RUN_TIMEOUT_MS = 30_000;
const LOAD_CPU_SECONDS_MAX = 2;
const SIZES = [
  { width: 1280, height: 800 },
  { width: 390, height: 844 },
] as const;
const TABS = ["cause", "state", "disk", "blocks", "script"] as const;

let directory = "";
let file = "";
let browser: Browser;

type SimulatorOutput = { readonly out: string; readonly code: number };

/** Runs the simulator from its command line. */
function runSimulator(...args: readonly string[]): Promise<SimulatorOutput> {
  return new Promise((done) => {
    execFile("npx", ["tsx", "sim/start.ts", ...args], { maxBuffer: 1e8 }, (error, out) => {
      done({ out, code: typeof error?.code === "number" ? error.code : 0 });
    });
  });
}

/** Opens a report from disk, and collects its console messages, errors and network requests. */
async function openReport(
  size: (typeof SIZES)[number],
  scheme: "light" | "dark" = "light",
  reportFile = file,
) {
  const browserErrors: string[] = [];
  const page = await browser.newPage({ viewport: size, colorScheme: scheme });
  page.on("console", (message) => browserErrors.push(`${message.type()}: ${message.text()}`));
  page.on("pageerror", (error) => browserErrors.push(String(error)));
  page.on("request", (request) => {
    if (!/^(file|blob):/.test(request.url())) browserErrors.push(`asks for ${request.url()}`);
  });
  await page.goto(pathToFileURL(reportFile).href);
  await page.waitForSelector("body[data-ready]");
  return { page, complaints: browserErrors };
}

const textOf = async (page: Page, selector: string): Promise<string> =>
  (await page.textContent(selector)) ?? "";

/** Waits until the in-browser simulation has finished with the given digest. */
async function waitForDigest(page: Page, digest: string): Promise<void> {
  await expect.poll(() => textOf(page, "#digest-here"), { timeout: RUN_TIMEOUT_MS }).toBe(digest);
}

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "ciruela-report-"));
  file = join(directory, "report.html");
  const script = join(directory, "failing.sim");
  let result: SimulatorOutput = { out: "", code: 0 };
  // The seed decides whether the power cut undoes the rename, and any change to the kernel can alter that.
  for (let seed = 1; seed <= SEEDS_MAX && result.code === 0; seed++) {
    await writeFile(script, `seed ${seed}\n${SCRIPT}`);
    result = await runSimulator("run", script, "--no-shrink", "--mutant", MUTANT, "--html", file);
  }
  expect(result).toEqual({ code: 1, out: expect.stringContaining("acked_lost") });
  browser = await launchChromium();
});

afterAll(async () => {
  await browser?.close();
  await rm(directory, { recursive: true, force: true });
});

test("is a single small file that references no external URL", async () => {
  expect((await stat(file)).size).toBeLessThan(PAGE_BYTES_MAX);
  // Ignore the SVG namespace, which looks like a URL but is never fetched.
  const text = (await readFile(file, "utf8")).replaceAll("http://www.w3.org/2000/svg", "");
  expect(/https?:/.test(text)).toBe(false);
});

test("loads within two seconds of CPU time", async () => {
  const { page } = await openReport(SIZES[0]);
  const devTools = await page.context().newCDPSession(page);
  await devTools.send("Performance.enable");
  await page.reload();
  await page.waitForSelector("body[data-ready]");
  const { metrics } = await devTools.send("Performance.getMetrics");
  const seconds = metrics.find(({ name }) => name === "ThreadTime")?.value;
  expect(seconds).toBeGreaterThan(0.01);
  expect(seconds).toBeLessThan(LOAD_CPU_SECONDS_MAX);
  await page.close();
});

test("shows the failing event, the oracle, the cause and the active mutant", async () => {
  const { page, complaints: browserErrors } = await openReport(SIZES[0]);
  expect(await textOf(page, "#oracle")).toBe("acked_lost");
  expect(await textOf(page, "#detail")).toMatch(
    /^n1 confirmed the upload of c\d+ at \/site\/v1, but has nothing/,
  );
  expect(await textOf(page, "#failing")).toContain("crash n1 weak");
  expect(await textOf(page, ".moment")).toContain("This is the failing event.");
  expect(await textOf(page, ".mutant")).toContain(MUTANT);
  const causeLines = await page.locator(".story .what").allTextContents();
  expect(causeLines).toContain("crash n1 disk=weak");
  expect(causeLines.some((text) => text.startsWith("n1 has committed"))).toBe(true);
  expect(causeLines.at(-1)).toMatch(/^Invariant violated: acked_lost /);
  expect(await page.locator(".row-end .label").textContent()).toMatch(/^Invariant violated: acked_lost/);
  expect(browserErrors).toEqual([]);
  await page.close();
});

test("the browser computes the same digest as Node for the original and for an edited script", async () => {
  const { page, complaints: browserErrors } = await openReport(SIZES[0]);
  const first = await textOf(page, "#digest-node");
  await waitForDigest(page, first);
  expect(await textOf(page, "#digest-equal")).toBe("yes, identical");
  expect(await textOf(page, "header .digest")).toContain("matches Node");

  await page.click("#tab-script");
  const script = await page.inputValue("#script");
  expect(script).toContain("crash n1 disk=weak");
  const edited = script.replace("crash n1 disk=weak", "crash n1 disk=kept");
  await page.fill("#script", edited);
  const copy = join(directory, "edited.sim");
  await writeFile(copy, edited);
  const node = await runSimulator("run", copy, "--mutant", MUTANT);
  const digest = /^digest (\w{32})$/m.exec(node.out)?.[1] ?? "";
  expect(digest).not.toBe(first);
  await page.click("text=Run in the browser");
  await waitForDigest(page, digest);
  // The edited script only kills the process, which loses no unsynced rename, so the invariant holds.
  expect(node.code).toBe(0);
  expect(await textOf(page, ".verdict")).toContain("Passed");

  await page.fill("#script", script.replace("cluster 2", "cluster none"));
  await page.click("text=Run in the browser");
  await page.waitForSelector("#status.error");
  expect(await textOf(page, "#status")).toMatch(/^Line 2 of the script/);

  await page.click("text=Restore the original script");
  await waitForDigest(page, first);
  expect(await textOf(page, "#oracle")).toBe("acked_lost");
  expect(browserErrors).toEqual([]);
  await page.close();
});

test("escapes HTML markup that appears in a script", async () => {
  const { page, complaints: browserErrors } = await openReport(SIZES[0]);
  await page.click("#tab-script");
  const script = await page.inputValue("#script");
  await page.fill("#script", script.replaceAll("/site/v1", "/site/<img_src=x_onerror=alert(1)>"));
  await page.click("text=Run in the browser");
  await page.getByText("<img_src=x_onerror=alert(1)>").first().waitFor();
  for (const tab of TABS) {
    await page.click(`#tab-${tab}`);
    expect(await page.locator("img").count()).toBe(0);
  }
  expect(browserErrors).toEqual([]);
  await page.close();
});

test("moves through the timeline with the keyboard and updates every panel", async () => {
  const { page, complaints: browserErrors } = await openReport(SIZES[0]);
  const selectedEvent = (): Promise<string> => textOf(page, ".moment h2");
  const before = await selectedEvent();
  await page.focus("#scrubber");
  await page.keyboard.press("ArrowLeft");
  await expect.poll(selectedEvent).not.toBe(before);
  await page.keyboard.press("Home");
  await expect.poll(selectedEvent).toMatch(/^Event 1 of /);
  await page.keyboard.press("ArrowRight");
  await expect.poll(selectedEvent).toMatch(/^Event 2 of /);
  await page.click("text=Go to the failure");
  await expect.poll(selectedEvent).toBe(before);

  // At the failing event, the image's directory entry is not yet durable.
  await page.click("#tab-disk");
  await page.selectOption("#disk-host", "n1");
  const line = page.locator("#panel-disk li", { hasText: "/srv/site/v1/" }).first();
  await expect.poll(() => line.textContent()).toContain("name volatile");
  // The state panel shows changes relative to the previously selected event.
  await page.click("#tab-state");
  await expect.poll(() => page.locator("#panel-state .changed tr").count()).toBeGreaterThan(0);
  expect(await textOf(page, "#panel-state h3")).toMatch(/previously selected event, 2\b/);
  await page.click("#tab-blocks");
  await expect.poll(() => page.locator("#panel-blocks .way").allTextContents()).toContain("c3 \u2192 n2");

  // In the sequence diagram, the up arrow key selects an earlier event.
  await page.focus(".scroll");
  await page.keyboard.press("ArrowUp");
  await expect.poll(selectedEvent).not.toBe(before);
  await expect.poll(() => page.locator(".row.current").count()).toBe(1);
  // The host filter hides the lanes of all other hosts.
  await page.fill("#hosts", "n1 c*");
  await expect.poll(() => page.locator(".lane-host").allTextContents()).toEqual(["n1", "c3"]);
  expect(browserErrors).toEqual([]);
  await page.close();
});

for (const size of SIZES) {
  for (const scheme of ["light", "dark"] as const) {
    test(`has no overlaps and no text below 12 px at ${size.width} x ${size.height} in ${scheme} mode`, async () => {
      const { page, complaints: browserErrors } = await openReport(size, scheme);
      await waitForDigest(page, await textOf(page, "#digest-node"));
      for (const tab of TABS) {
        await page.click(`#tab-${tab}`);
        for (const level of ["story", "messages", "all"]) {
          await page.selectOption("#level", level);
          await page.waitForTimeout(50); // Wait for the browser to render a frame.
          const { boxes, ...defects } = await findLayoutDefects(page);
          expect(boxes).toBeGreaterThan(30);
          expect(defects).toEqual({ overlaps: [], small: [], outside: [] });
        }
      }
      expect(browserErrors).toEqual([]);
      await page.close();
    });
  }
}

test("the layout check detects overlapping text and fonts that are too small", async () => {
  const { page } = await openReport(SIZES[0]);
  await page.evaluate(`document.querySelector("#detail").style.marginBottom = "-16px"`);
  await page.evaluate(`document.querySelector(".moment h2").style.fontSize = "11px"`);
  // Poll, because the page may still be rendering the text that should overlap.
  await expect.poll(async () => (await findLayoutDefects(page)).overlaps.length).toBeGreaterThan(0);
  expect((await findLayoutDefects(page)).small.length).toBe(1);
  await page.close();
});

test("recomputes a host's state on demand when the report does not embed it", async () => {
  const text =
    "seed 3\ncluster 2 levels=1 append=no disk=weak\nat 500ms upload c1 /site/current #7 files=3 to n1\n";
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(parsed.what);
  const recording = recordRun(parsed.script, kernelCast, { crypto: createCrypto(), states: [] });
  const reportWithoutStates = join(directory, "thin.html");
  await writeHtmlReport(reportWithoutStates, {
    name: "thin",
    recording,
    digest: recording.digest,
    mutant: null,
  });
  const { page, complaints: browserErrors } = await openReport(SIZES[0], "light", reportWithoutStates);
  await page.click("#tab-state");
  await page.selectOption("#state-host", "n2");
  await expect.poll(() => textOf(page, "#panel-state"), { timeout: RUN_TIMEOUT_MS }).toContain("catalog.");
  expect(await textOf(page, "#digest-equal")).toBe("yes, identical");
  await page.click("#tab-disk");
  await expect.poll(() => textOf(page, "#panel-disk .tree")).toContain("/srv/site/current/");
  expect(browserErrors).toEqual([]);
  await page.close();
});

test("takes a screenshot of the report for the documentation", async () => {
  const { page } = await openReport(SIZES[0]);
  await waitForDigest(page, await textOf(page, "#digest-node"));
  expect(await takeScreenshot(page, SCREENSHOT)).toBeLessThan(SCREENSHOT_BYTES_MAX);
  await page.close();
});
