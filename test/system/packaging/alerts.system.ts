/**
 * Checks that each root cause fires exactly one Prometheus alert, using ten real servers for one fault and synthetic
 * metrics for the others. Requires the Debian package `prometheus`.
 */
import { spawn, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { build } from "../../adapters/built.ts";
import { ALERTS } from "../../packaging/expressions.ts";
import { freePort } from "../../rig/place.ts";
import { pause } from "../../rig/process.ts";
import { plant, Rig } from "../../rig/rig.ts";

const NET = "127.0.123";
const TEN = Array.from({ length: 10 }, (_, at) => at + 1);
const DEAD = 4;
/** Long enough for servers to report a silent peer, which takes a minute and three unanswered requests. */
const MISSED = { timeout: 240_000, interval: 1_000 };

let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create(NET);
});
afterAll(() => rig.close());

test("fires exactly one alert when one of ten servers is killed", { timeout: 600_000 }, async () => {
  await rig.startAll(TEN.length);
  const source = plant(rig.path("source"), { file: "content" });
  expect((await rig.sync("--append", `${source}:/site/v1`, rig.addressOf(1))).status).toBe(0);
  const hostOf = (server: number): string => `${rig.addressOf(server)}:${rig.port}`;
  writeFileSync(rig.path("alerts.yml"), readFileSync(ALERTS, "utf8").replaceAll(/for: \d+m/g, "for: 2s"));
  const config = {
    global: { scrape_interval: "3s", evaluation_interval: "1s" },
    rule_files: [rig.path("alerts.yml")],
    scrape_configs: [{ job_name: "ciruela", static_configs: [{ targets: TEN.map(hostOf) }] }],
  };
  writeFileSync(rig.path("prometheus.yml"), JSON.stringify(config));
  const listen = `${NET}.99:${await freePort(`${NET}.99`)}`;
  const files = [`--config.file=${rig.path("prometheus.yml")}`, `--storage.tsdb.path=${rig.path("data")}`];
  const prometheus = spawn("prometheus", [...files, `--web.listen-address=${listen}`], { stdio: "ignore" });
  onTestFinished(() => void prometheus.kill("SIGKILL"));
  const found = (query: string) => async () => {
    const answer = await fetch(`http://${listen}/api/v1/query?query=${encodeURIComponent(query)}`);
    const { data } = (await answer.json()) as { data: { result: readonly { metric: object }[] } };
    return data.result.map(({ metric }) => metric);
  };
  await expect.poll(found("ciruela_images == 1"), MISSED).toHaveLength(10);
  await expect.poll(found("ALERTS"), MISSED).toEqual([]);

  await rig.stop(DEAD, "SIGKILL");
  await expect.poll(found('ciruela_problems{kind="peer"} == 1'), MISSED).toHaveLength(9);
  await pause(5_000); // Give any other alert time to fire.
  await expect
    .poll(found("ALERTS"), { timeout: 30_000 })
    .toMatchObject([{ alertname: "CiruelaServerDown", alertstate: "firing", instance: hostOf(DEAD) }]);
  await Promise.all(rig.started.map((each) => rig.stop(each, "SIGKILL")));
});

/**
 * Metric values that differ from a healthy server's, keyed by series (without `job` and `instance`) and server number.
 */
type Figures = Readonly<Record<string, Readonly<Record<number, number>>>>;

const problems = (kind: string): string => `ciruela_problems{kind="${kind}"}`;
const BEHIND = 'ciruela_paths_behind{directory="/site"}';
const CHANGE = 'ciruela_last_change_timestamp_seconds{directory="/site"}';
const SOUND: Readonly<Record<string, number>> = { "up{}": 1, [CHANGE]: 200, "ciruela_silent_peers{}": 0 };
const allBut = (server: number, value: number) =>
  Object.fromEntries(TEN.filter((each) => each !== server).map((each) => [each, value]));
/** Returns metrics in which all others report `server` as silent, and `server` itself reports `own` silent peers. */
const missing = (server: number, own = 0): Figures => {
  const counts = { ...allBut(server, 1), [server]: own };
  return { "ciruela_silent_peers{}": counts, [problems("peer")]: counts };
};
const DOWN: Figures = { ...missing(4), "up{}": { 4: 0 } };
const SILENT = "ciruela_silent_peers{}";
const ODD_KEY: Figures = {
  [SILENT]: { ...allBut(7, 1), 7: 9 },
  [problems("key")]: { ...allBut(7, 1), 7: 9 },
  [CHANGE]: { 7: 100 },
};
/** Server 4 is down. Server 7 receives no datagrams, although its own still reach the others. */
const DOWN_AND_DEAF: Figures = {
  ...DOWN,
  [SILENT]: { ...allBut(4, 1), 7: 9 },
  [problems("network")]: { 7: 1 },
};
const DEAF_ALERT = 'alertname="CiruelaProblem",instance="n7",kind="network"';
const STUCK: Figures = { [problems("download")]: { 7: 1 }, [BEHIND]: { 7: 1 }, [CHANGE]: { 7: 100 } };
const STALLED: Figures = { ...STUCK, "ciruela_stalled_downloads{}": { 7: 1 } };

/**
 * Runs promtool's rule tests on an hour of these metrics. Returns the failure output, or an empty string on success.
 */
function wrongWith(figures: Figures, servers: readonly number[], expectations: object): string {
  const series = Object.keys({ ...SOUND, ...figures }).flatMap((name) =>
    servers
      .filter((server) => name === "up{}" || figures["up{}"]?.[server] !== 0)
      .map((server) => ({
        series: name.replace("{", `{job="ciruela",instance="n${server}",`),
        values: `${figures[name]?.[server] ?? SOUND[name] ?? 0}+0x60`,
      })),
  );
  const tests = [{ interval: "1m", input_series: series, ...expectations }];
  writeFileSync(rig.path("test.yml"), JSON.stringify({ rule_files: [resolve(ALERTS)], tests }));
  const { status, stdout, stderr } = spawnSync("promtool", ["test", "rules", rig.path("test.yml")]);
  return status === 0 ? "" : `promtool ended with ${status}: ${String(stdout)}${String(stderr)}`;
}

const DOWN_ALERT = 'alertname="CiruelaServerDown",instance="n4"';
const problemOf = (labels: string): string => `alertname="CiruelaProblem",${labels}`;

const CAUSES: readonly (readonly [string, Figures, alerts: readonly string[], read?: readonly number[]])[] = [
  ["all servers are healthy", {}, []],
  ["a server is down", DOWN, [DOWN_ALERT]],
  ["one of two servers is down", { ...DOWN, [problems("network")]: { 1: 1 } }, [DOWN_ALERT], [1, 4]],
  [
    "a server that Prometheus does not scrape is down",
    missing(4),
    ['alertname="CiruelaPeerSilent"'],
    [1, 2, 3],
  ],
  [
    "one scraped and one unscraped server are down",
    { ...DOWN, "ciruela_silent_peers{}": allBut(4, 2) },
    [DOWN_ALERT, 'alertname="CiruelaPeerSilent"'],
  ],
  [
    "a peer's host name does not resolve",
    { [problems("peer")]: allBut(0, 1) },
    ['alertname="CiruelaPeerSilent"'],
  ],
  [
    "a server receives no gossip from any peer",
    { ...missing(7, 9), [problems("network")]: { 7: 1 }, [CHANGE]: { 7: 100 } },
    [problemOf('instance="n7",kind="network"')],
  ],
  [
    "a server has a different cluster key",
    { ...missing(7, 9), [problems("network")]: { 7: 1 }, [problems("key")]: allBut(0, 1) },
    [problemOf('instance="n7",kind="network"')],
  ],
  ["a server still uses the old cluster key", ODD_KEY, [problemOf('kind="key"')]],
  [
    "only some servers have seen the old key",
    { ...ODD_KEY, [problems("key")]: { 1: 1, 7: 2 } },
    [problemOf('kind="key"')],
  ],
  [
    "a server with the old key rejects Prometheus",
    { ...ODD_KEY, "up{}": { 7: 0 } },
    ['alertname="CiruelaServerDown",instance="n7"'],
  ],
  [
    "one server is down and another uses the old key",
    { ...DOWN, ...ODD_KEY, [SILENT]: { ...allBut(7, 2), 7: 9 } },
    [DOWN_ALERT, problemOf('kind="key"')],
  ],
  ["one server is down and another receives no datagrams", DOWN_AND_DEAF, [DOWN_ALERT, DEAF_ALERT]],
  [
    "one server is down, another receives no datagrams, and a third cannot reach a peer over TCP",
    { ...DOWN_AND_DEAF, [problems("peer")]: { ...allBut(4, 1), 3: 2 } },
    [DOWN_ALERT, DEAF_ALERT, 'alertname="CiruelaPeerSilent"'],
  ],
  [
    "a server's TCP port is unreachable from its peers",
    { [problems("network")]: { 7: 1 }, [problems("peer")]: allBut(7, 1) },
    [DEAF_ALERT],
  ],
  [
    "a disk is full",
    { ...STALLED, [problems("space")]: { 7: 1 } },
    [problemOf('instance="n7",kind="space"')],
  ],
  ["a disk cannot store one image", STUCK, [problemOf('instance="n7",kind="download"')]],
  ["a download has stalled", STALLED, ['alertname="CiruelaDownloadStalled",instance="n7"']],
  [
    "every server's check hook rejects a version",
    { [problems("hooks")]: allBut(0, 1), [BEHIND]: allBut(0, 1) },
    [problemOf('kind="hooks"')],
  ],
  [
    "a server is behind on one path but has the latest change to another",
    { [BEHIND]: { 7: 1 } },
    ['alertname="CiruelaServerBehind",instance="n7"'],
  ],
  [
    "a server is unaware of a newer version",
    { [CHANGE]: { 7: 100 } },
    ['alertname="CiruelaServerBehind",instance="n7"'],
  ],
];

test.for(CAUSES)("fires one alert per cause when %s", ([, figures, alerts, servers = TEN]) => {
  const expr = 'count by (alertname, instance, kind) (ALERTS{alertstate="firing"})';
  const samples = alerts.map((labels) => ({ labels: `{${labels}}`, value: 1 }));
  const expectations = { promql_expr_test: [{ expr, eval_time: "50m", exp_samples: samples }] };
  expect(wrongWith(figures, servers, expectations)).toBe("");
});

test.each([
  ["space", 0, { instance: "n7" }, "n7 has", "http://n7/"],
  ["space", 1, { instance: "n7" }, "n7 has", "https://n7/"],
  ["hooks", 1, {}, "1 server has", "https://n1/"],
])(
  "an alert for a %s problem links to the dashboard with the right URL scheme when ciruela_closed is %i",
  (kind, closed, labels, who, link) => {
    const alert = {
      exp_labels: { job: "ciruela", severity: "warning", kind, ...labels },
      exp_annotations: {
        summary: `${who} a problem of kind ${kind}`,
        description: `${link} shows the cause and the remedy.`,
      },
    };
    const figures = { [problems(kind)]: { 7: 1 }, "ciruela_closed{}": allBut(0, closed) };
    const expectations = {
      alert_rule_test: [{ eval_time: "50m", alertname: "CiruelaProblem", exp_alerts: [alert] }],
    };
    expect(wrongWith(figures, TEN, expectations)).toBe("");
  },
);
