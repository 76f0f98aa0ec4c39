/**
 * Tests that storage routines leave nothing that a power cut could undo. A simulated crash seldom finds a missing sync,
 * because the next write to the same directory hides it.
 */
import { beforeEach, expect, test } from "vitest";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { EMPTY_HOOK_STATE } from "../../../../kernel/core/wire/files/hook-file.ts";
import { writeHookState } from "../../../../kernel/storage/database/hook-state.ts";
import { encodeBucket, saveLog } from "../../../../kernel/storage/database/record-files.ts";
import {
  deleteRetainedRecord,
  retainVersion,
} from "../../../../kernel/storage/database/retained-versions.ts";
import { encodeVoteRecord, listVotingDirectories } from "../../../../kernel/storage/database/vote-files.ts";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import { moveToBackup, putFile, replaceFile } from "../../../../kernel/storage/io/atomic-file.ts";
import { runRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import { stageName } from "../../../../kernel/storage/io/on-disk-names.ts";
import * as calls from "../../../../kernel/storage/io/syscalls.ts";
import { finishCopy } from "../../../../kernel/storage/source/write-download.ts";
import {
  createSeededRandom,
  createSimWorld,
  fileName,
  inDirectory,
  locationAt,
  mustRun,
  PATH,
  populateTree,
  sealTree,
  signedStateOf,
  type SimStorageWorld,
} from "./storage-fixtures.ts";

const IMAGE = "a".repeat(64) as ImageId;
const RECORD = encodeVoteRecord({ path: PATH, reserved: 10, base: null, grants: [], forgotten: 0 });
const GARBAGE = new Uint8Array([1]);

let world: SimStorageWorld;
beforeEach(() => void (world = createSimWorld("weak")));

const volatileEntries = (root = world.roots.db): readonly string[] =>
  world.disk.listDurability(root).flatMap(({ path, durability }) => (durability === "durable" ? [] : [path]));
const loadVotes = () => mustRun(world, "votes", { kind: "load_votes", key: "key", random: "random" });
const saveVotes = (changes: Partial<DiskRequest<"save_votes">>) =>
  mustRun(world, "done", { kind: "save_votes", key: "key", records: [], state: null, ...changes });

test("each change of a voter's files is durable when its request completes", () => {
  const state = { ...loadVotes().state, needsImages: true };
  expect(volatileEntries()).toEqual([]);
  for (const changes of [{ records: [RECORD] }, { deleted: [PATH] }, { state }]) {
    saveVotes(changes);
    expect(volatileEntries()).toEqual([]);
  }
});

test("a voter keeps its token and a record that is saved together with a deletion, after a power cut", () => {
  const { state } = loadVotes();
  saveVotes({ records: [RECORD], deleted: [`${PATH}2` as typeof PATH] });
  world.disk.crash(createSeededRandom(1));
  expect(loadVotes()).toMatchObject({ state, records: [{ path: PATH }] });
});

test.each(["votes/key", "votes/key/paths"])(
  "loading syncs a file that a killed process wrote in %s",
  (directory) => {
    const { state } = loadVotes();
    saveVotes({ records: [RECORD] });
    inDirectory(world, world.roots.db, directory, function* (dir) {
      const name = directory.endsWith("paths") ? (yield* calls.list(dir))[0]! : fileName("state");
      const same = yield* calls.using(calls.openFile(dir, name), (file) => calls.read(file, 0, 1_000));
      yield* putFile(dir, name, same, "killed");
    });
    world.restart();
    expect(volatileEntries()).not.toEqual([]);
    expect(loadVotes().state).toEqual(state);
    expect(volatileEntries()).toEqual([]);
  },
);

test("loading durably deletes a corrupt vote record", () => {
  loadVotes();
  inDirectory(world, world.roots.db, "votes/key/paths", (dir) =>
    replaceFile(dir, fileName("0".repeat(32)), GARBAGE, "test"),
  );
  loadVotes();
  expect([world.disk.names(world.roots.db, "votes/key/paths"), volatileEntries()]).toEqual([[], []]);
});

test("a power cut cannot restore the token of a voter whose records were deleted", () => {
  loadVotes();
  inDirectory(world, world.roots.db, "", (db) => listVotingDirectories(db, []));
  expect(world.disk.names(world.roots.db, "votes")).toEqual([]);
  expect(volatileEntries()).not.toContain("votes/key/token");
});

test("a saved log is durable", () => {
  const buckets = [{ number: 1, body: encodeBucket([]) }];
  const policy = { requiredSignatures: 2, environment: null, since: 1 };
  runRoutine(world.fs, saveLog(world.roots.db, { key: "key", buckets, policy }));
  expect([world.disk.names(world.roots.db, "records/key"), volatileEntries()]).toEqual([["1", "policy"], []]);
});

test("hook state is durably written and deleted", () => {
  for (const owed of [[{ timestamp: 1, image: IMAGE, old: null }], []]) {
    runRoutine(world.fs, writeHookState(world.roots.db, PATH, { ...EMPTY_HOOK_STATE, owed }));
    expect(world.disk.names(world.roots.db, "hooks/key/group")).toHaveLength(owed.length);
    expect(volatileEntries()).toEqual([]);
  }
});

test("a version that was rolled back before its commit is durably retained and released", () => {
  const { db, images } = world.roots;
  populateTree(world, images, { group: null });
  inDirectory(world, images, "group", (dir) => calls.makeDirectory(dir, stageName("app", "s1")));
  expect(volatileEntries(images)).not.toEqual([]);
  const version = { place: locationAt(world), state: signedStateOf(IMAGE, 1), stage: "s1" };
  runRoutine(world.fs, retainVersion(db, { kind: "keep_version", ...version, isTakenBack: true }));
  expect([volatileEntries(images), volatileEntries()]).toEqual([[], []]);
  runRoutine(world.fs, deleteRetainedRecord(db, PATH, "s1"));
  expect(volatileEntries()).toEqual([]);
});

test("the backup of a corrupt file is durable", () => {
  inDirectory(world, world.roots.db, "", function* (dir) {
    yield* replaceFile(dir, fileName("state"), GARBAGE, "test");
    yield* moveToBackup(dir, fileName("state"), "test");
  });
  expect(volatileEntries()).toEqual([]);
});

test("a client's finished download is durable", () => {
  const root = world.roots.images;
  runRoutine(world.fs, finishCopy({ root, name: "copy", stage: "s1" }, sealTree(world, {}).index));
  expect([world.disk.names(root, ""), volatileEntries(root)]).toEqual([["copy"], []]);
});
