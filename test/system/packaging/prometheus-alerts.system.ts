/**
 * Checks that each root cause fires exactly one Prometheus alert, using ten real servers for one fault and synthetic
 * metrics for the others. Requires the Debian package `prometheus`.
 */
import { spawn, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { ALERTS_FILE } from "../../repo/packaging/promql-expressions.ts";
import { freePort } from "../../support/rig/test-network.ts";
import { pause } from "../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../support/rig/cluster-rig.ts";

const NET = "127.0.123";
const SERVERS = Array.from({ length: 10 }, (_, at) => at + 1);
const KILLED_SERVER = 4;
/** Long enough for servers to report a silent peer, which takes a minute and three unanswered requests. */
const POLL_OPTIONS = { timeout: 240_000, interval: 1_000 };

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create(NET);
});
afterAll(() => rig.close());

test("fires exactly one alert when one of ten servers is killed", { timeout: 600_000 }, async () => {
  await rig.startAll(SERVERS.length);
  const source = writeFileTree(rig.path("source"), { file: "content" });
  expect((await rig.sync("--append", `${source}:/site/v1`, rig.addressOf(1))).status).toBe(0);
  const hostOf = (server: number): string => `${rig.addressOf(server)}:${rig.port}`;
  writeFileSync(
    rig.path("alerts.yml"),
    readFileSync(ALERTS_FILE, "utf8").replaceAll(/for: \d+m/g, "for: 2s"),
  );
  const config = {
    global: { scrape_interval: "3s", evaluation_interval: "1s" },
    rule_files: [rig.path("alerts.yml")],
    scrape_configs: [{ job_name: "ciruela", static_configs: [{ targets: SERVERS.map(hostOf) }] }],
  };
  writeFileSync(rig.path("prometheus.yml"), JSON.stringify(config));
  const listen = `${NET}.99:${await freePort(`${NET}.99`)}`;
  const files = [`--config.file=${rig.path("prometheus.yml")}`, `--storage.tsdb.path=${rig.path("data")}`];
  const prometheus = spawn("prometheus", [...files, `--web.listen-address=${listen}`], { stdio: "ignore" });
  onTestFinished(() => void prometheus.kill("SIGKILL"));
  const queryLabels = (query: string) => async () => {
    const response = await fetch(`http://${listen}/api/v1/query?query=${encodeURIComponent(query)}`);
    const { data } = (await response.json()) as { data: { result: readonly { metric: object }[] } };
    return data.result.map(({ metric }) => metric);
  };
  await expect.poll(queryLabels("ciruela_images == 1"), POLL_OPTIONS).toHaveLength(10);
  await expect.poll(queryLabels("ALERTS"), POLL_OPTIONS).toEqual([]);

  await rig.stop(KILLED_SERVER, "SIGKILL");
  await expect.poll(queryLabels('ciruela_problems{kind="peer"} == 1'), POLL_OPTIONS).toHaveLength(9);
  await pause(5_000); // Give any other alert time to fire.
  await expect
    .poll(queryLabels("ALERTS"), { timeout: 30_000 })
    .toMatchObject([
      { alertname: "CiruelaServerDown", alertstate: "firing", instance: hostOf(KILLED_SERVER) },
    ]);
  await Promise.all(rig.started.map((each) => rig.stop(each, "SIGKILL")));
});

/**
 * Metric values that differ from a healthy server's, keyed by series (without `job` and `instance`) and server number.
 */
type MetricOverrides = Readonly<Record<string, Readonly<Record<number, number>>>>;

const problems = (kind: string): string => `ciruela_problems{kind="${kind}"}`;
const BEHIND = 'ciruela_paths_behind{directory="/site"}';
const CHANGE = 'ciruela_last_change_timestamp_seconds{directory="/site"}';
/** Only some servers export this series. */
const AVAILABLE = 'ciruela_available_voters{directory="/site"}';
const HEALTHY_METRICS: Readonly<Record<string, number>> = {
  "up{}": 1,
  [CHANGE]: 200,
  "ciruela_silent_peers{}": 0,
};
const allBut = (server: number, value: number) =>
  Object.fromEntries(SERVERS.filter((each) => each !== server).map((each) => [each, value]));
/** Returns metrics in which all others report `server` as silent, and `server` itself reports `silentPeers` silent peers. */
const silentPeerMetrics = (server: number, silentPeers = 0): MetricOverrides => {
  const counts = { ...allBut(server, 1), [server]: silentPeers };
  return { "ciruela_silent_peers{}": counts, [problems("peer")]: counts };
};
const DOWN: MetricOverrides = { ...silentPeerMetrics(4), "up{}": { 4: 0 } };
const SILENT = "ciruela_silent_peers{}";
const OLD_CLUSTER_KEY: MetricOverrides = {
  [SILENT]: { ...allBut(7, 1), 7: 9 },
  [problems("key")]: { ...allBut(7, 1), 7: 9 },
  [CHANGE]: { 7: 100 },
};
/** Server 4 is down. Server 7 receives no datagrams, although its own still reach the others. */
const DOWN_AND_DEAF: MetricOverrides = {
  ...DOWN,
  [SILENT]: { ...allBut(4, 1), 7: 9 },
  [problems("network")]: { 7: 1 },
};
const DEAF_ALERT = 'alertname="CiruelaProblem",instance="n7",kind="network"';
const STUCK: MetricOverrides = { [problems("download")]: { 7: 1 }, [BEHIND]: { 7: 1 }, [CHANGE]: { 7: 100 } };
const STALLED: MetricOverrides = { ...STUCK, "ciruela_stalled_downloads{}": { 7: 1 } };

/**
 * Runs promtool's rule tests on an hour of these metrics. Returns the failure output, or an empty string on success.
 */
function runRuleTest(overrides: MetricOverrides, servers: readonly number[], expectations: object): string {
  const series = Object.keys({ ...HEALTHY_METRICS, ...overrides }).flatMap((name) =>
    servers
      .filter((server) => name === "up{}" || overrides["up{}"]?.[server] !== 0)
      .filter((server) => name !== AVAILABLE || overrides[name]?.[server] !== undefined)
      .map((server) => ({
        series: name.replace("{", `{job="ciruela",instance="n${server}",`),
        values: `${overrides[name]?.[server] ?? HEALTHY_METRICS[name] ?? 0}+0x60`,
      })),
  );
  const tests = [{ interval: "1m", input_series: series, ...expectations }];
  writeFileSync(rig.path("test.yml"), JSON.stringify({ rule_files: [resolve(ALERTS_FILE)], tests }));
  const { status, stdout, stderr } = spawnSync("promtool", ["test", "rules", rig.path("test.yml")]);
  return status === 0 ? "" : `promtool exited with status ${status}: ${String(stdout)}${String(stderr)}`;
}

const DAY = 86_400;
const DOWN_ALERT = 'alertname="CiruelaServerDown",instance="n4"';
const problemOf = (labels: string): string => `alertname="CiruelaProblem",${labels}`;

const voterMetrics = (size: number, available: MetricOverrides[string]): MetricOverrides => ({
  'ciruela_voters{directory="/site"}': allBut(0, size),
  [AVAILABLE]: available,
});
const ISOLATED: MetricOverrides = {
  ...silentPeerMetrics(7, 9),
  [problems("network")]: { 7: 1 },
  [problems("voter_majority")]: { 7: 1 },
};
const AT_RISK_ALERT = 'alertname="CiruelaVotersAtRisk"';
const BLOCKED_ALERT = 'alertname="CiruelaVotersBlocked"';

const CAUSES: readonly (readonly [
  string,
  MetricOverrides,
  alerts: readonly string[],
  read?: readonly number[],
])[] = [
  ["all servers are healthy", {}, []],
  ["a server is down", DOWN, [DOWN_ALERT]],
  ["one of two servers is down", { ...DOWN, [problems("network")]: { 1: 1 } }, [DOWN_ALERT], [1, 4]],
  [
    "a server that Prometheus does not scrape is down",
    silentPeerMetrics(4),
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
    { ...silentPeerMetrics(7, 9), [problems("network")]: { 7: 1 }, [CHANGE]: { 7: 100 } },
    [problemOf('instance="n7",kind="network"')],
  ],
  [
    "a server has a different cluster key",
    { ...silentPeerMetrics(7, 9), [problems("network")]: { 7: 1 }, [problems("key")]: allBut(0, 1) },
    [problemOf('instance="n7",kind="network"')],
  ],
  ["a server still uses the old cluster key", OLD_CLUSTER_KEY, [problemOf('kind="key"')]],
  [
    "only some servers have seen the old key",
    { ...OLD_CLUSTER_KEY, [problems("key")]: { 1: 1, 7: 2 } },
    [problemOf('kind="key"')],
  ],
  [
    "a server with the old key rejects Prometheus",
    { ...OLD_CLUSTER_KEY, "up{}": { 7: 0 } },
    ['alertname="CiruelaServerDown",instance="n7"'],
  ],
  [
    "one server is down and another uses the old key",
    { ...DOWN, ...OLD_CLUSTER_KEY, [SILENT]: { ...allBut(7, 2), 7: 9 } },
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
  [
    "the generated certificates of two servers expire in 20 days",
    {
      'ciruela_certificate_expiry_timestamp_seconds{source="cluster_key"}': {
        ...allBut(0, 365 * DAY),
        1: 20 * DAY,
        2: 20 * DAY,
      },
    },
    ['alertname="CiruelaCertificateRenewal"'],
  ],
  ["a directory has no voters", voterMetrics(0, { 1: 0 }), []],
  ["the only voter is available", voterMetrics(1, { 1: 1 }), []],
  ["one of five voters is missing", voterMetrics(5, { 1: 4, 2: 4 }), []],
  [
    "one of three voters is down",
    { ...DOWN, ...voterMetrics(3, { 1: 2, 2: 2 }) },
    [DOWN_ALERT, AT_RISK_ALERT],
  ],
  ["two of four voters are missing", voterMetrics(4, { 1: 2, 2: 2 }), [BLOCKED_ALERT]],
  ["every voter is missing", voterMetrics(3, allBut(0, 0)), [BLOCKED_ALERT]],
  [
    "one of three voters is isolated",
    { ...ISOLATED, ...voterMetrics(3, { 1: 2, 2: 2, 7: 1 }) },
    [DEAF_ALERT, AT_RISK_ALERT],
  ],
  [
    "only an isolated server reports on the voters",
    { ...ISOLATED, ...voterMetrics(3, { 7: 0 }) },
    [DEAF_ALERT],
  ],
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

test.for(CAUSES)("fires one alert per cause when %s", ([, overrides, alerts, servers = SERVERS]) => {
  const expr = 'count by (alertname, instance, kind) (ALERTS{alertstate="firing"})';
  const samples = alerts.map((labels) => ({ labels: `{${labels}}`, value: 1 }));
  const expectations = { promql_expr_test: [{ expr, eval_time: "50m", exp_samples: samples }] };
  expect(runRuleTest(overrides, servers, expectations)).toBe("");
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
    const overrides = { [problems(kind)]: { 7: 1 }, "ciruela_closed{}": allBut(0, closed) };
    const expectations = {
      alert_rule_test: [{ eval_time: "50m", alertname: "CiruelaProblem", exp_alerts: [alert] }],
    };
    expect(runRuleTest(overrides, SERVERS, expectations)).toBe("");
  },
);
