/**
 * Renders the status output of a simulated server, and routes its HTTP requests in the same way as
 * `adapters/net/http/access-control.ts` and `http/http-server.ts`.
 */
import { parsePathParameters } from "../../../kernel/boundary/status/status-page-parser.ts";
import { type NodeState, mayConnect, authorisePageRequest } from "../../../kernel/server/dispatch/step.ts";
import { overviewOf, pathsAfter } from "../../../kernel/server/monitoring/status/dashboard-data.ts";
import {
  healthOf,
  formatHealthSummary,
  type Json,
  metricsOf,
  printMetrics,
  statusPage,
  planRelay,
} from "../../../kernel/server/monitoring/status/status.ts";
import {
  CONFIRMATION_ROUTE,
  isRelayRequest,
  parseDelegatedRequest,
} from "../../../kernel/boundary/status/relay.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import type { HttpAction, HttpHandler } from "../../world/network/http-relay.ts";

/**
 * Creates the HTTP handler of a simulated server. With `isLegacy` it emulates 0.6.12, which sends no machine ID, does
 * not relay, and has no confirmation endpoint.
 */
export function createHttpHandler(
  state: NodeState,
  isLegacy: boolean,
  page: (path: string, proof?: AuthProof) => Uint8Array | null,
): HttpHandler {
  const refuse = (status: number): HttpAction => ({ kind: "respond", status, body: null });

  function respond(path: string, proof: AuthProof | undefined): HttpAction {
    if (proof !== undefined && !mayConnect(state, proof)) return refuse(401);
    if (proof !== undefined && authorisePageRequest(state, proof, path) === null) return refuse(403);
    const body = isLegacy && path.startsWith(CONFIRMATION_ROUTE) ? null : page(path, proof);
    const status = body === null ? 404 : 200;
    return { kind: "respond", status, body, ...(isLegacy ? {} : { machine: state.config.machine }) };
  }

  return (path, proof) => {
    if (isLegacy) return respond(path, proof);
    if (isRelayRequest(path)) {
      if (proof !== undefined && !mayConnect(state, proof)) return refuse(401);
      const plan = planRelay(state, proof === undefined ? null : proof.by === "user" ? proof.keys : [], path);
      return plan.ok ? { kind: "relay", plan: plan.value } : refuse(403);
    }
    const delegated = proof?.by === "cluster" ? parseDelegatedRequest(path) : null;
    return delegated === null
      ? respond(path, proof)
      : respond(delegated.page, { by: "user", keys: delegated.keys });
  };
}

const EXTRA_ENDPOINTS: ReadonlyMap<string, (state: NodeState) => Json> = new Map([
  ["/overview/", overviewOfAll],
  ["/readyz", (state) => healthOf(state, "/readyz")],
  ["/metrics as text", (state) => printMetrics(metricsOf(state))],
  ["words for systemd", formatHealthSummary],
]);

/** Returns the content of an endpoint, or null if it does not exist. */
export function renderEndpoint(state: NodeState, path: string): Json {
  if (path.startsWith("/overview/?")) return overviewOf(state, parsePathParameters(path));
  if (path.startsWith("/caught-up?")) return healthOf(state, path);
  const other = EXTRA_ENDPOINTS.get(path);
  return other === undefined ? statusPage(state, path) : other(state);
}

/** Returns the server's dashboard data, with the versions of all its paths. */
function overviewOfAll(state: NodeState): Json {
  const all = pathsAfter(state, "");
  return { ...overviewOf(state, Object.keys(all)), all };
}
