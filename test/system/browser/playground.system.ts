/**
 * Builds the documentation site, plays its playground in Chromium, and replays the resulting scripts on the command line.
 * Requires the Debian package chromium, and an npm registry. Set SCREENSHOT_DIRECTORY to save screenshots.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { currentBuild } from "../../../sim/cli/current-build.ts";
import { decodeAddress, encodeAddress } from "../../../sim/playground/address.ts";
import { LIMITS } from "../../../sim/playground/limits.ts";
import { PLANTED_BUGS } from "../../../sim/playground/planted-bugs.ts";
import { PRESETS } from "../../../sim/playground/presets.ts";
import { formatProvenance } from "../../../sim/scenarios/script/provenance.ts";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { launchChromium } from "./chromium.ts";

const BASE = "/docs/";
const TIMEOUT_MS = 600_000;
const DESKTOP = { name: "desktop", width: 1366, height: 768, scheme: "light" } as const;
const PHONE = { name: "phone", width: 375, height: 740, scheme: "dark" } as const;
const CONTENT_TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
};
/** Within the limits that are checked in advance, but not within that of events, because the uploads take very long. */
const BUSY_SCRIPT = `cluster 6\n${Array.from({ length: 10 }, (_, at) => `upload c${at + 1} /site/current #${at} files=50 bytes=2000 to n1\nrate c${at + 1} up=1\n`).join("")}run until 600s\n`;
/** Runs in the browser, and drops the timer of the wall-time limit, which a loaded machine could reach. */
const IGNORE_WALL_TIME = `{
  const original = setTimeout;
  window.setTimeout = (run, ms, ...rest) => (ms === ${LIMITS.wallSeconds * 1000} ? 0 : original(run, ms, ...rest));
}`;
const TAB_PRESSES_MAX = 150;

/** Runs in the browser, and lists the controls that overlap or leave the screen. */
const FIND_LAYOUT_DEFECTS = `(() => {
  const boxes = [...document.querySelectorAll(".playground :is(button, input, select, p, li, .listing)")]
    .filter((each) => each.checkVisibility())
    .map((each) => ({ name: each.ariaLabel ?? each.textContent, ...each.getBoundingClientRect().toJSON() }));
  const overlap = (a, b) => Math.min(Math.min(a.right, b.right) - Math.max(a.left, b.left), Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top)) > 1;
  const { clientWidth, scrollWidth } = document.documentElement;
  return [
    ...(scrollWidth > clientWidth ? ["the page scrolls sideways"] : []),
    ...boxes.filter(({ left, right }) => left < 0 || right > clientWidth).map(({ name }) => name + " leaves the screen"),
    ...boxes.flatMap((a, at) => boxes.slice(at + 1).filter((b) => overlap(a, b)).map((b) => a.name + " overlaps " + b.name)),
  ];
})()`;

type Screen = typeof DESKTOP | typeof PHONE;
type Press = (control: Locator) => Promise<void>;

const server = createServer((request, response) => {
  const path = new URL(request.url ?? "", site).pathname
    .slice(BASE.length)
    .replace(/(^|\/)$/, "$1index.html");
  readFile(join("docs/.vitepress/dist", path)).then(
    (body) =>
      response.writeHead(200, { "content-type": CONTENT_TYPES[extname(path)] ?? "image/png" }).end(body),
    () => response.writeHead(404).end(),
  );
});
let chromium: Browser;
let site = "";
let directory = "";

async function run(
  command: string,
  args: readonly string[],
  environment = process.env,
  expected = 0,
): Promise<string> {
  const { status, stdout, stderr } = await collectOutput(spawn(command, args, { env: environment }));
  expect(status, stdout + stderr).toBe(expected);
  return stdout + stderr;
}

beforeAll(async () => {
  // Vitest sets NODE_ENV to "test", for which VitePress would make a development build.
  const environment = {
    ...process.env,
    NODE_EXTRA_CA_CERTS: process.env["NPM_EXTRA_CA_CERTS"],
    NODE_ENV: undefined,
    DOCS_BASE: BASE,
  };
  await run("npm", ["ci", "--ignore-scripts", "--prefix", "docs"], environment);
  await run("npm", ["run", "build", "--prefix", "docs"], environment);
  await once(server.listen(0, "127.0.0.1"), "listening");
  site = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`;
  directory = await mkdtemp(join(tmpdir(), "ciruela-playground-"));
  chromium = await launchChromium();
}, TIMEOUT_MS);

afterAll(async () => {
  await chromium?.close();
  server.close();
  await rm(directory, { recursive: true, force: true });
});

/** With reduced motion, the playground starts paused. The test fails if the page logs an error or requests another host. */
async function newPage(screen: Screen): Promise<Page> {
  const page = await chromium.newPage({
    viewport: screen,
    colorScheme: screen.scheme,
    reducedMotion: "reduce",
    hasTouch: screen === PHONE,
  });
  page.setDefaultTimeout(TIMEOUT_MS / 5);
  const errors: string[] = [];
  page.on("pageerror", (error) => errors.push(error.message));
  page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  page.on(
    "request",
    (request) => request.url().startsWith(site) || errors.push(`requested ${request.url()}`),
  );
  onTestFinished(async () => {
    await page.close();
    expect(errors).toEqual([]);
  });
  return page;
}

async function openPlayground(screen: Screen, fragment = ""): Promise<Page> {
  const page = await newPage(screen);
  await page.addInitScript(IGNORE_WALL_TIME);
  await page.goto(`${site}playground.html${fragment}`);
  await waitForRun(page);
  return page;
}

async function waitForRun(page: Page): Promise<void> {
  await page.locator(".playground[data-running=false]").waitFor();
}

function control(page: Page, name: string | RegExp): Locator {
  return page.locator(".playground").getByRole("button", { name, exact: true });
}

async function seek(page: Page, seconds: number): Promise<void> {
  await page.getByRole("slider").fill(String(Math.round(seconds * 1000)));
}

const textOf = (page: Page, selector: string): Promise<string> =>
  page.locator(`.playground ${selector}`).innerText();
const textsOf = (page: Page, selector: string): Promise<string[]> =>
  page.locator(`.playground ${selector}`).allTextContents();

async function checkLayout(page: Page, name: string): Promise<void> {
  const screenshots = process.env["SCREENSHOT_DIRECTORY"];
  if (screenshots !== undefined) {
    await page.evaluate("scrollTo(0, 0)");
    const clip = {
      x: 0,
      y: 0,
      width: page.viewportSize()?.width ?? 0,
      height: page.viewportSize()?.width === PHONE.width ? 2100 : 1300,
    };
    await page.screenshot({ path: join(screenshots, `playground-${name}.png`), fullPage: true, clip });
  }
  expect(await page.evaluate(FIND_LAYOUT_DEFECTS)).toEqual([]);
}

/** Saves the script as a visitor does, and compares the digest of the command line with that of the page. */
async function expectEqualReplay(page: Page, press: Press = (each) => each.click()): Promise<void> {
  const [download] = await Promise.all([page.waitForEvent("download"), press(control(page, "Save"))]);
  const file = join(directory, download.suggestedFilename());
  await download.saveAs(file);
  const options =
    (await textOf(page, ".command")).split(`${download.suggestedFilename()} `)[1]?.split(" ") ?? [];
  const status = await page.locator(".state.violated").count();
  const output = await run(
    "npm",
    ["run", "--silent", "sim", "--", "run", file, ...options],
    process.env,
    status,
  );
  expect(/^digest ([0-9a-f]{32})$/m.exec(output)?.[1]).toBe(await textOf(page, ".digest"));
  expect(output).not.toMatch(/had no effect|was saved by/);
  expect((await readFile(file, "utf8")).split("\n")[0]).toBe(formatProvenance(currentBuild()));
}

/** Reaches a control with the Tab key alone. */
async function tabTo(page: Page, target: Locator): Promise<void> {
  for (let presses = 0; (await target.and(page.locator(":focus")).count()) === 0; presses++) {
    expect(presses).toBeLessThan(TAB_PRESSES_MAX);
    await page.keyboard.press("Tab");
  }
}

test.each([DESKTOP, PHONE])(
  "on a $name, each preset plays to its end, and the command line replays it with the same digest",
  async (screen) => {
    const page = await openPlayground(screen);
    await page.getByRole("combobox", { name: "Speed" }).selectOption("16");
    for (const { title, caption } of PRESETS) {
      await control(page, title).click();
      await waitForRun(page);
      expect(await textOf(page, ".caption")).toBe(caption);
      let tenths =
        { "Client dies": 76, Partition: 160, "New server": 150, Canary: 70, "Bit rot": 60 }[title] ?? 50;
      // The slider refuses a time after the end, so this fails if no block is ever in flight.
      do await seek(page, tenths++ / 10);
      while ((await page.locator(".stage .block").count()) === 0);
      expect(await textsOf(page, ".state")).toContain("pending");
      await checkLayout(page, `${screen.name}-${title.toLowerCase().replace(" ", "-")}`);
      await control(page, "Play").click();
      await control(page, "Continue").waitFor();
      expect(await textsOf(page, ".server:visible .badge")).toEqual(
        Array(title === "New server" ? 4 : 3).fill("v1"),
      );
      expect(await textsOf(page, ".state")).toEqual(Array(5).fill("holds"));
      await expectEqualReplay(page);
      await seek(page, 0);
    }
  },
  TIMEOUT_MS,
);

test.each([
  { screen: DESKTOP, input: "mouse" },
  { screen: PHONE, input: "touch" },
  { screen: DESKTOP, input: "keyboard" },
  { screen: PHONE, input: "keyboard" },
])(
  "on a $screen.name, actions by $input write a script whose faults last, and which its address and the command line replay",
  async ({ screen, input }) => {
    const page = await openPlayground(screen);
    async function press(target: Locator): Promise<void> {
      if (input === "keyboard") await tabTo(page, target).then(() => page.keyboard.press("Enter"));
      else await (input === "touch" ? target.tap() : target.click());
      await waitForRun(page);
    }
    async function goToEnd(): Promise<void> {
      const slider = page.getByRole("slider");
      if (input === "keyboard") await tabTo(page, slider).then(() => page.keyboard.press("End"));
      else await slider.fill((await slider.getAttribute("max")) ?? "");
    }
    await goToEnd();
    await press(control(page, "Cut the link between n1 and n2"));
    await press(control(page, /^Server n3.*Cut the power$/));
    await press(control(page, "Deploy"));
    await goToEnd();
    await press(control(page, "Add server"));
    await goToEnd();
    expect(await textsOf(page, ".server .badge")).toEqual(["v2", "v2", "v1", "v2"]);
    expect(await textsOf(page, ".server .status")).toEqual(["serving", "serving", "power off", "serving"]);
    await checkLayout(page, `${screen.name}-${input}`);
    await press(control(page, "Heal the link between n1 and n2"));
    await press(control(page, /^Server n3.*Start it$/));
    await goToEnd();
    expect(await textsOf(page, ".server .badge")).toEqual(["v2", "v2", "v2", "v2"]);
    const lines = await textsOf(page, ".listing div");
    expect(lines.slice(9)).toEqual([
      "at 20s cut n1 n2",
      "at 20s crash n3 disk=weak",
      "at 20s upload c2 /site/current #2 files=4 bytes=12000 to n1",
      "at 20s rate c2 up=4000 down=0",
      "at 40s join n4 peers=n1,n2,n3",
      "at 40s rate n4 up=4000 down=0",
      "at 40s dns * peers=n1,n2,n3,n4",
      "at 60s heal n1 n2",
      "at 60s start n3",
      "run until 80s",
    ]);
    await expectEqualReplay(page, press);
    const { hash } = new URL(page.url());
    expect(decodeAddress(hash)).toEqual({ kind: "script", text: `${lines.join("\n")}\n` });
    const colleague = await openPlayground(screen, hash);
    expect(await textOf(colleague, ".digest")).toBe(await textOf(page, ".digest"));
    expect(await colleague.locator(".status-line.warning").count()).toBe(0);
  },
  TIMEOUT_MS,
);

async function seekToEnd(page: Page): Promise<void> {
  const slider = page.getByRole("slider");
  await slider.fill((await slider.getAttribute("max")) ?? "");
}

async function click(page: Page, name: string | RegExp): Promise<void> {
  await control(page, name).click();
  await waitForRun(page);
}

async function plant(page: Page, title: string): Promise<void> {
  await page.getByRole("combobox", { name: "Planted bug" }).selectOption({ label: title });
  await waitForRun(page);
}

test("an isolated server keeps the old version until its links return, and the controls fit the window", async () => {
  const page = await openPlayground(DESKTOP);
  for (const target of await page
    .locator(".playground :is(.presets, .cluster, .side) :is(button, select):visible")
    .all()) {
    const box = await target.boundingBox();
    expect(box.y + box.height).toBeLessThanOrEqual(DESKTOP.height);
  }
  await seekToEnd(page);
  await click(page, "Isolate n3");
  await click(page, "Deploy");
  await seekToEnd(page);
  expect(await textsOf(page, ".server .badge")).toEqual(["v2", "v2", "v1"]);
  expect(await page.locator(".stage .link.cut:visible").count()).toBe(3);
  await checkLayout(page, "desktop-isolated");
  await click(page, "Heal the link between n2 and n3");
  await seekToEnd(page);
  expect(await textsOf(page, ".server .badge")).toEqual(["v2", "v2", "v2"]);
  await control(page, "Heal the link between c2 and n3").waitFor();
});

test("on a phone, the page shows why a guarantee is excused, and why a client has failed", async () => {
  const script =
    "cluster 3\nat 1s upload c1 /site/current #1 to n1\nat 5s crash * disk=empty\nat 6s start *\nrun until 20s";
  const page = await openPlayground(PHONE, encodeAddress(script));
  await seekToEnd(page);
  expect(await textsOf(page, ".state")).toEqual(["holds", "holds", "excused", "excused", "holds"]);
  expect(await textOf(page, ".invariants")).toContain("A replaced or restored disk loses the versions");
  await checkLayout(page, "phone-excused");
  await click(page, "Canary");
  await seekToEnd(page);
  expect(await textOf(page, ".client-failure")).toMatch(/^c2 failed because .*canary_failed/);
  await checkLayout(page, "phone-failed");
});

/** The steps of each bug's hint, with the seconds that a visitor waits between them. */
const POWER_CUT = ["Deploy", 5, /^Server n1.*Cut the power$/];
const MISSED_DEPLOYMENT = [/^Server n3.*Cut the power$/, "Deploy", 15, /^Server n3.*Start it$/];
const HINTED_STEPS = {
  exchange_not_synced: POWER_CUT,
  files_not_synced: POWER_CUT,
  promise_not_synced: POWER_CUT,
  newest_offer_refused: MISSED_DEPLOYMENT,
  caught_up_during_download: MISSED_DEPLOYMENT,
};

test.each(PLANTED_BUGS)(
  "the hint leads to the bug $mutant, which the first preset alone does not show",
  async ({ mutant, title }) => {
    const page = await openPlayground(DESKTOP);
    await plant(page, title);
    await seekToEnd(page);
    expect(await textsOf(page, ".state")).toEqual(Array(5).fill("holds"));
    let seconds = 20;
    for (const step of HINTED_STEPS[mutant])
      await (typeof step === "number" ? seek(page, (seconds += step)) : click(page, step));
    await seekToEnd(page);
    expect(await textsOf(page, ".state")).toContain("violated");
    await plant(page, "No planted bug");
    await seekToEnd(page);
    expect(await textsOf(page, ".state")).not.toContain("violated");
  },
  TIMEOUT_MS,
);

test.each(PLANTED_BUGS.map((bug, at) => ({ ...bug, screen: at % 2 === 0 ? DESKTOP : PHONE })))(
  "on a $screen.name, Search finds the bug $mutant, Reduce shortens its script, and the address and the command line replay it",
  async ({ mutant, title, screen }) => {
    const page = await openPlayground(screen);
    await plant(page, title);
    await click(page, "Search");
    expect(await textsOf(page, ".state")).toContain("violated");
    const found = await textsOf(page, ".listing div");
    await click(page, "Reduce");
    expect((await textsOf(page, ".listing div")).length, found.join("\n")).toBeLessThan(found.length);
    expect(await textsOf(page, ".state")).toContain("violated");
    expect(await textOf(page, ".why")).toContain("Invariant violated");
    await checkLayout(page, `${screen.name}-${mutant}`);
    await expectEqualReplay(page);
    const colleague = await openPlayground(screen, new URL(page.url()).hash);
    expect(await textOf(colleague, ".digest")).toBe(await textOf(page, ".digest"));
  },
  TIMEOUT_MS,
);

test("an action after a violation changes nothing, and says why", async () => {
  const script = "cluster 1\nat 1s upload c1 /site/current #1 bytes=200 to n1\nat 3s crash n1\nrun until 9s";
  const page = await openPlayground(DESKTOP, encodeAddress(script, "files_not_synced"));
  expect(await textOf(page, ".verdict")).toMatch(/^Later, at 3\.0 s: Invariant violated/);
  await seekToEnd(page);
  await click(page, "Deploy");
  expect(await textOf(page, ".status-line")).toContain("The violation has ended this run");
  expect(await textOf(page, ".listing")).not.toContain("c2");
});

test(
  "a cancelled reduction keeps its best script",
  async () => {
    const noise = Array.from({ length: 40 }, (_, at) => `at ${at + 2}s rate n3 up=${1000 + at}\n`).join("");
    const script = `cluster 6\n${noise}at 50s upload c1 /site/current #1 bytes=200 to n1\nat 51s crash * disk=weak\nrun until 60s`;
    const page = await openPlayground(DESKTOP, encodeAddress(script, "files_not_synced"));
    // The page itself cancels after the third run, so that the reduction cannot finish first.
    await page.evaluate(`new MutationObserver((_, observer) => {
    if (!document.querySelector(".hint").textContent.includes("run 4")) return;
    observer.disconnect();
    document.querySelector(".bugs button:last-child").click();
  }).observe(document.querySelector(".hint"), { subtree: true, childList: true })`);
    await click(page, "Reduce");
    expect(await textOf(page, ".status-line")).toContain("keeps its best script");
    expect((await textsOf(page, ".listing div")).length).toBeLessThan(40);
    expect(await textsOf(page, ".state")).toContain("violated");
  },
  TIMEOUT_MS,
);

test("Continue keeps a fault active, an action in the past replaces later lines, and Undo restores them", async () => {
  const page = await openPlayground(DESKTOP, encodeAddress("cluster 3\nat 5s crash n2\nrun until 10s"));
  await seek(page, 10);
  await control(page, "Continue").click();
  await waitForRun(page);
  await seek(page, 30);
  expect(await textsOf(page, ".server .status")).toEqual(["idle", "power off", "idle"]);
  const digest = await textOf(page, ".digest");
  await seek(page, 2);
  await control(page, "Cut the link between n1 and n3").click();
  await waitForRun(page);
  expect(await textOf(page, ".status-line")).toContain("replaced 1 later line");
  expect(await textOf(page, ".listing")).not.toContain("crash");
  await control(page, "Undo").click();
  expect(await textOf(page, ".digest")).toBe(digest);
  expect(page.url()).toContain("crash+n2");
});

test("the largest cluster with three clients fits a phone", async () => {
  const uploads = [1, 2, 3].map(
    (n) => `at 1s upload c${n} /site/current #${n} to n${n}\nat 1s rate c${n} up=100\n`,
  );
  const page = await openPlayground(
    PHONE,
    encodeAddress(`cluster 6\ncut n1 n4\n${uploads.join("")}run until 9s`),
  );
  await seek(page, 1.5);
  expect(await page.locator(".stage button:visible").count()).toBe(6 + 15 + 3 + 6);
  await checkLayout(page, "phone-largest");
  await control(page, /^Client c2.*Kill it$/).tap();
  await waitForRun(page);
  expect(await textOf(page, ".listing")).toContain("at 1500ms crash c2");
});

test("an edited script shows its error beside the editor, and then its unmet expectation", async () => {
  const page = await openPlayground(DESKTOP, encodeAddress("cluster 2\nrun until 5s"));
  await control(page, "Edit").click();
  await page.getByRole("textbox").fill("cluster 2\nat 1s crsh n1\nrun until 5s");
  await control(page, "Run").click();
  expect(await textOf(page, ".edit-error")).toContain("Line 2: crsh is not a verb");
  expect(
    await page.evaluate("[document.activeElement.selectionStart, document.activeElement.selectionEnd]"),
  ).toEqual([10, 23]);
  await checkLayout(page, "desktop-typo");
  await page.getByRole("textbox").fill("cluster 2\nat 3s expect n1 tree /site/current content=#1");
  await control(page, "Run").click();
  await waitForRun(page);
  await seek(page, 3);
  expect(await textsOf(page, ".state")).not.toContain("violated");
  expect(await textOf(page, ".verdict")).toMatch(/^At 3\.0 s, an expect line of your script is not met/);
  await checkLayout(page, "desktop-violation");
});

test("a link to a heading scrolls there, and keeps the script in the address", async () => {
  const fragment = encodeAddress("cluster 2\nat 1s crash n9\nrun until 5s");
  const page = await openPlayground(DESKTOP, fragment);
  expect(await textOf(page, ".status-line")).toContain("This line has no effect: at 1s crash n9");
  await page.evaluate(`document.querySelector("#limits a").click()`);
  await expect.poll(() => page.evaluate("scrollY")).toBeGreaterThan(500);
  await expect.poll(() => new URL(page.url()).hash).toBe(fragment);
});

test("without reduced motion, a script that is pasted into the address plays by itself", async () => {
  const page = await newPage(DESKTOP);
  await page.emulateMedia({ reducedMotion: "no-preference" });
  await page.goto(`${site}playground.html${encodeAddress("cluster 1\nrun until 1s")}`);
  await control(page, "Continue").waitFor();
  await page.goto(`${site}playground.html${encodeAddress("cluster 2\nat 1s crash n2\nrun until 2s")}`);
  await control(page, /^Server n2: empty, power off/).waitFor();
  await control(page, "Continue").waitFor();
  expect(await textOf(page, ".clock")).toBe("2.0 s");
});

test("an address from another commit runs with a warning, and stays as it was received", async () => {
  const fragment = encodeAddress("// simulator: 0.9.0 0123456789ab\ncluster 2\nrun until 5s");
  const page = await openPlayground(DESKTOP, fragment);
  expect(await textOf(page, ".status-line")).toContain("saved by 0.9.0 at commit 0123456789ab, but runs on");
  expect(await textsOf(page, ".server .badge")).toEqual(["empty", "empty"]);
  expect(new URL(page.url()).hash).toBe(fragment);
});

test.each([
  [encodeAddress("cluster 10000"), "needs 10000 servers"],
  [encodeAddress("upload c1 /site/current #1 bytes=1000000000 to n1"), "needs 1000000000 bytes in one file"],
  [encodeAddress("run until 999999999s"), "needs 999999999 simulated seconds"],
  [encodeAddress("<img/src=missing.png>"), "Line 1: <img/src=missing.png> is not a verb"],
  [encodeAddress("cluster 3", "reported_early"), "names a bug that the playground does not have"],
  ["#script=cluster+3%", "The script in this address is damaged"],
])(
  "refuses the address %s without starting a worker, and still offers the presets",
  async (fragment, message) => {
    const page = await openPlayground(PHONE, fragment);
    expect(await textOf(page, ".status-line.error")).toContain(message);
    expect([page.workers(), await page.locator(".playground img").count()]).toEqual([[], 0]);
    await checkLayout(page, "phone-refused");
    await control(page, "Upload").click();
    await waitForRun(page);
    expect(await textsOf(page, ".server .badge")).toHaveLength(3);
  },
);

test.each([
  ["Cancel", "The run was cancelled."],
  ["the limit of wall time", "The run was stopped after 30 seconds"],
  ["the limit of events", "The run was stopped after 60000 events"],
])(
  "%s terminates the worker of a long run",
  async (cause, message) => {
    const page = await newPage(DESKTOP);
    // The page's clock stands still, so that the machine's speed does not decide which limit applies.
    await page.clock.install({ time: 0 });
    await page.clock.pauseAt(TIMEOUT_MS);
    const started = page.waitForEvent("worker");
    await page.goto(`${site}playground.html${encodeAddress(BUSY_SCRIPT)}`);
    await started;
    if (cause === "Cancel") await control(page, "Cancel").click();
    if (cause === "the limit of wall time") await page.clock.fastForward(30_000);
    await waitForRun(page);
    expect(await textOf(page, ".status-line")).toContain(message);
    await expect.poll(() => page.workers()).toEqual([]);
  },
  TIMEOUT_MS,
);

test("only the playground's page loads the simulator, and leaving it terminates the worker", async () => {
  const page = await newPage(DESKTOP);
  const scripts = new Set<string>();
  page.context().on("request", (request) => request.url().endsWith(".js") && scripts.add(request.url()));
  async function countSimulatorScripts(): Promise<number> {
    const texts = await Promise.all([...scripts].map(async (url) => (await fetch(url)).text()));
    return texts.filter((text) => text.includes("is not a verb")).length;
  }
  for (const path of ["", "contents.html", "dev/simulator.html"])
    await page.goto(site + path, { waitUntil: "networkidle" });
  expect([scripts.size > 0, await countSimulatorScripts(), page.workers()]).toEqual([true, 0, []]);
  const topBar = page.locator(".VPNavBarMenu");
  await topBar.getByRole("link", { name: "Playground" }).click();
  await waitForRun(page);
  expect([await countSimulatorScripts(), page.workers().length]).toEqual([2, 1]);
  await topBar.getByRole("link", { name: "Tutorial" }).click();
  await expect.poll(() => page.workers()).toEqual([]);
});
