/**
 * Opens the dashboard of a cluster with 1,000 servers, 10,000 paths and 10,000 changes, and prints the cost of loading
 * it and keeping it updated. The server's real HTTP code runs in this process, and a single mock responds for all other
 * servers. Requires the Debian packages chromium and fonts-dejavu-core.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { splitAddress } from "../../../adapters/net/address.ts";
import { type HttpServer, openHttpServer } from "../../../adapters/net/http/http-server.ts";
import { createPageClient } from "../../../adapters/net/http/page-client.ts";
import { createChangeLog } from "../../../adapters/daemon/dashboard/change-log.ts";
import {
  createDashboardEndpoints,
  type DashboardEndpoints,
} from "../../../adapters/daemon/dashboard/endpoints.ts";
import {
  createPeerPoller,
  OVERVIEW_BYTES_MAX,
  type PeerPoller,
} from "../../../adapters/daemon/dashboard/peer-poller.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { overviewOf, pathsAfter } from "../../../kernel/server/monitoring/status/dashboard-data.ts";
import { build } from "../../support/ensure-built.ts";
import {
  createRig,
  foundImage,
  imageOf,
  pathOf,
  stateOf,
  START_WALL_MS,
} from "../../unit/kernel/node-rig.ts";
import { launchChromium } from "./chromium.ts";

const SERVERS = 1_000;
const PATHS = 10_000;
const ROWS_MAX = 60; // Maximum rows rendered in an 800-pixel viewport, including those just off screen.
const CPU_SAMPLE_MS = 20_000;
const POLL_OPTIONS = { timeout: 60_000 };
const FAST_POLL_OPTIONS = { timeout: 60_000, interval: 10 };

/**
 * Source of a mock server that responds at every 127.0.0.0/8 address. The second-to-last mocked server reports a
 * problem.
 */
const MOCK_SERVER_SCRIPT = `
require("node:http").createServer((request, response) => {
  const number = Number(request.headers.host.split(":")[0].split(".").slice(2).reduce((sum, part) => sum * 250 + Number(part), 0));
  const paths = Object.fromEntries(new URLSearchParams(request.url.split("?")[1]).getAll("path").map((path) => [path, {
    image: (Number(path.slice(7)) + 1).toString(16).padStart(64, "0"), timestamp: "2023-11-14T22:13:20.000Z" }]));
  response.end(JSON.stringify({ machine_id: "m" + number, hostname: "node" + number, run: "r" + number, state: "running",
    version: "1.0.0", images: ${PATHS}, directories: ["site"], running: [], paths,
    problems: number === ${SERVERS - 2} ? [{ about: "space in /srv", what: "run \\x60rm <i>x</i>\\x60" }] : [] }));
}).listen(0, "0.0.0.0", function () { console.log(this.address().port); });`;

let mock: ChildProcess;
let http: HttpServer;
let relay: PeerPoller;
let browser: Browser;

beforeAll(async () => {
  await build();
  mock = spawn(process.execPath, ["-e", MOCK_SERVER_SCRIPT], { stdio: ["ignore", "pipe", "inherit"] });
  const [text] = mock.stdout === null ? [] : ((await once(mock.stdout, "data")) as Buffer[]);
  const port = Number(text);
  const rig = createRig();
  rig.start(
    Array.from({ length: PATHS }, (_, at) =>
      foundImage(pathOf(`v${at}`), stateOf(imageOf(at + 1), START_WALL_MS)),
    ),
  );
  const changeLog = createChangeLog([], Date.now);
  for (let at = 0; at < PATHS; at++)
    changeLog.trace("download_done", {
      path: pathOf(`v${at}`),
      image: imageOf(at + 1),
      timestamp: START_WALL_MS,
    });
  relay = createPeerPoller({
    pages: createPageClient({ localHost: "0.0.0.0", bytesMax: OVERVIEW_BYTES_MAX, keepAlive: true }),
    wall: Date.now,
    mono: () => performance.now(),
    run: "own",
    lastHeard: () => null,
  });
  const addressAt = (at: number) => `127.1.${Math.floor(at / 250)}.${at % 250}:${port}` as Address;
  relay.replace(
    Array.from({ length: SERVERS - 1 }, (_, at) => ({ address: addressAt(at + 1), name: `n${at}` })),
  );
  const dashboard: DashboardEndpoints = createDashboardEndpoints({
    changeLog,
    relay,
    longPages: { get: () => null },
    version: "1.0.0",
    overview: (paths) => overviewOf(rig.node, paths),
    paths: (after) => pathsAfter(rig.node, after),
  });
  const html = readFileSync("dist/adapters/daemon/dashboard/page.html");
  http = await openHttpServer({
    host: "127.0.0.1",
    port: 0,
    version: "1.0.0",
    ownNames: () => new Set(),
    page: (target) => dashboard.page(target),
    document: (target) => (target === "/" ? html : null),
    pageFailed: (path, error) => console.error(path, error),
    upgrade: (_, socket) => void socket.destroy(),
  });
  browser = await launchChromium();
});
afterAll(async () => {
  await browser?.close();
  relay?.close();
  await http?.close();
  mock?.kill();
});

const countRows = (page: Page, tab: string): Promise<number> => page.locator(`.rows-${tab} .row`).count();

/** Browser script that records when the first row of each list appears, in milliseconds since navigation. */
const RECORD_TIMES_SCRIPT = `
globalThis.times = {};
new MutationObserver(() => {
  for (const tab of ["servers", "paths"])
    if (document.querySelector(".rows-" + tab + " .row") !== null) times[tab] ??= Math.round(performance.now());
}).observe(document, { childList: true, subtree: true });`;

/** Browser script that scrolls for two seconds, and returns the frame count and the longest frame in milliseconds. */
const SCROLL_SCRIPT = `new Promise((done) => {
  const start = performance.now();
  let last = start, longest = 0, frames = 0;
  requestAnimationFrame(function step(now) {
    longest = Math.max(longest, now - last);
    last = now;
    frames += 1;
    scrollBy(0, 400);
    if (now - start < 2000) requestAnimationFrame(step);
    else done({ frames, longest: Math.round(longest) });
  });
})`;

test("renders only the visible rows of long lists while scrolling and searching", async () => {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await page.addInitScript(RECORD_TIMES_SCRIPT);
  await page.goto(`http://127.0.0.1:${splitAddress(http.address).port}/`);
  await expect.poll(() => page.textContent("#summary"), FAST_POLL_OPTIONS).toMatch(/^1,000 servers/);
  await page.click("#tab-paths");
  await expect.poll(() => countRows(page, "paths"), FAST_POLL_OPTIONS).toBeGreaterThan(10);
  const scrolled: unknown = await page.evaluate(SCROLL_SCRIPT);
  expect(await countRows(page, "paths")).toBeLessThan(ROWS_MAX);
  await page.locator(".rows-paths .row[tabindex='0'], .rows-paths .row").first().focus();
  await page.keyboard.press("End");
  await expect.poll(() => page.locator(".rows-paths .row:focus .name").textContent()).toBe("/site/v9999");
  expect(await countRows(page, "paths")).toBeLessThan(ROWS_MAX);
  // A server that has not yet been queried about the path must not be counted as missing it.
  await expect
    .poll(() => page.locator(".rows-paths .row:focus .state").textContent(), POLL_OPTIONS)
    .toBe("on 1000 of 1000");
  await page.fill("#search", "v777");
  await expect.poll(() => countRows(page, "paths")).toBe(11);
  await page.fill("#search", "");
  await page.click("#tab-servers");
  await expect
    .poll(() => page.textContent("#summary"), POLL_OPTIONS)
    .toBe("1,000 servers \u00b7 1 with problems");
  expect(await page.locator("#troubles li").textContent()).toBe("node998space in /srvrun rm <i>x</i>");
  expect(await page.locator("#troubles code").textContent()).toBe("rm <i>x</i>");

  const opened: unknown = await page.evaluate("globalThis.times");
  const totalPercent = await measureCpuPercent(CPU_SAMPLE_MS);
  await page.close();
  // Subtract the baseline CPU usage of the test and its browser connection, which share this process.
  const dashboardPercent = (totalPercent - (await measureCpuPercent(CPU_SAMPLE_MS))).toFixed(2);
  console.log(
    `rows after ${JSON.stringify(opened)} ms, scrolling ${JSON.stringify(scrolled)}, following ${dashboardPercent} %`,
  );
});

/** Measures this process's CPU usage over `ms` milliseconds, as a percentage of one core. */
async function measureCpuPercent(ms: number): Promise<number> {
  const before = process.cpuUsage();
  await new Promise((done) => setTimeout(done, ms));
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 10 / ms;
}
