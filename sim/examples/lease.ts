/**
 * Example protocol: a leader lease. Run it with `--cast sim/examples/lease.ts`. A server is the leader for as long as a
 * majority has agreed not to vote for another server.
 *
 *   ask ROUND (broadcast) -> yes ROUND (a vote, valid for LEASE_MS) -> majority: leader until LEASE_MS after the request
 */
import type { Effect } from "../../kernel/boundary/effect.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import type { Address, MonoMs, Now } from "../../kernel/core/model/ids.ts";
import { randomBelow, keyedPrng } from "../../kernel/core/base/prng.ts";
import { utf8Decode, utf8Encode } from "../../kernel/core/base/text.ts";
import { mark, type CustomProtocol } from "../runner/protocols/custom-protocol.ts";
import type { Check } from "../runner/protocols/custom-invariants.ts";
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import { actionOfVerb, type Line, type Script } from "../scenarios/script/script.ts";
import type { Start } from "../world/hosts/host-types.ts";

const LEASE_MS = 3_000;
const DRIFT_MS = 30; // safety margin for clock drift between servers
const ROUND_MS = 500;

function node({ address, peers }: NodeSpec, start: Start) {
  const random = keyedPrng(start.seed, "lease");
  const state = {
    // Votes are not persisted, so a restarted server waits until any earlier vote has expired.
    vote: { to: "", until: start.now.mono + LEASE_MS },
    round: { name: "", at: 0, yes: new Set<string>() },
    /** Expiry of this server's lease on its own monotonic clock, or 0 if it has never been the leader. */
    leadsUntil: 0,
    asksAt: start.now.mono + randomBelow(random, 4 * ROUND_MS),
  };

  function grantVote(to: Address, now: Now): boolean {
    if (state.vote.to !== to && now.mono < state.vote.until) return false;
    state.vote = { to, until: now.mono + LEASE_MS };
    return true;
  }

  function handleMessage(from: Address, text: string, now: Now): readonly Effect[] {
    const [word, round] = text.split(" ");
    if (word === "ask" && grantVote(from, now)) return [send(from, `yes ${round}`)];
    if (word !== "yes" || round !== state.round.name) return [];
    return countVote(from, now);
  }

  function countVote(voter: Address, now: Now): readonly Effect[] {
    if (state.round.yes.add(voter).size <= (peers.length + 1) / 2) return [];
    const wasLeading = now.mono < state.leadsUntil;
    state.leadsUntil = state.round.at + LEASE_MS - DRIFT_MS;
    state.asksAt = state.round.at + ROUND_MS;
    return wasLeading ? [] : [mark("leads", { forMs: state.leadsUntil - now.mono })];
  }

  function requestVotes(now: Now): readonly Effect[] {
    // Randomise the retry time, because simultaneous candidates split the vote.
    state.asksAt = now.mono + ROUND_MS + randomBelow(random, 16 * ROUND_MS);
    if (!grantVote(address, now)) return [];
    state.round = { name: String(randomBelow(random, 2 ** 32)), at: now.mono, yes: new Set() };
    const others = peers.map((peer) => peer.address).toSorted();
    return [...others.map((to) => send(to, `ask ${state.round.name}`)), ...countVote(address, now)];
  }

  function step(event: Event, now: Now): readonly Effect[] {
    if (event.kind === "stop") return [{ kind: "stopped" }];
    if (event.kind === "datagram") return handleMessage(event.from, utf8Decode(event.bytes) ?? "", now);
    return now.mono >= state.asksAt ? requestVotes(now) : [];
  }

  return { machine: { step, wakeAt: () => state.asksAt as MonoMs }, inspect: () => state, state };
}

function send(to: Address, text: string): Effect {
  return { kind: "send_datagram", to, bytes: utf8Encode(text) };
}

type Server = ReturnType<typeof node>;

export const cast: CustomProtocol<Server> = { node };

/** Safety invariant: two servers never hold the lease at the same time. */
export const check: Check<Server> = (servers, _now, clockOf) => {
  const leaders = Object.keys(servers).filter(
    (name) => clockOf(name).mono < (servers[name]?.state.leadsUntil ?? 0),
  );
  return leaders.length > 1 ? `${leaders.join(" and ")} lead at once` : null;
};

/** Liveness invariant: by the end of the run, some running server has been the leader. */
export const atEnd: Check<Server> = (servers) =>
  Object.values(servers).some((server) => server !== null && server.state.leadsUntil > 0)
    ? null
    : "no server has led";

/** Removes the faults that this protocol does not tolerate: membership changes and corrupted datagrams. */
export function suited(script: Script): Script {
  const isSuited = ({ verb }: Line): boolean => {
    const action = actionOfVerb(verb);
    return (
      !["join", "leave", "peers"].includes(action.kind) &&
      !(action.kind === "link" && action.corrupt !== undefined)
    );
  };
  return { ...script, lines: script.lines.filter(isSuited) };
}
