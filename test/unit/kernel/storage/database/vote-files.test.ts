import { describe, expect, test } from "vitest";
import type { ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import {
  fileName,
  inDirectory,
  mustRun,
  restartAndRecover,
  STORAGE_WORLDS,
  useFreshWorld,
} from "../storage-fixtures.ts";
import { encodeVoteRecord } from "../../../../../kernel/storage/database/vote-files.ts";
import { encodeCbor } from "../../../../../kernel/core/wire/cbor/codec.ts";
import { VOTE_RECORD } from "../../../../../kernel/core/wire/vote-codec.ts";

const RECORD = { path: "/key/group/app" as VPath, reserved: 10, base: null, grants: [], forgotten: 0 };
const EPOCH = {
  number: 1,
  id: "1".repeat(32),
  members: [{ machine: null, token: null, name: "web1", address: null, hostname: null }],
  previous: null,
  isForced: true,
  cluster: "2".repeat(32),
  replaces: [],
  isManual: false,
};

test.each([0, 1, 24, 64])("encodes a record with %i grants exactly as its codec does", (length) => {
  const versionAt = (at: number) => ({ timestamp: 2 ** 40 + at, image: "a".repeat(64) as ImageId });
  const grants = Array.from({ length }, (_, at) => ({
    version: versionAt(at + 1),
    base: versionAt(at),
    attempt: null,
  }));
  const record = { ...RECORD, grants, forgotten: length ** 7 };
  expect(encodeVoteRecord(record).bytes).toEqual(encodeCbor(VOTE_RECORD.encode(record)));
});

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  let loads = 0;
  const load = () => mustRun(world, "votes", { kind: "load_votes", key: "key", random: `random ${loads++}` });
  function storeActiveVoter() {
    const state = { ...load().state, epoch: EPOCH, activeIn: EPOCH.id };
    mustRun(world, "done", { kind: "save_votes", key: "key", records: [encodeVoteRecord(RECORD)], state });
    return state;
  }

  test("a restart keeps the token, the epoch and the records, and finds the directory", () => {
    expect(restartAndRecover(world, "r1").voting).toBeUndefined();
    const state = storeActiveVoter();
    expect(load()).toEqual({ kind: "votes", state, records: [RECORD] });
    expect(restartAndRecover(world, "r2").voting).toEqual(["key"]);
  });

  test("deleting a record keeps the seat, and can be repeated", () => {
    const state = storeActiveVoter();
    const request = { kind: "save_votes", key: "key", records: [], deleted: [RECORD.path], state: null };
    mustRun(world, "done", request);
    mustRun(world, "done", request);
    expect(load()).toEqual({ kind: "votes", state, records: [] });
  });

  test("a restart deletes the votes of an unconfigured directory only if it has no state files", () => {
    for (const key of ["key", "gone", "paused"])
      mustRun(world, "votes", { kind: "load_votes", key, random: key });
    inDirectory(world, world.roots.db, "", (db) =>
      calls.usingMadePath(db, ["signatures", "paused"], calls.list),
    );
    restartAndRecover(world, "r1");
    expect(inDirectory(world, world.roots.db, "votes", calls.list).toSorted()).toEqual(["key", "paused"]);
  });

  test.each(["votes/key", "votes/key/paths"])("loading removes an interrupted write from %s", (directory) => {
    const state = storeActiveVoter();
    const before = inDirectory(world, world.roots.db, directory, calls.list);
    inDirectory(world, world.roots.db, directory, (dir) =>
      calls.durableReplace(dir, fileName(".tmp.state.votes"), new Uint8Array([1]), "copy"),
    );
    expect(load().state).toEqual(state);
    expect(inDirectory(world, world.roots.db, directory, calls.list).toSorted()).toEqual(before.toSorted());
  });

  test.each([
    ["the token is replaced by a copy", "votes/key", "token", null],
    ["the state is corrupt", "votes/key", "state", new Uint8Array([1])],
    ["a record is corrupt", "votes/key/paths", null, new Uint8Array([1])],
  ])("a voter gets a new token and abstains if %s", (_, directory, name, bytes) => {
    const before = storeActiveVoter();
    inDirectory(world, world.roots.db, directory, function* (dir) {
      const file = name === null ? (yield* calls.list(dir))[0] : fileName(name);
      const same = yield* calls.using(calls.openFile(dir, file), (handle) => calls.read(handle, 0, 1_000));
      yield* calls.durableReplace(dir, file, bytes ?? same, "copy");
    });
    const { state } = load();
    expect(state.token).not.toBe(before.token);
    expect(state.activeIn).toBeNull();
    expect(load().state).toEqual(state);
  });
});
