/**
 * Renders the status output of a simulated server: its status pages, dashboard data, readiness probe, metrics and
 * systemd status.
 */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { overviewOf, pathsAfter } from "../../../kernel/server/monitoring/status/dashboard-data.ts";
import {
  healthOf,
  formatHealthSummary,
  type Json,
  metricsOf,
  printMetrics,
  statusPage,
} from "../../../kernel/server/monitoring/status/status.ts";

const EXTRA_ENDPOINTS: ReadonlyMap<string, (state: NodeState) => Json> = new Map([
  ["/overview/", overviewOfAll],
  ["/readyz", (state) => healthOf(state, "/readyz")],
  ["/metrics as text", (state) => printMetrics(metricsOf(state))],
  ["words for systemd", formatHealthSummary],
]);

/** Returns the content of an endpoint, or null if it does not exist. */
export function renderEndpoint(state: NodeState, path: string): Json {
  const other = EXTRA_ENDPOINTS.get(path);
  return other === undefined ? statusPage(state, path) : other(state);
}

/** Returns the server's dashboard data, with the versions of all its paths. */
function overviewOfAll(state: NodeState): Json {
  const all = pathsAfter(state, "");
  return { ...overviewOf(state, Object.keys(all)), all };
}
