/**
 * Opens the dashboard of real servers in stock browsers, directly and through nginx. No browser option suppresses
 * certificate errors. Requires the Debian packages chromium, firefox-esr and nginx.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { derivePageToken } from "../../../adapters/crypto/auth/page-token.ts";
import { build } from "../../support/ensure-built.ts";
import { TEST_CLUSTER_KEY, configureClosedMode } from "../../support/rig/closed-mode.ts";
import { freePort } from "../../support/rig/test-network.ts";
import { until } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { launchChromium } from "./chromium.ts";
import { launchFirefox } from "./firefox.ts";

const CLOSED = [1, 2];
const OPEN = 3;
const POLL_OPTIONS = { timeout: 60_000 };
const SIGNED_IN = { httpCredentials: { username: "any", password: derivePageToken(TEST_CLUSTER_KEY) } };
const HEALTHY_SUMMARY = "2 servers \u00b7 all healthy";

let rig: ClusterRig;
let chromium: Browser;
const hostOf = (server: number): string => `${rig.addressOf(server)}:${rig.port}`;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.122");
  for (const each of [...CLOSED, OPEN]) {
    rig.configure(each, each === OPEN ? [] : CLOSED);
    if (each !== OPEN) configureClosedMode(rig.configOf(each));
    appendFileSync(`${rig.configOf(each)}/server.yaml`, "page-names: [www.example.org]\n");
  }
  await rig.startAll(OPEN);
  chromium = await launchChromium();
});
afterAll(async () => {
  await chromium?.close();
  await rig?.close();
});

async function restart(server: number): Promise<void> {
  await rig.stop(server);
  await rig.start(server);
}

test("Chromium opens a closed server's dashboard after a certificate warning, and does not warn again after a server restart", async () => {
  const page = await chromium.newPage(SIGNED_IN);
  for (const server of CLOSED) {
    await expect(page.goto(`https://${hostOf(server)}/`)).rejects.toThrow("ERR_CERT_AUTHORITY_INVALID");
    await page.click("#details-button");
    await page.click("#proceed-link");
    await expect.poll(() => page.textContent("#summary"), POLL_OPTIONS).toBe(HEALTHY_SUMMARY);
    expect(await page.textContent("#following")).toContain(`seen from n${server}`);
  }
  await restart(1);
  await page.locator(".rows-servers .row", { hasText: hostOf(1) }).click();
  await page.click("dialog a");
  await expect.poll(() => page.textContent("#following"), POLL_OPTIONS).toContain("seen from n1");
  await page.close();
});

/**
 * Returns a script that finds a button on Firefox's certificate warning. Newer versions use a shadow DOM and different
 * IDs.
 */
const findButtonScript = (...ids: readonly string[]): string => `
  const root = document.querySelector("net-error-card")?.shadowRoot ?? document;
  return [...root.querySelectorAll("${ids.map((id) => `#${id}`).join()}")].find((each) => each.checkVisibility() && !each.disabled) ?? null;`;

test("Firefox opens a closed server's dashboard after a certificate warning, and does not warn again after a server restart", async () => {
  const firefox = await launchFirefox(rig.path("firefox"));
  onTestFinished(() => firefox.close());
  const textOf = (id: string) => () => firefox.run(`return document.getElementById("${id}")?.textContent`);
  const urlOf = (server: number): string =>
    `https://any:${derivePageToken(TEST_CLUSTER_KEY)}@${hostOf(server)}/`;
  for (const server of CLOSED) {
    await expect(firefox.goto(urlOf(server))).rejects.toThrow("insecure certificate");
    for (const button of [
      findButtonScript("advanced-button", "advancedButton"),
      findButtonScript("exception-button", "exceptionDialogButton"),
    ]) {
      await expect.poll(() => firefox.run(button), POLL_OPTIONS).not.toBeNull();
      await firefox.click(button);
    }
    await expect.poll(textOf("summary"), POLL_OPTIONS).toBe(HEALTHY_SUMMARY);
    expect(await textOf("following")()).toContain(`seen from n${server}`);
  }
  await restart(1);
  await firefox.goto(urlOf(1));
  await expect.poll(textOf("following"), POLL_OPTIONS).toContain("seen from n1");
});

/** Runs nginx with the packaged configuration until the test ends, and returns its port. */
async function startProxy(upstream: string): Promise<number> {
  const port = await freePort("127.0.0.1");
  const directory = rig.path(`nginx-${port}`);
  mkdirSync(directory);
  const packagedConfig = readFileSync("packaging/nginx/ciruela.conf", "utf8").replace(
    "http://127.0.0.1:24783",
    upstream,
  );
  const tempPathDirectives = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (each) => `${each}_temp_path ${each};`,
  );
  const site = `server { listen 127.0.0.1:${port}; location / { return 404; }\n${packagedConfig} }`;
  const text = `daemon off; master_process off; pid pid; events {} http { access_log off; ${tempPathDirectives.join(" ")} ${site} }`;
  writeFileSync(`${directory}/nginx.conf`, text);
  const nginx = spawn("nginx", ["-p", directory, "-c", "nginx.conf", "-e", "stderr"], { stdio: "ignore" });
  await once(nginx, "spawn");
  onTestFinished(() => void nginx.kill());
  await until("nginx listens", () =>
    fetch(`http://127.0.0.1:${port}/`).then(
      () => true,
      () => false,
    ),
  );
  return port;
}

test.each([
  ["an open", "http", OPEN, "1 server \u00b7 all healthy"],
  ["a closed", "https", 1, HEALTHY_SUMMARY],
])(
  "nginx serves the dashboard of %s cluster under /ciruela/, and all requests stay under that prefix",
  async (_, scheme, server, summary) => {
    const baseUrl = `http://www.example.org:${await startProxy(`${scheme}://${hostOf(server)}`)}/ciruela`;
    const page = await chromium.newPage(SIGNED_IN);
    const requestedUrls: string[] = [];
    page.on("request", (request) => requestedUrls.push(request.url()));
    await page.goto(baseUrl);
    await expect.poll(() => page.textContent("#summary"), POLL_OPTIONS).toBe(summary);
    await page.locator(".rows-servers .row").last().click();
    expect(await page.locator("a[href]").count()).toBe(0);
    await page.goto(`${baseUrl}/status`);
    expect(await page.textContent("body")).toContain(`"hostname":"n${server}"`);
    expect(requestedUrls.filter((url) => !url.startsWith(baseUrl) && !url.endsWith("/favicon.ico"))).toEqual(
      [],
    );
    await page.close();
  },
);

test("the dashboard does not report a healthy cluster when its first request fails at the proxy", async () => {
  const page = await chromium.newPage();
  await page.route(/\/servers\//, (route) => route.fulfill({ status: 502 }));
  await page.goto(`http://${hostOf(OPEN)}/`);
  await expect
    .poll(() => page.textContent("#following"), POLL_OPTIONS)
    .toMatch(/has not responded since .*502\)\.$/);
  expect(await page.textContent("#summary")).toBe("waiting for the server");
  await page.close();
});
