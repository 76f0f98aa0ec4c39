/** Extracts the PromQL expressions from the alert rules and the Grafana dashboard in `packaging/prometheus/`. */
import { readFileSync } from "node:fs";
import { parse } from "yaml";

export const ALERTS_FILE = "packaging/prometheus/alerts.yml";
export const GRAFANA_DASHBOARD_FILE = "packaging/prometheus/dashboard.json";

type PrometheusRule = { readonly alert?: string; readonly record?: string; readonly expr: string };

export function alertRules(): readonly (PrometheusRule & { readonly alert: string })[] {
  return allRules().flatMap(({ alert, expr }) => (alert === undefined ? [] : [{ alert, expr }]));
}

/** Returns all Prometheus rules: both alerting rules and recording rules. */
export function allRules(): readonly PrometheusRule[] {
  const { groups } = parse(readFileSync(ALERTS_FILE, "utf8")) as {
    readonly groups: readonly { readonly rules: readonly PrometheusRule[] }[];
  };
  return groups.flatMap(({ rules }) => rules);
}

/** Returns the queries of the dashboard's panels and template variables. */
export function dashboardExpressions(): readonly string[] {
  const { panels, templating } = JSON.parse(readFileSync(GRAFANA_DASHBOARD_FILE, "utf8")) as {
    readonly panels: readonly { readonly targets: readonly { readonly expr: string }[] }[];
    readonly templating: { readonly list: readonly { readonly definition?: string }[] };
  };
  const lists = templating.list.flatMap(({ definition }) => definition ?? []);
  return [...panels.flatMap(({ targets }) => targets.map(({ expr }) => expr)), ...lists];
}
