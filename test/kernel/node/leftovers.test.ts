/** What no effect and no page shows: a server keeps nothing in memory of things that have gone. */
import { expect, test } from "vitest";
import { rareAt } from "../../../kernel/catalog/rare.ts";
import { type NodeState, wakeAt } from "../../../kernel/node.ts";
import { pathOf } from "../rig.ts";
import { player } from "../story/play.ts";

const STORE = "done put_promise load_index prepare_stage";
const CLEAN = "config site autoClean=true keepMin=0 keepMax=0 keepRecentMs=0; wait 1min until=remove";
const CHECKED = `start check=lint; wait 1s; done read_marks; upload a A@0; ${STORE} ready_stage list_changes run_hook find_written commit`;
const AFTER = "start after=reload; wait 1s; done read_marks; put a A@0; done list_changes";
const READS = "has a A@0; start wasClean=false; wait 1s";
const DAMAGED = `${READS}; done scrub_shape wrong=differs`;
const UNMENDED = `${DAMAGED}; fail put_promise no_space`;
const LOST = "has a null published=E@0; start";
const EARLY = 'start; connect c1 offer="many-blocks, follow"; upload a A@0';

const HELD = {
  "the report of a check": ({ hooks }) => hooks.reports.size,
  "a command": ({ hooks }) => hooks.running.size,
  damage: ({ scrub }) => scrub.damaged.size,
  "the index of a reading": ({ scrub }) => Number(scrub.current !== null),
  "a removal": ({ retention }) => retention.running.size,
  "a floor": ({ catalog }) => Number(rareAt(catalog.rare, pathOf("a")).published !== null),
  "an early download": ({ downloads }) => downloads.early.size,
  "the index of a client": ({ downloads }) => downloads.sentIndexes.size,
  "an avoided image": ({ downloads }) => downloads.avoided.size,
  "a wanted configuration": ({ directories }) => Number(directories.wanted !== null),
} satisfies Record<string, (node: NodeState) => number>;

test.each<readonly [keyof typeof HELD, when: string, before: string, after: string]>([
  ["the report of a check", "its image is removed", CHECKED, `${CLEAN}; done remove`],
  ["a command", "it ends with its directory", AFTER, "config; fail run_hook failed; config site"],
  ["damage", "it is mended", DAMAGED, `${STORE} commit`],
  ["damage", "its directory goes", UNMENDED, "config"],
  ["damage", "its image is removed", UNMENDED, `${CLEAN}; done remove`],
  ["damage", "another image comes", UNMENDED, "put a B@1"],
  ["the index of a reading", "all is read", `${READS}; done scrub_shape`, "wait 1s; done scrub_blocks"],
  ["a removal", "its directory goes", `${READS}; ${CLEAN}; fail remove removal_begun`, "config; wait 9s"],
  ["a floor", "its version is back", LOST, "put a E@0"],
  ["a floor", "a newer image comes", LOST, "put a F@1"],
  ["a floor", "the state says as much", LOST, "has a E@0 published=E@0; start"],
  ["a floor", "a removal says as much", LOST, "has a null published=E@0 floor=E@0{removing=false}; start"],
  ["an early download", "its record fails", EARLY, "fail put_promise no_space"],
  [
    "the index of a client",
    "it is used",
    `${EARLY} verify=false; send c1 Index image=A`,
    "done verify; fail load_index index_missing",
  ],
  [
    "an avoided image",
    "an hour is over",
    `${EARLY}; done put_promise load_index; fail prepare_stage index_conflict`,
    "skip 1h; wait 2s",
  ],
  ["a wanted configuration", "it is served", "start; config other site", "done adopt"],
])("%s is forgotten when %s", (what, _, before, after) => {
  const story = player();
  const heldAfter = (commands: string): number => {
    story.run(commands);
    return HELD[what](story.scene.rig.node);
  };
  expect([heldAfter(before), heldAfter(after)]).toEqual([1, 0]);
});

test("no damage is noted of an image that an upload replaces while it is read", () => {
  const { node } = player(`${READS}; upload a B@1; done put_promise scrub_shape wrong=differs`).scene.rig;
  expect(node.scrub.damaged.size).toBe(0);
});

test("a start has no alarm while its disk looks at a directory", () => {
  expect(wakeAt(player("begin one site; done recover adopt unread=true").scene.rig.node)).toBeGreaterThan(
    1e9,
  );
});
