/** Checks the Prometheus rules and the Grafana dashboard against the metrics that the server exports. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { processMetrics } from "../../../adapters/daemon/monitoring/process-metrics.ts";
import { securityMetrics } from "../../../adapters/daemon/monitoring/security-metrics.ts";
import { generateCertificate } from "../../../adapters/crypto/auth/self-signed-certificate.ts";
import { type Metric, metricsOf } from "../../../kernel/server/monitoring/status/status.ts";
import { createRig } from "../../unit/kernel/node-rig.ts";
import { codeSpansOf, tableBelow } from "../../support/doc-tables.ts";
import { TEST_CLUSTER_KEY } from "../../support/rig/closed-mode.ts";
import { alertRules, allRules, dashboardExpressions } from "./promql-expressions.ts";

const METRICS: readonly Metric[] = [
  ...metricsOf(createRig().node),
  ...securityMetrics(
    { mode: "closed", keys: [TEST_CLUSTER_KEY], certificate: await generateCertificate(TEST_CLUSTER_KEY) },
    null,
  ),
  ...processMetrics("1"),
];
/** Metrics that Prometheus itself generates for each scrape target. */
const BUILT_IN_METRICS = ["up"];
/** Matches metric names in a PromQL expression, but not keywords or label names. */
const METRIC_NAME = /\b(?:\w+:)?(?:ciruela|process|nodejs|go)_[\w:]+|\bup\b/g;

test("metric names follow the Prometheus naming conventions", () => {
  for (const { name, type, help, samples } of METRICS) {
    expect(name).toMatch(/^[a-z]+(_[a-z]+)+$/);
    expect(name.endsWith("_total"), name).toBe(type === "counter");
    expect(name, "base units").not.toMatch(/milli|kilo|mega|_(ms|kb|mb|percent|minutes|hours)(_|$)/);
    expect(name, "no type in a name").not.toMatch(/gauge|counter|summary|histogram/);
    expect(help).toMatch(/^[A-Z].*[.\w]$/);
    const labels = samples.map((sample) => JSON.stringify(sample.labels));
    expect(new Set(labels).size, `${name} has each combination of labels once`).toBe(labels.length);
  }
  expect(new Set(METRICS.map(({ name }) => name)).size).toBe(METRICS.length);
});

test("alerts and dashboard panels use only metrics and labels that exist", () => {
  const expressions = [...allRules().map(({ expr }) => expr), ...dashboardExpressions()];
  const names = new Set([
    ...METRICS.map(({ name }) => name),
    ...BUILT_IN_METRICS,
    ...allRules().flatMap(({ record }) => record ?? []),
  ]);
  const labels = new Set(["job", "instance", ...METRICS.flatMap(labelsOf)]);
  for (const expression of expressions) {
    const used = expression.match(METRIC_NAME) ?? [];
    expect(used.length, expression).toBeGreaterThan(0);
    for (const name of used) expect([...names]).toContain(name);
    for (const [, label] of expression.matchAll(/(\w+)\s*=~?"/g)) expect([...labels]).toContain(label);
    for (const [, list = ""] of expression.matchAll(/\b(?:by|on) \(([^)]*)\)/g))
      for (const label of list.split(/, ?/)) expect([...labels]).toContain(label);
  }
});

test("alert rules use only problem kinds that exist, and every kind can fire an alert", () => {
  const kinds = METRICS.flatMap(({ samples }) => samples.flatMap(({ labels }) => labels["kind"] ?? []));
  const kindsIn = (text: string, operator: string): readonly string[] =>
    [...text.matchAll(new RegExp(`kind${operator}"([^"]*)"`, "g"))].flatMap(([, list = ""]) =>
      list.split("|"),
    );
  const all = allRules()
    .map(({ expr }) => expr)
    .join();
  expect(kindsIn(all, "(?:=~?|!~)").filter((kind) => !kinds.includes(kind))).toEqual([]);
  const { expr = "" } = alertRules().find(({ alert }) => alert === "CiruelaProblem") ?? {};
  const excluded = kindsIn(expr, "!~");
  // CiruelaPeerSilent and the voter alerts cover these kinds.
  expect(excluded.filter((kind) => !kindsIn(expr, "=~?").includes(kind))).toEqual(["peer", "voter_majority"]);
});

function labelsOf({ samples }: Metric): readonly string[] {
  return samples.flatMap((sample) => Object.keys(sample.labels));
}

test("the manual documents every alert, and its scrape configuration uses the job name that the alerts expect", () => {
  const documented = tableBelow("docs/monitoring.md", "Alerts").flatMap(([alert]) => codeSpansOf(alert));
  expect(documented).toEqual(alertRules().map(({ alert }) => alert));
  const [, yaml = ""] =
    /```yaml\n(scrape_configs:[\s\S]*?)```/.exec(readFileSync("docs/monitoring.md", "utf8")) ?? [];
  const { scrape_configs: jobs } = parse(yaml) as {
    scrape_configs: readonly { readonly job_name: string }[];
  };
  const alertJobs = alertRules().flatMap(({ expr }) => /job="(\w+)"/.exec(expr)?.[1] ?? []);
  expect(new Set(alertJobs)).toEqual(new Set(jobs.map(({ job_name: name }) => name)));
});
