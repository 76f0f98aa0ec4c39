/**
 * Builds the documentation site, deploys it as the workflow does, and reads it in Chromium. Requires the Debian packages
 * chromium and nginx, and an npm registry. Set SCREENSHOT_DIRECTORY to save screenshots.
 *
 *   Chromium -> round-robin nginx -> three times (nginx -> directory of a Ciruela server)
 *
 * The site is served below a path, as on GitHub Pages, so a link that ignores the base path is broken.
 */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { listManualFiles } from "../../../adapters/demo/manual-files.ts";
import { build } from "../../support/ensure-built.ts";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { launchChromium } from "./chromium.ts";
import { startLoadBalancer, startWebServer } from "./nginx.ts";
import { listEntryQueries, PAGE_QUERIES, SECTION_QUERIES } from "./search-queries.ts";

const SERVERS = [1, 2, 3];
const LOAD_BALANCER = 4;
const BASE = "/docs/";
const TIMEOUT_MS = 600_000;
const DESKTOP = { name: "desktop", width: 1440, height: 900 };
/** Both sidebars are visible at this width, which leaves tables the least space. */
const LAPTOP = { name: "laptop", width: 1300, height: 800 };
const PHONE = { name: "phone", width: 375, height: 740 };
const RESULT = ".VPLocalSearchBox a.result";

type Screen = typeof DESKTOP;
type SearchIndex = { search(query: string): readonly { readonly id: string; readonly title: string }[] };
type PageReport = {
  readonly links: readonly string[];
  readonly ids: readonly string[];
  readonly defects: readonly string[];
};

/** Runs in the browser, and is a string because test code has no DOM types. Only code blocks, and tables of short cells on a phone, may scroll. */
const INSPECT_PAGE = `(async () => {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const defects = [];
  const width = document.documentElement.clientWidth;
  if (document.documentElement.scrollWidth > width) defects.push("the page scrolls sideways");
  for (const element of all(".vp-doc *:not(pre *, table *)"))
    if (element.getBoundingClientRect().right > width + 1) defects.push("outside the screen: " + element.textContent.slice(0, 40));
  for (const table of all(width > 640 ? ".vp-doc table" : ".vp-doc table.prose"))
    if (table.scrollWidth > table.clientWidth + 1) defects.push("a table scrolls sideways: " + table.textContent.slice(0, 40));
  const ids = all(".vp-doc [id]").map(({ id }) => id);
  for (const id of ids.filter((id, at) => ids.indexOf(id) !== at)) defects.push("repeated anchor: " + id);
  for (const image of all("img")) await image.decode().catch(() => defects.push("broken image: " + image.src));
  if (all(".vp-doc h1").length !== 1) defects.push("the page does not have one title");
  return { links: all("a[href]").map(({ href }) => href), ids: all("[id]").map(({ id }) => id), defects };
})()`;

let chromium: Browser;
let rig: ClusterRig;

async function run(
  command: string,
  args: readonly string[],
  environment: NodeJS.ProcessEnv,
): Promise<string> {
  const { status, stdout, stderr } = await collectOutput(spawn(command, args, { env: environment }));
  expect(status, stdout + stderr).toBe(0);
  return stdout + stderr;
}

beforeAll(async () => {
  await build();
  const environment = { ...process.env, NODE_EXTRA_CA_CERTS: process.env["NPM_EXTRA_CA_CERTS"] };
  await run("npm", ["ci", "--ignore-scripts", "--prefix", "docs"], environment);
  await run("npx", ["--no-install", "tsc", "-p", "docs/.vitepress"], environment);
  // Vitest sets NODE_ENV to "test", for which VitePress would build no search index.
  await run("npm", ["run", "build", "--prefix", "docs"], {
    ...environment,
    NODE_ENV: undefined,
    DOCS_BASE: BASE,
  });
  rig = await ClusterRig.create("127.0.177");
  await rig.startAll(SERVERS.length);
  const deploy = [
    "run",
    "deploy",
    "--prefix",
    "docs",
    "--",
    "--confirm",
    "all",
    `${rig.addressOf(1)}:${rig.port}`,
  ];
  const output = await run(
    "npm",
    deploy,
    rig.environment({ CIRUELA_KEY: readFileSync(rig.keyFile, "utf8"), npm_config_update_notifier: "false" }),
  );
  expect(output).toMatch(/^Deployed .* to \/site\/docs on 3 of 3 servers/m);
  chromium = await launchChromium();
}, TIMEOUT_MS);

afterAll(async () => {
  await chromium?.close();
  await rig?.close();
});

/** Opens the site's front page. The test fails if any page logs an error, or requests a missing file or another host. */
async function openSite(screen: Screen): Promise<{ readonly page: Page; readonly site: string }> {
  const origins = await Promise.all(
    SERVERS.map((server) =>
      startWebServer(rig.path(`nginx-${server}`), rig.addressOf(server), rig.rootOf(server)),
    ),
  );
  const site = (await startLoadBalancer(rig.path("balancer"), rig.addressOf(LOAD_BALANCER), origins)) + BASE;
  const page = await chromium.newPage({ viewport: screen });
  const errors: string[] = [];
  page.on("pageerror", (error) => errors.push(`${page.url()}: ${error.message}`));
  page.on("console", (message) => {
    if (message.type() === "error") errors.push(`${page.url()}: ${message.text()}`);
  });
  page.on("request", (request) => {
    if (!request.url().startsWith(site)) errors.push(`${page.url()} requested ${request.url()}`);
  });
  onTestFinished(async () => {
    await page.close();
    expect(errors).toEqual([]);
  });
  await visit(page, site);
  return { page, site };
}

async function visit(page: Page, url: string): Promise<void> {
  expect((await page.goto(url))?.status(), url).toBe(200);
  await page.waitForFunction(`document.querySelector("#app").__vue_app__ !== undefined`);
}

async function saveScreenshot(page: Page, name: string): Promise<void> {
  const directory = process.env["SCREENSHOT_DIRECTORY"];
  if (directory !== undefined) await page.screenshot({ path: join(directory, `${name}.png`) });
}

function urlOf(site: string, markdownFile: string): string {
  return site + markdownFile.replace(/^docs\//, "").replace(/\.md(?=#|$)/, ".html");
}

/** Types a query into the open search dialog, and returns the URLs of the first three results. */
async function search(page: Page, query: string): Promise<readonly string[]> {
  await page.locator("#localsearch-input").fill("");
  await page.locator(RESULT).first().waitFor({ state: "detached" });
  await page.locator("#localsearch-input").fill(query);
  await page.locator(`${RESULT} .excerpt`).first().waitFor();
  const links = await page.evaluate<string[]>(
    `[...document.querySelectorAll("${RESULT}")].map(({ href }) => href)`,
  );
  return links.slice(0, 3);
}

/**
 * Loads the deployed search index with the code that the dialog uses. The dialog waits 200 ms after each keystroke, which is
 * too slow for hundreds of queries.
 */
async function loadSearchIndex(): Promise<SearchIndex> {
  const chunks = join(rig.rootOf(1), "docs/assets/chunks");
  const file = readdirSync(chunks).find((name) => name.startsWith("@localSearchIndexroot."));
  const chunk = readFileSync(join(chunks, file ?? ""));
  const { default: json } = (await import(`data:text/javascript;base64,${chunk.toString("base64")}`)) as {
    readonly default: string;
  };
  // A static import would need the site's packages before `beforeAll` has installed them.
  const { default: searcher } = (await import(resolve("docs/.vitepress/search.ts"))) as {
    readonly default: { loadJSON(json: string, options: object): SearchIndex };
  };
  return searcher.loadJSON(json, { fields: ["title", "titles", "text"], storeFields: ["title", "titles"] });
}

test.each([LAPTOP, PHONE])(
  "on a $name, every page is reachable and fits the screen, and no link or anchor is broken",
  async (screen) => {
    const { page, site } = await openSite(screen);
    const reports = new Map<string, PageReport>();
    const urls = new Set([site]);
    for (const url of urls) {
      if (!/(?:\/|\.html)$/.test(url)) {
        expect((await fetch(url)).status, url).toBe(200);
        continue;
      }
      await visit(page, url);
      const report = await page.evaluate<PageReport>(INSPECT_PAGE);
      reports.set(url, report);
      await saveScreenshot(page, `${screen.name}-${url.slice(site.length).replaceAll("/", "-")}`);
      for (const link of report.links)
        if (new URL(link).origin === new URL(site).origin) urls.add(link.replace(/#.*/, ""));
    }
    const problems = [...reports].flatMap(([url, { links, defects }]) => {
      const missingAnchors = links.filter((link) => {
        const [target = "", anchor = ""] = link.split("#");
        return anchor !== "" && reports.get(target)?.ids.includes(decodeURIComponent(anchor)) === false;
      });
      return [...defects, ...missingAnchors].map((problem) => `${url}: ${problem}`);
    });
    expect(problems).toEqual([]);
    const built = readdirSync(join(rig.rootOf(1), "docs"), { recursive: true, encoding: "utf8" })
      .filter((file) => file.endsWith(".html") && file !== "404.html")
      .map((file) => site + file.replace(/(^|\/)index\.html$/, "$1"));
    expect(built.filter((url) => !urls.has(url))).toEqual([]);
    expect(built.length).toBeGreaterThan(listManualFiles().filter((file) => file.endsWith(".md")).length);
  },
  TIMEOUT_MS,
);

test("on a phone, the menu leads to the tutorial", async () => {
  const { page, site } = await openSite(PHONE);
  await page.getByRole("button", { name: "Menu", exact: true }).click();
  const sidebar = page.locator(".VPSidebar");
  expect(await sidebar.locator("h2").allTextContents()).toEqual(
    expect.arrayContaining(["Tutorial", "Guides", "Reference", "Development"]),
  );
  await sidebar.getByRole("link", { name: "First deployment" }).click();
  await page.waitForURL(`${site}tutorial.html`);
});

test.each([DESKTOP, PHONE])(
  "on a $name, each question finds its page among the first three search results",
  async (screen) => {
    const { page, site } = await openSite(screen);
    await page.getByRole("button", { name: "Search" }).click();
    const misses: string[] = [];
    for (const [query, section] of PAGE_QUERIES) {
      const found = (await search(page, query)).map((link) => link.replace(/#.*/, ""));
      if (!found.includes(urlOf(site, section.replace(/#.*/, ""))))
        misses.push(`${query} found ${found.join(", ")}`);
    }
    await saveScreenshot(page, `${screen.name}-search`);
    expect(misses).toEqual([]);
    const first = await page.locator(RESULT).first().getAttribute("href");
    await page.keyboard.press("Enter");
    await page.waitForURL(new URL(first ?? "", site).href);
  },
  TIMEOUT_MS,
);

test(
  "a search for any code, option or setting finds its entry among the first three results",
  async () => {
    const index = await loadSearchIndex();
    const queries = await listEntryQueries();
    expect(queries.length).toBeGreaterThan(500);
    const misses = queries.flatMap(([name, url]) => {
      const results = index.search(name).slice(0, 3);
      const isEntry = ({ id, title }: (typeof results)[number]): boolean => {
        const [file = "", anchor] = id.slice(BASE.length).split("#");
        const isRow = (): boolean =>
          readFileSync(join(rig.rootOf(1), "docs", file), "utf8").includes(`<tr id="${anchor}"`);
        const hasName = title.split(", ").some((each) => each === name || each.startsWith(`${name} `));
        return url.test(id) && hasName && isRow();
      };
      return results.some(isEntry) ? [] : [`${name} found ${results.map(({ id }) => id).join(", ")}`];
    });
    expect(misses).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "a search for a topic or a pasted message finds its section among the first three results",
  async () => {
    const { page, site } = await openSite(DESKTOP);
    await page.getByRole("button", { name: "Search" }).click();
    for (const [query, section] of SECTION_QUERIES)
      expect.soft(await search(page, query), query).toContain(urlOf(site, section));
  },
  TIMEOUT_MS,
);

test.each([LAPTOP, PHONE])(
  "on a $name, a search for a reason code previews its remedy, and opens the page at its row",
  async (screen) => {
    const { page } = await openSite(screen);
    await page.getByRole("button", { name: "Search" }).click();
    await search(page, "signature_mismatch");
    const remedy = "Add your public key";
    expect(await page.locator(`${RESULT} .excerpt`).first().textContent()).toContain(remedy);
    await saveScreenshot(page, `${screen.name}-entry-search`);
    await page.keyboard.press("Enter");
    await page.waitForFunction(`(() => {
      const box = document.getElementById("server-rejections.signature_mismatch")?.getBoundingClientRect();
      return box !== undefined && box.top >= 0 && box.top < innerHeight / 3 && box.right <= innerWidth;
    })()`);
    await saveScreenshot(page, `${screen.name}-entry`);
  },
  TIMEOUT_MS,
);

test("the architecture page links to every source file that it names", async () => {
  const { page, site } = await openSite(DESKTOP);
  await visit(page, `${site}dev/architecture.html`);
  const files = (selector: string) =>
    page
      .locator(selector)
      .filter({ hasText: /^\w+\/\S+\.ts$/ })
      .allTextContents();
  const linked = await files(".vp-doc a > code");
  expect(linked).toEqual(await files(".vp-doc :not(pre) > code"));
  expect(linked).toContain("kernel/api.ts");
  await page.getByRole("link", { name: "kernel/api.ts" }).click();
  await page.getByRole("heading", { name: "kernel/api.ts" }).waitFor();
});
