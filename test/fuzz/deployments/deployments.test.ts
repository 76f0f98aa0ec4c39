/**
 * A short run of `npm run deployments`, and a check that its comparison detects every kind of difference.
 *
 * @module-tag slow
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { DECK_ROUNDS, runDeployments } from "./rounds.ts";
import { compareTree, type Entry, writeTree } from "./tree.ts";

test("four real servers match the source after every kind of edit, overlap and restart, and contain broken rollouts", async () => {
  await build();
  // With this seed, all four rounds that change every file are plain uploads, so the servers take turns in each.
  const options = {
    seed: 7,
    turns: true,
    servers: 4,
    rounds: DECK_ROUNDS,
    // Neither of these waits for a timer of the servers.
    operations: ["overlapping rollouts of broken versions", "damage, then a rollback"] as const,
    checkout: resolve("."),
    logs: null,
  };
  const tally = await runDeployments({ ...options, corpus: resolve("node_modules") }, () => {});
  expect(tally).toMatchObject({
    "edit every file": 2,
    "rename every file": 2,
    "overlapping uploads to one path": 1,
    "a restart during the upload": 1,
    "servers that fall behind": 1,
    "overlapping rollouts of broken versions": 1,
    "damage, then a rollback": 1,
  });
}, 600_000);

test("the comparison reports every kind of difference from the source", () => {
  const root = mkdtempSync(join(tmpdir(), "ciruela-tree-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const file = (text: string, isExecutable = false): Entry => ({
    kind: "file",
    bytes: Buffer.from(text),
    isExecutable,
  });
  const link = (target: string): Entry => ({ kind: "link", target });
  const directory: Entry = { kind: "directory" };
  const treeOf = (entries: Record<string, Entry>) => new Map(Object.entries(entries));
  const written = treeOf({
    a: directory,
    "a/b": file("1"),
    c: file("1"),
    d: link("a"),
    e: directory,
    f: file(""),
  });
  const expected = treeOf({
    a: directory,
    "a/b": file("2"),
    c: file("1", true),
    d: link("c"),
    e: file(""),
    g: directory,
  });
  writeTree(root, new Map(), written);
  expect(compareTree(root, written)).toEqual([]);
  expect(compareTree(root, expected).toSorted()).toEqual([
    "a/b has other content",
    "c has another executable bit",
    "d has another target",
    "e is a directory instead of a file",
    "f is not in the source",
    "g is missing",
  ]);
  writeTree(root, written, expected);
  expect(compareTree(root, expected)).toEqual([]);
});
