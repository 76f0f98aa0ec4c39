/** Routes the HTTP requests of a simulated server in the same way as `adapters/net/http/access-control.ts` and `http/http-server.ts`. */
import { mayConnect, type NodeState, authorisePageRequest } from "../../../kernel/server/dispatch/step.ts";
import {
  CONFIRMATION_ROUTE,
  isRelayRequest,
  parseDelegatedRequest,
} from "../../../kernel/boundary/status/relay.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import { planRelay } from "../../../kernel/server/monitoring/status/status.ts";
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
