/**
 * Tests `--retain` with a real Vite application. Requires the Debian packages chromium and nginx.
 *
 *   visitors and a Chromium tab -> round-robin nginx -> three times (nginx -> directory of a Ciruela server)
 */
import {
  existsSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { Browser } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { build } from "../../support/ensure-built.ts";
import { pause, type ProcessResult, until } from "../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows } from "../../support/rig/cluster-rig.ts";
import { launchChromium } from "./chromium.ts";
import { startLoadBalancer, startWebServer } from "./nginx.ts";
import { PageLoadGenerator } from "./page-load-generator.ts";
import { BROKEN_MARKER, buildRelease, type ViteRelease } from "./vite-application.ts";

const SERVERS = [1, 2, 3];
const LOAD_BALANCER = 4;
const DEST = "/site/current";
const KEEP_VERSIONS = 5;
const RETAIN = ["--retain", "assets/**"];
const PAGES_MIN = 5_000;
const SHORT_PERIOD_SECONDS = 3;
const WAIT_TIMEOUT_MS = 60_000;
const TEST_TIMEOUT_MS = 600_000;

/** One deployment. `live` is the release that every server must serve afterwards. */
type Step =
  | { readonly kind: "sync"; readonly live: number }
  | { readonly kind: "canary"; readonly steps: string; readonly live: number }
  | { readonly kind: "failed canary"; readonly broken: number; readonly live: number }
  | { readonly kind: "rollback"; readonly live: number }
  | { readonly kind: "rollback --to"; readonly historyRow: number; readonly live: number };

const STEPS: readonly Step[] = [
  { kind: "sync", live: 1 },
  { kind: "sync", live: 2 },
  { kind: "canary", steps: "1,all", live: 3 },
  { kind: "sync", live: 4 },
  { kind: "failed canary", broken: 15, live: 4 },
  { kind: "sync", live: 5 },
  { kind: "rollback", live: 4 },
  { kind: "rollback", live: 5 }, // A second rollback undoes the first.
  { kind: "canary", steps: "1,all", live: 6 },
  { kind: "sync", live: 7 },
  { kind: "sync", live: 8 },
  { kind: "canary", steps: "1,2,all", live: 9 },
  { kind: "rollback --to", historyRow: 3, live: 6 },
  { kind: "sync", live: 10 },
  { kind: "canary", steps: "1,all", live: 11 },
  { kind: "failed canary", broken: 16, live: 11 },
  { kind: "rollback", live: 10 },
  { kind: "canary", steps: "2,all", live: 12 },
  { kind: "sync", live: 13 },
  { kind: "sync", live: 14 },
];
const LAST_RELEASE = Math.max(
  ...STEPS.map((step) => (step.kind === "failed canary" ? step.broken : step.live)),
);

const releases: ViteRelease[] = [];
let buildDirectory: string;
let chromium: Browser;
let rig: ClusterRig;

beforeAll(async () => {
  await build();
  buildDirectory = mkdtempSync(join(tmpdir(), "ciruela-vite-"));
  for (let number = 0; number <= LAST_RELEASE; number++) {
    const isBroken = STEPS.some((step) => step.kind === "failed canary" && step.broken === number);
    releases.push(await buildRelease(buildDirectory, number, isBroken));
  }
  // Each release has its own entry chunk, lazy chunk and style sheet.
  expect(new Set(assetsOf(releases)).size).toBe(3 * releases.length);
  chromium = await launchChromium();
});
afterAll(async () => {
  await chromium?.close();
  if (buildDirectory !== undefined) rmSync(buildDirectory, { recursive: true });
});

beforeEach(async () => {
  rig = await ClusterRig.create("127.0.154");
  const after = rig.script(`sleep 0.3; [ ! -e "$CIRUELA_DIR/${BROKEN_MARKER}" ]`);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(
      join(rig.configOf(server), "server.yaml"),
      `keep-versions: ${KEEP_VERSIONS}\nafter: [${after}]\n`,
    );
  }
  await rig.startAll(SERVERS.length);
});
afterEach(() => rig.close());

test(
  "with --retain, no request fails during 20 deployments, and a tab opened before them loads its lazy chunk",
  async () => {
    const { load, tabOutput, origins } = await runScenario(RETAIN);
    expect(load.failures.slice(0, 20)).toEqual([]);
    expect(tabOutput).toBe("report 0");
    // Visitors saw every release, including the failed canaries, and a tab from any of them would still work.
    const paths = assetsOf(releases).map((asset) => `/${asset}`);
    expect([...load.requestedPaths].toSorted()).toEqual(["/", ...paths, "/icon.svg"]);
    for (const url of origins.flatMap((origin) => paths.map((path) => `${origin}${path}`)))
      expect((await fetch(url, { method: "HEAD" })).status, url).toBe(200);
  },
  TEST_TIMEOUT_MS,
);

test(
  "without --retain, the same deployments cause 404 responses and break the tab",
  async () => {
    const { load, tabOutput } = await runScenario([]);
    expect(new Set(load.failures.map(({ status }) => status))).toEqual(new Set([404]));
    expect(tabOutput).toMatch(/^failed: Failed to fetch dynamically imported module/);
  },
  TEST_TIMEOUT_MS,
);

test(
  "after the period, a deployment removes the old assets, and disk use returns to that of the kept versions",
  async () => {
    const options = [...RETAIN, "--retain-for", `${SHORT_PERIOD_SECONDS}s`];
    const waitForExpiry = () => pause((SHORT_PERIOD_SECONDS + 1) * 1000); // The manifest has whole seconds.
    const expectLiveAssets = (expected: readonly ViteRelease[]): void => {
      for (const server of SERVERS)
        expect(
          readdirSync(join(liveOf(server), "assets"))
            .map((name) => `assets/${name}`)
            .toSorted(),
        ).toEqual(assetsOf(expected));
    };
    for (const live of [0, 1, 2]) await runStep({ kind: "sync", live }, options);

    // A release that is being replaced starts its period then, so only its assets stay.
    const last = 3 + KEEP_VERSIONS;
    for (let live = 3; live <= last; live++) {
      await waitForExpiry();
      await runStep({ kind: "sync", live }, options);
      expectLiveAssets(releases.slice(live - 1, live + 1));
    }

    // Kept versions are immutable, so the oldest one still has the assets that it retained from its predecessor.
    const [predecessor, ...kept] = releases.slice(last - KEEP_VERSIONS - 1, last + 1);
    const expected = [
      ...(predecessor?.assets.map((asset) => join(predecessor.directory, asset)) ?? []),
      ...kept.flatMap(({ directory, assets }) =>
        ["index.html", ...assets].map((path) => join(directory, path)),
      ),
      join(directoryOf(last), "icon.svg"), // All releases share this file.
    ];
    for (const server of SERVERS)
      await expect
        .poll(() => describeFiles(distinctFilesIn(rig.rootOf(server))), { timeout: WAIT_TIMEOUT_MS })
        .toEqual(describeFiles(expected));
  },
  TEST_TIMEOUT_MS,
);

/** Deploys release 0, opens it in a tab, runs all steps under load, and then makes the tab load its lazy chunk. */
async function runScenario(options: readonly string[]) {
  await runStep({ kind: "sync", live: 0 }, options);
  const origins = await Promise.all(
    SERVERS.map((server) =>
      startWebServer(rig.path(`nginx-${server}`), rig.addressOf(server), liveOf(server)),
    ),
  );
  const site = await startLoadBalancer(rig.path("load-balancer"), rig.addressOf(LOAD_BALANCER), origins);
  const tab = await chromium.newPage();
  onTestFinished(() => tab.close());
  const tabRequests: string[] = [];
  tab.on("request", (request) => tabRequests.push(request.url()));
  await tab.goto(site);
  expect(await tab.textContent("h1")).toBe("release 0");

  const load = new PageLoadGenerator(site);
  try {
    for (const [at, step] of STEPS.entries()) {
      load.phase = `step ${at + 1}: ${step.kind}`;
      const pagesWanted = load.pages + PAGES_MIN / STEPS.length;
      await runStep(step, options);
      await until("the visitors load this step's pages", () => load.pages >= pagesWanted, WAIT_TIMEOUT_MS);
    }
  } finally {
    await load.stop();
  }
  console.log(`${load.pages} pages, ${load.requests} requests, ${load.failures.length} failed`);
  expect(load.pages).toBeGreaterThanOrEqual(PAGES_MIN);
  expect(load.upstreams).toEqual(new Set(origins.map((origin) => new URL(origin).host)));

  const lazyChunkRequests = () => tabRequests.filter((url) => url.includes("/assets/report-"));
  expect(lazyChunkRequests()).toEqual([]);
  await tab.click("button");
  const tabOutput = await tab.textContent("output:not(:empty)");
  expect(lazyChunkRequests()).toHaveLength(1);
  return { load, tabOutput, origins };
}

/** Runs a step's command, checks its exit status, and waits until every server has the expected page. */
async function runStep(step: Step, options: readonly string[]): Promise<void> {
  const { status, stdout, stderr } = await runCommandOf(step, options);
  const description = `${JSON.stringify(step)}\n${stdout}${stderr}`;
  expect(status, description).toBe(step.kind === "failed canary" ? 3 : 0);
  const pageIn = (directory: string): string => readFileSync(join(directory, "index.html"), "utf8");
  const page = pageIn(directoryOf(step.live));
  const hasPage = (server: number): boolean => existsSync(liveOf(server)) && pageIn(liveOf(server)) === page;
  await until(
    `every server has the page after ${description}`,
    () => SERVERS.every(hasPage),
    WAIT_TIMEOUT_MS,
  );
}

async function runCommandOf(step: Step, options: readonly string[]): Promise<ProcessResult> {
  const host = rig.addressOf(1);
  const sync = (release: number, ...more: readonly string[]) =>
    rig.sync("--replace", `${directoryOf(release)}:${DEST}`, ...options, ...more, host);
  const rollback = (...more: readonly string[]) =>
    rig.client(rig.signed("rollback", "-d", DEST, ...more, host));
  switch (step.kind) {
    case "sync":
      return sync(step.live);
    case "canary":
      return sync(step.live, "--canary", step.steps);
    case "failed canary":
      return sync(step.broken, "--canary", "1,all");
    case "rollback":
      return rollback();
    case "rollback --to": {
      const rows = parseJsonRows(await rig.client(rig.signed("history", "--json", "-d", DEST, host)));
      const version = rows.filter(({ type }) => type === "version")[step.historyRow];
      return rollback("--to", String(version?.["image"]));
    }
    default:
      return unreachable(step);
  }
}

/** Returns one path for each inode that holds data, including those in kept and replaced trees. */
function distinctFilesIn(root: string): readonly string[] {
  const files = readdirSync(root, { recursive: true, encoding: "utf8" })
    .map((name) => ({ path: join(root, name), stats: lstatSync(join(root, name)) }))
    .filter(({ stats }) => stats.isFile() && stats.size > 0);
  return [...new Map(files.map(({ path, stats }) => [stats.ino, path])).values()];
}

function describeFiles(paths: readonly string[]): readonly string[] {
  return paths.map((path) => `${basename(path)}: ${lstatSync(path).size} bytes`).toSorted();
}

function assetsOf(some: readonly ViteRelease[]): readonly string[] {
  return some.flatMap(({ assets }) => assets).toSorted();
}

function directoryOf(release: number): string {
  return releases[release]?.directory ?? expect.unreachable(`release ${release} was not built`);
}

function liveOf(server: number): string {
  return join(rig.rootOf(server), "current");
}
