/** What the files in `packaging/prometheus/` ask Prometheus. */
import { readFileSync } from "node:fs";
import { parse } from "yaml";

export const ALERTS = "packaging/prometheus/alerts.yml";
export const DASHBOARD = "packaging/prometheus/dashboard.json";

type Rule = { readonly alert?: string; readonly record?: string; readonly expr: string };

export function alertRules(): readonly (Rule & { readonly alert: string })[] {
  return allRules().flatMap(({ alert, expr }) => (alert === undefined ? [] : [{ alert, expr }]));
}

/** Also those that record a value for the alerts. */
export function allRules(): readonly Rule[] {
  const { groups } = parse(readFileSync(ALERTS, "utf8")) as {
    readonly groups: readonly { readonly rules: readonly Rule[] }[];
  };
  return groups.flatMap(({ rules }) => rules);
}

/** Also those that fill the lists at its top. */
export function dashboardExpressions(): readonly string[] {
  const { panels, templating } = JSON.parse(readFileSync(DASHBOARD, "utf8")) as {
    readonly panels: readonly { readonly targets: readonly { readonly expr: string }[] }[];
    readonly templating: { readonly list: readonly { readonly definition?: string }[] };
  };
  const lists = templating.list.flatMap(({ definition }) => definition ?? []);
  return [...panels.flatMap(({ targets }) => targets.map(({ expr }) => expr)), ...lists];
}
