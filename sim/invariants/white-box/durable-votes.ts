/**
 * Checks that a voter keeps its word: a grant is on disk before it is sent, it survives a power cut, and each grant of a
 * path has a later timestamp than those before it.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import type { VoteRecord } from "../../../kernel/core/model/votes.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { cborFieldOf, type DecodedCbor, readFrame } from "../black-box/network/frame-decoder.ts";
import { Violation } from "../black-box/violation.ts";
import {
  DISK_DAMAGE_CAUSES,
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "./checker.ts";

type Reservation = { readonly path: string; readonly timestamp: number; readonly image: string };

type VoterHistory = {
  /** The token of the database that made the grants, by configured directory. */
  readonly tokens: Map<string, string>;
  /** By path, the greatest timestamp that the server has granted to a peer, and the greatest one that it has stored. */
  readonly granted: Map<string, number>;
  readonly stored: Map<string, number>;
  /** The versions that the server may grant out of order: it has granted them before, or inherited their grants. */
  readonly known: Set<string>;
  /** The grants on its disk. They include those of its own rounds, which send no frame. */
  readonly saved: Set<string>;
  /** Unanswered reservation requests by connection and request ID, and unfinished disk requests by operation. */
  readonly requests: Map<string, Reservation>;
  readonly saves: Map<number, readonly VoteRecord[]>;
  readonly loads: Map<number, string>;
};

export function createDurableVoteChecker(_: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES)) return {};
  const voters = new Map<string, VoterHistory>();

  function onEvent(host: string, voter: VoterHistory, event: Event): void {
    if (event.kind === "frame") {
      const frame = readFrame(event.bytes);
      const reservation =
        frame?.kind === "request" && frame.type === "Vote" ? reservationIn(frame.body) : null;
      if (frame?.kind !== "request" || reservation === null) return;
      voter.requests.set(`${event.conn} ${frame.id}`, reservation);
      if (voter.saved.has(keyOf(reservation))) voter.known.add(keyOf(reservation));
    }
    if (event.kind !== "disk_done" || !event.result.ok) return;
    for (const record of voter.saves.get(event.op) ?? []) noteStored(voter, record);
    voter.saves.delete(event.op);
    const [key, { value }] = [voter.loads.get(event.op), event.result];
    if (key === undefined || value.kind !== "votes") return;
    const isSameDatabase = (voter.tokens.get(key) ?? value.state.token) === value.state.token;
    if (!isSameDatabase && !has(host, ...DISK_DAMAGE_CAUSES) && voter.granted.size > 0)
      throw new Violation("vote_forgotten", `${host} lost its seat, although its database is intact`);
    voter.tokens.set(key, value.state.token);
    if (!isSameDatabase) voter.granted.clear();
    for (const record of value.records) noteStored(voter, record);
    for (const [path, timestamp] of voter.granted)
      if (
        path.startsWith(`/${key}/`) &&
        !value.records.some((each) => each.path === path && each.reserved >= timestamp)
      )
        throw new Violation(
          "vote_forgotten",
          `${host} has forgotten a grant for ${path}, but votes as its former self`,
        );
  }

  function onEffect(host: string, voter: VoterHistory, effect: Effect): void {
    if (effect.kind === "disk" && effect.request.kind === "save_votes")
      voter.saves.set(effect.op, effect.request.records);
    if (effect.kind === "disk" && effect.request.kind === "load_votes")
      voter.loads.set(effect.op, effect.request.key);
    if (effect.kind !== "send_frame" || voter.requests.size === 0) return;
    const frame = readFrame(effect.bytes);
    if (frame?.kind !== "response") return;
    const reservation = voter.requests.get(`${effect.conn} ${frame.id}`);
    voter.requests.delete(`${effect.conn} ${frame.id}`);
    if (reservation === undefined || cborFieldOf(cborFieldOf(frame.body, "result"), "verdict") !== "granted")
      return;
    const { path, timestamp } = reservation;
    if ((voter.stored.get(path) ?? 0) < timestamp)
      throw new Violation("vote_forgotten", `${host} sent a grant for ${path} before it was durable`);
    const before = voter.granted.get(path) ?? 0;
    if (timestamp <= before && !voter.known.has(keyOf(reservation)))
      throw new Violation(
        "vote_forgotten",
        `${host} granted a timestamp for ${path} that is not later than its last grant`,
      );
    voter.known.add(keyOf(reservation));
    voter.granted.set(path, Math.max(before, timestamp));
  }

  return {
    onStart({ name }) {
      const { tokens = new Map(), granted = new Map(), known = new Set<string>() } = voters.get(name) ?? {};
      voters.set(name, {
        tokens,
        granted,
        known,
        stored: new Map(),
        saved: new Set(),
        requests: new Map(),
        saves: new Map(),
        loads: new Map(),
      });
    },
    onTraceEvent(host, { mark }) {
      const state: Partial<NodeState> | null = mark === "voter_active" ? host.inspect() : null;
      for (const { records } of state?.votes?.directories.values() ?? [])
        for (const { path, grants } of records.values())
          for (const { version } of grants) voters.get(host.name)?.known.add(keyOf({ path, ...version }));
    },
    onStep({ name }, event, effects) {
      const voter = voters.get(name);
      if (voter === undefined) return;
      onEvent(name, voter, event);
      for (const effect of effects) onEffect(name, voter, effect);
    },
  };
}

function noteStored(voter: VoterHistory, { path, reserved, grants }: VoteRecord): void {
  voter.stored.set(path, reserved);
  for (const { version } of grants) voter.saved.add(keyOf({ path, ...version }));
}

function keyOf({ path, timestamp, image }: Reservation): string {
  return `${path} ${timestamp} ${image}`;
}

function reservationIn(request: DecodedCbor): Reservation | null {
  const version = cborFieldOf(cborFieldOf(cborFieldOf(request, "operation"), "grant"), "version");
  const [path, timestamp, image] = [
    cborFieldOf(request, "path"),
    cborFieldOf(version, "timestamp"),
    cborFieldOf(version, "image"),
  ];
  if (typeof path !== "string" || typeof timestamp !== "number" || !(image instanceof Uint8Array))
    return null;
  return { path, timestamp, image: toHex(image) };
}
