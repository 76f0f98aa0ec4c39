/**
 * Which datagrams count. In mode `open` all in plain do, in `closed` none of them. In `mixed` they count until the listed server
 * from whose address they come has proved a key, and again after a reload.
 */
import type { Event } from "../event.ts";
import { placeAt } from "../gossip/second-address.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { ownDatagramHeard } from "../peers/identity.ts";
import { next } from "../prng.ts";
import type { Seal } from "../security.ts";
import { hasOffer } from "../wire/seal-offer.ts";
import { type Envelope, receiverOf, unwrap, wrap } from "./envelope.ts";
import { mayTake } from "./following.ts";
import { modeHeard } from "./modes.ts";
import { doubt, trusted } from "./problems.ts";
import { hasProved } from "./proved.ts";
import { answeredFrom, isNew, runAt } from "./runs.ts";
import { modeToTell } from "./state.ts";

/** Between two datagrams with a number to one address. */
const AGAIN_MS = 1_000;

/** The packet in a datagram; null when it does not count, or there is none. */
export function packetOf(
  node: NodeState,
  { from, bytes, seal }: Extract<Event, { kind: "datagram" }>,
): Uint8Array | null {
  const { mode } = node.config.security;
  const { refused } = node.trust;
  if (seal === undefined) {
    if (mode === "open") return bytes;
    // The program there may have started just now, and know nothing yet of what was proved before.
    if (hasOffer(bytes) && placeAt(node.gossip.view, from) !== null)
      reply(node, from, challenge(node, from), null);
    if (mode === "mixed" && !hasOffer(bytes) && !hasProved(node, from)) modeHeard(node, from, "open");
    if (mode === "mixed" && !hasProved(node, from)) return bytes;
    refused.plain += 1;
    doubt(node, from, "plain");
    return null;
  }
  const envelope = mode === "open" ? null : unwrap(bytes);
  if (envelope === null) return null;
  if (envelope.ask !== null && isOwn(node, envelope.ask)) {
    ownDatagramHeard(node, from);
    return null;
  }
  const run = runAt(node.trust, from, seal);
  const isKnown = run !== null || hasAnswered(node, from, seal, envelope);
  // Also a late number is answered: it may have been overtaken by what proves its sender.
  reply(node, from, isKnown ? null : challenge(node, from), envelope.ask);
  if (!isKnown) {
    refused.unproved += 1;
    return null;
  }
  // Before it is counted: datagrams for other servers would make the late ones for this server too old.
  if (envelope.receiver !== null && envelope.receiver !== receiverOf(node.config.machine)) {
    refused.misdirected += 1;
    return null;
  }
  if (run !== null && !isNew(run, seal.count)) {
    refused.repeated += 1;
    return null;
  }
  modeHeard(node, from, envelope.mode);
  if (!mayTake(node, from, envelope.mode)) {
    refused.unproved += 1;
    return null;
  }
  trusted(node, from, seal, envelope.accepts);
  return envelope.packet.length === 0 ? null : envelope.packet;
}

/** Only this server knows the numbers that it has drawn: another one may have sent them back as if they were its own. */
function isOwn({ trust }: NodeState, ask: string): boolean {
  for (const { number } of trust.challenges.values()) if (number === ask) return true;
  return false;
}

function hasAnswered({ trust }: NodeState, from: Address, seal: Seal, { answer }: Envelope): boolean {
  if (answer === null || trust.challenges.get(from)?.number !== answer) return false;
  trust.challenges.delete(from);
  return answeredFrom(trust, from, seal);
}

/** The number for an address that has to prove itself; null when it was sent a moment ago. */
function challenge(node: NodeState, from: Address): string | null {
  const { challenges } = node.trust;
  const before = challenges.get(from);
  if (before !== undefined && node.now.mono - before.sentAt < AGAIN_MS) return null;
  if (!mayCause(node, from)) return null;
  if (before !== undefined) {
    before.sentAt = node.now.mono;
    return before.number;
  }
  const number = [next(node.life.prng), next(node.life.prng)]
    .map((word) => word.toString(16).padStart(8, "0"))
    .join("");
  challenges.set(from, { number, since: node.now.mono, sentAt: node.now.mono });
  return number;
}

function reply(node: NodeState, to: Address, ask: string | null, answer: string | null): void {
  if (ask === null && (answer === null || !mayCause(node, to))) return;
  const { accepts } = node.trust;
  const mode = modeToTell(node.config.security);
  node.out.push({ kind: "send_datagram", to, bytes: wrap({ ask, answer, mode, accepts }), sealed: true });
}

function mayCause(node: NodeState, from: Address): boolean {
  if (placeAt(node.gossip.view, from) !== null) return true;
  if (node.trust.spare === 0) return false;
  node.trust.spare -= 1;
  return true;
}
