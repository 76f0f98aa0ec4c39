/** What leaves a server, sealed and over TLS where the mode and the other side ask for it. In mode `open` nothing changes. */
import type { Effect } from "../effect.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { withOffer } from "../wire/seal-offer.ts";
import { receiverOf, wrap } from "./envelope.ts";
import { speaksTls } from "./proved.ts";
import { modeToTell } from "./state.ts";

/** The one place that decides it, at the end of each step. */
export function protect(node: NodeState): void {
  if (node.config.security.mode === "open") return;
  for (const [at, effect] of node.out.entries()) {
    const changed = protectedEffect(node, effect);
    if (changed === effect) continue;
    node.out[at] = changed;
    if (changed.kind === "send_datagram" && changed.sealed !== true && mayBeNewcomer(node, changed.to))
      node.out.push(sealed(node, effect as Datagram));
  }
}

type Datagram = Extract<Effect, { kind: "send_datagram" }>;

/**
 * A server that has proved a key may speak from another address than its listed one. It listens to sealed datagrams alone, so the
 * number by which it is recognised has to reach it in one.
 */
function mayBeNewcomer({ trust, gossip: { view } }: NodeState, to: Address): boolean {
  return trust.hasNewcomer && view.listed.get(to)?.occupant === null;
}

function sealed({ trust, config, gossip: { view } }: NodeState, effect: Datagram): Datagram {
  const peer = view.listed.get(effect.to)?.occupant ?? null;
  const receiver = peer === null ? null : receiverOf(peer.machine);
  const mode = modeToTell(config.security);
  const bytes = wrap({ receiver, mode, accepts: trust.accepts, packet: effect.bytes });
  return { ...effect, bytes, sealed: true };
}

function protectedEffect(node: NodeState, effect: Effect): Effect {
  switch (effect.kind) {
    case "dial":
    case "http_get":
      return speaksTls(node, effect.address) ? { ...effect, tls: true } : effect;
    case "send_datagram": {
      if (effect.sealed === true) return effect; // it was made for a seal
      if (!speaksTls(node, effect.to)) return { ...effect, bytes: withOffer(effect.bytes) };
      return sealed(node, effect);
    }
    default:
      return effect;
  }
}
