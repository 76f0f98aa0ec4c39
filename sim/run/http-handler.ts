/** Routes the HTTP requests of a simulated server in the same way as `adapters/net/access.ts` and `http-server.ts`. */
import { mayOpen, type NodeState, pageFor } from "../../kernel/node.ts";
import { CONFIRMATION, isRelayRequest, parseDelegatedRequest } from "../../kernel/relay.ts";
import type { Proof } from "../../kernel/security.ts";
import { planRelay } from "../../kernel/status.ts";
import type { HttpAction, HttpHandler } from "../network/relay.ts";

/** @param isOld  true to emulate 0.6.12, which sends no machine ID, does not relay, and has no confirmation endpoint */
export function createHttpHandler(
  state: NodeState,
  isOld: boolean,
  page: (path: string, proof?: Proof) => Uint8Array | null,
): HttpHandler {
  const refuse = (status: number): HttpAction => ({ kind: "respond", status, body: null });

  function respond(path: string, proof: Proof | undefined): HttpAction {
    if (proof !== undefined && !mayOpen(state, proof)) return refuse(401);
    if (proof !== undefined && pageFor(state, proof, path) === null) return refuse(403);
    const body = isOld && path.startsWith(CONFIRMATION) ? null : page(path, proof);
    const status = body === null ? 404 : 200;
    return { kind: "respond", status, body, ...(isOld ? {} : { machine: state.config.machine }) };
  }

  return (path, proof) => {
    if (isOld) return respond(path, proof);
    if (isRelayRequest(path)) {
      if (proof !== undefined && !mayOpen(state, proof)) return refuse(401);
      const plan = planRelay(state, proof === undefined ? null : proof.by === "user" ? proof.keys : [], path);
      return plan.ok ? { kind: "relay", plan: plan.value } : refuse(403);
    }
    const delegated = proof?.by === "cluster" ? parseDelegatedRequest(path) : null;
    return delegated === null
      ? respond(path, proof)
      : respond(delegated.page, { by: "user", keys: delegated.keys });
  };
}
