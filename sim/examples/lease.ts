/**
 * A leader lease, to run with `--cast sim/examples/lease.ts`. A server leads while a majority has promised it not to vote for
 * another one.
 *
 *   ask ROUND (to all) -> yes ROUND (a vote for LEASE_MS) -> majority: the server leads until LEASE_MS after it has asked
 */
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { Address, MonoMs, Now } from "../../kernel/ids.ts";
import { below, keyed } from "../../kernel/prng.ts";
import { utf8Decode, utf8Encode } from "../../kernel/text.ts";
import { mark, type OwnCast } from "../run/own-cast.ts";
import type { Check } from "../run/own-promises.ts";
import type { NodeSpec } from "../run/participants.ts";
import { deedOf, type Line, type Script } from "../script/script.ts";
import type { Start } from "../world/host-types.ts";

const LEASE_MS = 3_000;
const DRIFT_MS = 30; // the clocks of two servers run at other speeds
const ROUND_MS = 500;

function node({ address, peers }: NodeSpec, start: Start) {
  const chance = keyed(start.seed, "lease");
  const state = {
    // A server does not know its votes of before a restart, so it waits until they have ended.
    vote: { to: "", until: start.now.mono + LEASE_MS },
    round: { name: "", at: 0, yes: new Set<string>() },
    /** By its own clock `mono`; 0: it has never led. */
    leadsUntil: 0,
    asksAt: start.now.mono + below(chance, 4 * ROUND_MS),
  };

  function votes(to: Address, now: Now): boolean {
    if (state.vote.to !== to && now.mono < state.vote.until) return false;
    state.vote = { to, until: now.mono + LEASE_MS };
    return true;
  }

  function hear(from: Address, text: string, now: Now): readonly Effect[] {
    const [word, round] = text.split(" ");
    if (word === "ask" && votes(from, now)) return [send(from, `yes ${round}`)];
    if (word !== "yes" || round !== state.round.name) return [];
    return counted(from, now);
  }

  function counted(voter: Address, now: Now): readonly Effect[] {
    if (state.round.yes.add(voter).size <= (peers.length + 1) / 2) return [];
    const wasLeading = now.mono < state.leadsUntil;
    state.leadsUntil = state.round.at + LEASE_MS - DRIFT_MS;
    state.asksAt = state.round.at + ROUND_MS;
    return wasLeading ? [] : [mark("leads", { forMs: state.leadsUntil - now.mono })];
  }

  function ask(now: Now): readonly Effect[] {
    state.asksAt = now.mono + ROUND_MS + below(chance, 16 * ROUND_MS); // servers that ask at once split the votes
    if (!votes(address, now)) return [];
    state.round = { name: String(below(chance, 2 ** 32)), at: now.mono, yes: new Set() };
    const others = peers.map((peer) => peer.address).toSorted();
    return [...others.map((to) => send(to, `ask ${state.round.name}`)), ...counted(address, now)];
  }

  function step(event: Event, now: Now): readonly Effect[] {
    if (event.kind === "stop") return [{ kind: "stopped" }];
    if (event.kind === "datagram") return hear(event.from, utf8Decode(event.bytes) ?? "", now);
    return now.mono >= state.asksAt ? ask(now) : [];
  }

  return { machine: { step, wakeAt: () => state.asksAt as MonoMs }, inspect: () => state, state };
}

function send(to: Address, text: string): Effect {
  return { kind: "send_datagram", to, bytes: utf8Encode(text) };
}

type Server = ReturnType<typeof node>;

export const cast: OwnCast<Server> = { node };

/** Two servers never lead at once. */
export const check: Check<Server> = (servers, _now, clockOf) => {
  const leaders = Object.keys(servers).filter(
    (name) => clockOf(name).mono < (servers[name]?.state.leadsUntil ?? 0),
  );
  return leaders.length > 1 ? `${leaders.join(" and ")} lead at once` : null;
};

/** When the faults are over, some server leads. */
export const atEnd: Check<Server> = (servers) =>
  Object.values(servers).some((server) => server !== null && server.state.leadsUntil > 0)
    ? null
    : "no server has led";

/** The members stay the same, and datagrams arrive as they were sent. */
export function suited(script: Script): Script {
  const isSuited = ({ verb }: Line): boolean => {
    const deed = deedOf(verb);
    return (
      !["join", "leave", "peers"].includes(deed.kind) && !(deed.kind === "link" && deed.corrupt !== undefined)
    );
  };
  return { ...script, lines: script.lines.filter(isSuited) };
}
