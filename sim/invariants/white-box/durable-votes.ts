/**
 * Checks that a voter keeps its word: a grant is on disk before it is sent, it survives a power cut, and each grant of a
 * path has a later timestamp than those before it.
 */
import type { DiskRequest, DiskResult } from "../../../kernel/storage/disk-requests.ts";
import type { VoteRecord } from "../../../kernel/core/model/votes.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { cborFieldOf, type DecodedCbor, hexFieldOf } from "../frame-decoder.ts";
import { Violation } from "../violation.ts";
import {
  DISK_DAMAGE_CAUSES,
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "./checker.ts";
import type { ConnectionFrame } from "../dispatch.ts";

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
  /** Unanswered reservation requests, by connection and request ID. */
  readonly requests: Map<string, Reservation>;
};

export function createDurableVoteChecker(_: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES)) return {};
  const voters = new Map<string, VoterHistory>();

  function onRequest(voter: VoterHistory, { conn, id, body }: ConnectionFrame): void {
    const reservation = reservationIn(body);
    if (reservation === null) return;
    voter.requests.set(`${conn} ${id}`, reservation);
    if (voter.saved.has(keyOf(reservation))) voter.known.add(keyOf(reservation));
  }

  function onDiskDone(host: string, voter: VoterHistory, request: DiskRequest, result: DiskResult): void {
    if (!result.ok) return;
    if (request.kind === "save_votes") for (const record of request.records) noteStored(voter, record);
    const { value } = result;
    if (request.kind !== "load_votes" || value.kind !== "votes") return;
    const { key } = request;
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

  function onResponse(host: string, voter: VoterHistory, frame: ConnectionFrame): void {
    const reservation = voter.requests.get(`${frame.conn} ${frame.id}`);
    voter.requests.delete(`${frame.conn} ${frame.id}`);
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
      voters.set(name, { tokens, granted, known, stored: new Map(), saved: new Set(), requests: new Map() });
    },
    onTraceEvent(host, { mark }) {
      const state: Partial<NodeState> | null = mark === "voter_active" ? host.inspect() : null;
      for (const { records } of state?.votes?.directories.values() ?? [])
        for (const { path, grants } of records.values())
          for (const { version } of grants) voters.get(host.name)?.known.add(keyOf({ path, ...version }));
    },
    onStep({ name }, { received, finished, sent }) {
      const voter = voters.get(name);
      if (voter === undefined) return;
      if (received?.kind === "request" && received.type === "Vote") onRequest(voter, received);
      if (finished !== null) onDiskDone(name, voter, finished.request, finished.result);
      for (const frame of sent) if (frame.kind === "response") onResponse(name, voter, frame);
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
  const [path, timestamp] = [cborFieldOf(request, "path"), cborFieldOf(version, "timestamp")];
  const image = hexFieldOf(version, "image");
  return typeof path === "string" && typeof timestamp === "number" && image !== null
    ? { path, timestamp, image }
    : null;
}
