/**
 * Has a real Prometheus scrape real servers and evaluate our alert rules and dashboard queries. Requires the Debian
 * package `prometheus`, which includes `promtool`.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { freePort } from "../../support/rig/test-network.ts";
import { until } from "../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../support/rig/cluster-rig.ts";
import { ALERTS_FILE, alertRules, dashboardExpressions } from "../../repo/packaging/promql-expressions.ts";

const NET = "127.0.102";
let rig: ClusterRig;
let prometheus: ChildProcess;
let api = "";

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create(NET);
  await rig.startAll(2);
  const source = writeFileTree(rig.path("source"), { file: "content" });
  const sent = await rig.sync("--append", `${source}:/site/v1`, "--confirm", "2", rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
  const targets = [1, 2].map((each) => `${rig.addressOf(each)}:${rig.port}`);
  const job = { job_name: "ciruela", static_configs: [{ targets }] };
  const config = {
    global: { scrape_interval: "1s", evaluation_interval: "1s" },
    rule_files: [`${process.cwd()}/${ALERTS_FILE}`],
    scrape_configs: [job],
  };
  writeFileSync(rig.path("prometheus.yml"), JSON.stringify(config)); // JSON is valid YAML.
  const listen = `${NET}.9:${await freePort(`${NET}.9`)}`;
  api = `http://${listen}/api/v1`;
  prometheus = spawn(
    "prometheus",
    [
      `--config.file=${rig.path("prometheus.yml")}`,
      `--storage.tsdb.path=${rig.path("prometheus")}`,
      `--web.listen-address=${listen}`,
    ],
    { stdio: "ignore" },
  );
  prometheus.on("error", () => {}); // If Prometheus is not installed, the first query fails instead.
});
afterAll(async () => {
  prometheus.kill();
  await rig.close();
});

type QueryResponse = {
  readonly status: string;
  readonly error?: string;
  readonly data: { readonly result: readonly unknown[] };
};

async function runQuery(query: string): Promise<QueryResponse> {
  return (await (await fetch(`${api}/query?query=${encodeURIComponent(query)}`)).json()) as QueryResponse;
}

test("a server's metrics pass promtool's checks", async () => {
  const page = await fetch(`http://${rig.addressOf(1)}:${rig.port}/metrics`);
  const text = await page.text();
  writeFileSync(rig.path("metrics"), text);
  const output = execFileSync("promtool", ["check", "metrics"], { input: text, encoding: "utf8" });
  expect(output).toBe("");
});

test("the alert rules pass promtool's checks", () => {
  expect(execFileSync("promtool", ["check", "rules", ALERTS_FILE], { encoding: "utf8" })).toContain(
    "SUCCESS",
  );
});

test("Prometheus scrapes both servers and evaluates every alert and dashboard expression without error", async () => {
  await until("both servers are scraped", async () => {
    try {
      return (await runQuery('up{job="ciruela"} == 1')).data.result.length === 2;
    } catch {
      return false; // Prometheus is still starting.
    }
  });
  const lists = /^label_values\((.*), \w+\)$/;
  const expressions = [...alertRules().map(({ expr }) => expr), ...dashboardExpressions()].map((expression) =>
    expression
      .replace(lists, "$1")
      .replaceAll("$job", "ciruela")
      .replaceAll("$server", ".*")
      .replaceAll("$__rate_interval", "5s"),
  );
  for (const expression of expressions) {
    const { status, error } = await runQuery(expression);
    expect([expression, status, error]).toEqual([expression, "success", undefined]);
  }
  await until("rates have two samples", async () =>
    (await Promise.all(expressions.filter((each) => each.startsWith("rate(")).map(runQuery))).every(
      ({ data }) => data.result.length === 2,
    ),
  );
});

/** Returns the name and instance of each alert whose expression is currently true. */
async function activeAlerts(): Promise<readonly string[]> {
  const all = alertRules().map(async ({ alert, expr }) => {
    const result = (await runQuery(expr)).data.result as readonly { metric: { instance?: string } }[];
    return result.map(({ metric }) => `${alert} ${metric.instance}`);
  });
  return (await Promise.all(all)).flat();
}

test("raises one alert for a server that is missing an image, preferring the known cause, and none when all are up to date", async () => {
  const POLL_OPTIONS = { timeout: 60_000 };
  const second = `${rig.addressOf(2)}:${rig.port}`;
  await until(
    "both servers have the image",
    async () => (await runQuery("ciruela_images == 1")).data.result.length === 2,
  );
  await expect.poll(activeAlerts, POLL_OPTIONS).toEqual([]);
  // Remove the upload key from the second server, so that it rejects the next upload.
  await rig.stop(2);
  const keyFile = rig.path("server-2", "config/master.key");
  writeFileSync(keyFile, "");
  writeFileSync(rig.path("server-2", "config/server.yaml"), "download-rate: 100kB\n");
  await rig.start(2);
  writeFileSync(rig.path("source", "large"), randomBytes(20_000_000));
  const other = await rig.sync(
    "--append",
    `${rig.path("source")}:/site/v2`,
    "--confirm",
    "1",
    rig.addressOf(1),
  );
  expect(other.stderr).toContain(`rejected by ${rig.addressOf(2)}`);
  await expect.poll(activeAlerts, POLL_OPTIONS).toEqual([`CiruelaProblem ${second}`]);
  // With the key restored, the server has no problem to report and is merely behind.
  writeFileSync(keyFile, `${rig.publicKey}\n`);
  await expect.poll(activeAlerts, POLL_OPTIONS).toEqual([`CiruelaServerBehind ${second}`]);
  await expect
    .poll(async () => (await runQuery("ciruela_paths_behind == 1")).data.result, POLL_OPTIONS)
    .toHaveLength(1);
});
