/** Until an exchange is durable, a power cut may put the replaced tree back at the path, so nothing may delete its files. */
import { describe, expect, test } from "vitest";
import type { CommitRequest } from "../../../../../kernel/storage/commit/commit.ts";
import { BASE, deployTree, failAt, listPath, runForCode, STAGED, stageTree } from "../path-fixtures.ts";
import {
  adoptRequest,
  createSeededRandom,
  entriesBelow,
  expectedEntriesOf,
  signedStateOf,
  type StorageWorld,
} from "../storage-fixtures.ts";

const [OLD, NEW] = [
  { a: "1", b: "2" },
  { a: "3", b: "4" },
];

function exchangeWithoutSync() {
  const { world } = deployTree(OLD);
  const commit = stageTree(world, NEW);
  expect(runForCode(failAt(world, `sync ${BASE}`), commit)).toBe("io");
  return { world, commit };
}

function supersede(world: StorageWorld, commit: CommitRequest): StorageWorld {
  const state = signedStateOf("f".repeat(64), 9);
  expect(runForCode(world, { ...commit, kind: "put_promise", stage: "s3", state })).toBe("fine");
  return world;
}

describe.each<[string, (world: StorageWorld, commit: CommitRequest) => string]>([
  [
    "a recovery",
    (w, commit) => {
      const code = runForCode(w, { ...commit, kind: "recover_path" });
      return code === "fine" ? runForCode(w, { ...commit, kind: "delete_old" }) : code;
    },
  ],
  ["an abort", (w, commit) => runForCode(w, { ...commit, kind: "abort", needsSync: true })],
  [
    "a cleanup",
    (w, commit) => runForCode(supersede(w, commit), { ...commit, kind: "delete_old", needsSync: true }),
  ],
  ["start-up", (w, commit) => runForCode(supersede(w, commit), adoptRequest(w))],
])("%s", (_, run) => {
  test("keeps the replaced tree while the exchange cannot be synced", () => {
    const { world, commit } = exchangeWithoutSync();
    run(failAt(world, `sync ${BASE}`), commit);
    expect(listPath(world, STAGED)).toEqual(["a", "b"]);
  });

  test("deletes the replaced tree, and a power cut then leaves the new one at the path", () => {
    for (let seed = 0; seed < 8; seed++) {
      const { world, commit } = exchangeWithoutSync();
      expect([run(world, commit), listPath(world, BASE)]).toEqual(["fine", ["app"]]);
      world.disk.crash(createSeededRandom(seed));
      expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(NEW));
    }
  });
});
