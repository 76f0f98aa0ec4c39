/** A voter sends a grant only once it is durable, remembers it after a restart, and grants only later timestamps. */
import type { VoteRecord } from "../../../kernel/core/model/votes.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import { cborFieldOf, type DecodedCbor, hexFieldOf } from "../frame-decoder.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasTrueMessages } from "./preconditions.ts";
import { decodeVoteRecord } from "../../../kernel/storage/database/vote-files.ts";

type Reservation = { readonly path: string; readonly timestamp: number; readonly image: string | null };
type Voter = {
  /** By directory, the token of the database that made the grants. */
  readonly tokens: Map<string, string>;
  /** By path, the greatest timestamp that was granted to a peer. */
  readonly granted: Map<string, number>;
  /** The versions that may be granted out of order, because the voter has granted them before or inherited them. */
  readonly known: Set<string>;
};

const keyOf = ({ path, timestamp, image }: Reservation): string => `${path} ${timestamp} ${image}`;
const grantsIn = (record?: VoteRecord): string[] =>
  record?.grants.map(({ version }) => keyOf({ path: record.path, ...version })) ?? [];

export const durableVotes: InvariantFactory = ({ model }) => {
  const voters = new Map<string, Voter>();
  const voterOf = (host: string): Voter =>
    getOrCreate(voters, host, () => ({ tokens: new Map(), granted: new Map(), known: new Set() }));
  const storedAt = perProcess(() => new Map<string, VoteRecord>());
  /** The records of the last write, even if it has failed. A later write makes their grants durable in the same order. */
  const writtenAt = perProcess(() => new Map<string, VoteRecord>());
  const requestsAt = perProcess(() => new Map<string, Reservation>());
  function fail(host: string, detail: string): void {
    if (!model.excuse("unsigned_steps_and_votes", !hasTrueMessages(model)))
      throw new Violation("vote_forgotten", `${host} ${detail}`);
  }

  function checkLoaded(host: string, key: string, token: string, records: readonly VoteRecord[]): void {
    const { tokens, granted } = voterOf(host);
    if ((tokens.get(key) ?? token) !== token) {
      if (
        granted.size > 0 &&
        !model.excuse("new_database_loses_seat", model.isImpaired(host, "disk_replaced", "disk_error"))
      )
        fail(host, "lost its seat, although its database is intact");
      granted.clear();
    }
    tokens.set(key, token);
    for (const [path, timestamp] of granted)
      if (
        path.startsWith(`/${key}/`) &&
        !records.some((each) => each.path === path && each.reserved >= timestamp)
      )
        fail(host, `has forgotten a grant for ${path}, but votes as its former self`);
  }

  /** A tombstone takes the place of a deleted record. */
  function checkDeleted(host: string, path: string): void {
    const { granted } = voterOf(host);
    if ((model.env.records(host, path).removed?.timestamp ?? -1) < (granted.get(path) ?? 0))
      fail(host, `deleted its grants for ${path} without a tombstone that covers them`);
    granted.delete(path);
  }

  return {
    onLog(host, { mark }) {
      if (mark !== "voter_active") return;
      for (const { records } of runningStateOf(host)?.votes.directories.values() ?? [])
        for (const key of [...records.values()].flatMap(grantsIn)) voterOf(host.name).known.add(key);
    },
    onStep(host, { received, finished, sent, effects }) {
      if (received?.kind === "request" && received.type === "Vote") {
        const request = reservationIn(received.body);
        requestsAt(host).set(`${received.conn} ${received.id}`, request);
        for (const key of [storedAt, writtenAt].flatMap((at) => grantsIn(at(host).get(request.path))))
          voterOf(host.name).known.add(key);
      }
      for (const effect of effects)
        if (effect.kind === "disk" && effect.request.kind === "save_votes")
          for (const path of effect.request.deleted ?? []) checkDeleted(host.name, path);
      const saved = (finished?.request.kind === "save_votes" ? finished.request.records : []).flatMap(
        (each) => decodeVoteRecord(each) ?? [],
      );
      for (const record of saved) writtenAt(host).set(record.path, record);
      if (finished?.result.ok === true) {
        const [{ request }, { value }] = [finished, finished.result];
        const records = value.kind === "votes" ? value.records : saved;
        for (const record of records) storedAt(host).set(record.path, record);
        if (request.kind === "load_votes" && value.kind === "votes")
          checkLoaded(host.name, request.key, value.state.token, records);
      }
      for (const { type, conn, id, body } of sent) {
        if (type !== "Vote" || cborFieldOf(cborFieldOf(body, "result"), "verdict") !== "granted") continue;
        const [request, { granted, known }] = [requestsAt(host).get(`${conn} ${id}`), voterOf(host.name)];
        if (request?.image == null) continue;
        const [{ path, timestamp }, before] = [request, granted.get(request.path) ?? 0];
        if ((storedAt(host).get(path)?.reserved ?? 0) < timestamp)
          fail(host.name, `sent a grant for ${path} before it was durable`);
        if (timestamp <= before && !known.has(keyOf(request)))
          fail(host.name, `granted ${path} out of order`);
        known.add(keyOf(request));
        granted.set(path, Math.max(before, timestamp));
      }
    },
  };
};

function reservationIn(request: DecodedCbor): Reservation {
  const version = ["operation", "grant", "version"].reduce(cborFieldOf, request);
  const [path, timestamp] = [
    cborFieldOf(request, "path") as string,
    Number(cborFieldOf(version, "timestamp")),
  ];
  return { path, timestamp, image: hexFieldOf(version, "image") };
}
