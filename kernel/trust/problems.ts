/**
 * Reports listed servers whose datagrams we reject because they are plaintext or sealed with a key that we do not have.
 *
 * Anyone can forge such a datagram, so it is a problem only while the server at that address sends no authenticated
 * ones.
 */
import type { About } from "../about.ts";
import { placeAt } from "../gossip/second-address.ts";
import type { Address, MonoMs } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import type { Seal } from "../security.ts";
import { type Doubted, SPARE } from "./state.ts";

/**
 * Grace period before a report, because a server that has just started sends plaintext until its handshake completes.
 */
const PATIENCE_MS = 5_000;
/** Lifetime of a challenge nonce, after which the address gets a new one. */
const CHALLENGE_MS = 60_000;

/** Records that a datagram from a listed address was rejected. */
export function doubt(node: NodeState, from: Address, why: Doubted["why"]): void {
  const place = placeAt(node.gossip.view, from);
  if (place === null) return;
  const before = node.auth.rejected.get(place.address);
  if (before === undefined)
    node.auth.rejected.set(place.address, { since: node.now.mono, at: node.now.mono, why });
  else Object.assign(before, { at: node.now.mono, why });
}

/** Handles a sealed datagram that none of our cluster keys can open. */
export function unopenedHeard(node: NodeState, from: Address): void {
  node.auth.refused.unopened += 1;
  doubt(node, from, "unopened");
}

/**
 * Records an authenticated datagram: one sealed with a cluster key by a process that has responded to our challenge.
 */
export function trusted(node: NodeState, from: Address, seal: Seal, accepts: string): void {
  const address = placeAt(node.gossip.view, from)?.address;
  if (address === undefined) return;
  const { authenticated: proved, rejected: doubted } = node.auth;
  const before = proved.get(address);
  if (before === undefined) proved.set(address, { uses: seal.key, accepts, heardAt: node.now.mono });
  else Object.assign(before, { uses: seal.key, accepts, heardAt: node.now.mono });
  if (doubted.delete(address)) problem(node, aboutKey(address), null);
}

/** Expires challenges and authentication records, and updates the key problems. Called once per gossip round. */
export function lookAtTrust(node: NodeState): void {
  const { auth: trust, gossip, config } = node;
  trust.unlistedBudget = SPARE;
  for (const [address, { since }] of trust.challenges) {
    if (node.now.mono - since < CHALLENGE_MS) break;
    trust.challenges.delete(address);
  }
  for (const address of trust.authenticated.keys())
    if (!gossip.view.listed.has(address)) trust.authenticated.delete(address);
  const isMixed = config.security.mode === "mixed";
  trust.hasUnlistedSender = isMixed && [...trust.replayWindows.keys()].some((from) => placeAt(gossip.view, from) === null);
  const isRecent = (at: MonoMs): boolean => node.now.mono - at < config.limits.silentAfterMs;
  for (const [address, doubted] of trust.rejected) {
    const isOver = !isRecent(doubted.at) || !gossip.view.listed.has(address);
    if (isOver) trust.rejected.delete(address);
    const heardAt = trust.authenticated.get(address)?.heardAt;
    const isProblem =
      !isOver &&
      node.now.mono - doubted.since >= PATIENCE_MS &&
      (heardAt === undefined || !isRecent(heardAt));
    problem(node, aboutKey(address), isProblem ? wordsOf(node, address, doubted) : null);
  }
}

/**
 * Returns true if a server that had authenticated now sends plaintext, because it was downgraded or has lost its key.
 */
export function hasGoneBack({ auth: trust, runtime: life }: NodeState, address: Address): boolean {
  const doubted = trust.rejected.get(address);
  return (
    trust.authenticated.has(address) && doubted?.why === "plain" && life.clock.mono - doubted.since >= PATIENCE_MS
  );
}

/**
 * Forgets who has authenticated, on a reload. Plaintext is then accepted until each server's next sealed datagram
 * arrives.
 */
export function forgetProofs(node: NodeState): void {
  const { authenticated: proved, rejected: doubted } = node.auth;
  for (const address of doubted.keys()) problem(node, aboutKey(address), null);
  proved.clear();
  doubted.clear();
}

function aboutKey(address: Address): About {
  return `key of ${address}`;
}

function wordsOf({ config, gossip, auth: trust }: NodeState, address: Address, { why }: Doubted): string {
  const name = gossip.view.listed.get(address)?.name ?? address;
  const server = address.startsWith(name) ? address : `${name} (${address})`;
  if (config.security.mode === "open")
    return `${server} uses a cluster key, but this server has none: copy cluster.key from that server`;
  if (why === "unopened")
    return `${server} uses a cluster key that this server does not have: give both servers the same cluster.key`;
  const whatToDo =
    "copy cluster.key from this server, and check that the peer is not running with --mode open";
  if (!trust.authenticated.has(address))
    return `${server} sends datagrams without a cluster key, which a closed server ignores: ${whatToDo}`;
  const what = `${server} has stopped using the cluster key, so this server ignores it and nothing is replicated between the two`;
  const older =
    "if you downgraded the peer, reload this server (SIGHUP) so that it accepts the peer without authentication";
  return config.security.mode === "mixed" ? `${what}: ${whatToDo}; ${older}` : `${what}: ${whatToDo}`;
}
