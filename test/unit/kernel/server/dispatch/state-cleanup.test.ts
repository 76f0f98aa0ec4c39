/**
 * Checks internal state that no effect or status page reveals: a server must free the state of everything that has
 * ended.
 */
import { expect, test } from "vitest";
import { sparseMetadataAt } from "../../../../../kernel/reconciliation/sparse-metadata.ts";
import { type NodeState, wakeAt } from "../../../../../kernel/server/dispatch/step.ts";
import { pathOf } from "../../node-rig.ts";
import { createStory } from "../../../../support/story/interpreter.ts";

const STORE = "done put_promise load_index prepare_stage";
const CLEAN = "config site autoClean=true keepMin=0 keepMax=0 keepRecentMs=0; wait 1min until=remove";
const CHECKED = `start check=lint; wait 1s; done read_marks; upload a A@0; ${STORE} ready_stage list_changes run_hook find_written commit`;
const AFTER_HOOK_RUNNING = "start after=reload; wait 1s; done read_marks; put a A@0; done list_changes";
const SCRUBBING = "has a A@0; start wasClean=false; wait 1s";
const DAMAGED = `${SCRUBBING}; done scrub_shape wrong=differs`;
const UNREPAIRED = `${DAMAGED}; fail put_promise no_space`;
const IMAGE_LOST = "has a null published=E@0; start";
const EARLY_DOWNLOAD = 'start; connect c1 offer="many-blocks, follow"; upload a A@0';

const STATE_COUNTERS = {
  "a check hook's report": ({ hooks }) => hooks.reports.size,
  "a running hook": ({ hooks }) => hooks.running.length,
  "a damage record": ({ scrub }) => scrub.damaged.size,
  "a scrub's index": ({ scrub }) => Number(scrub.current !== null),
  "a running removal": ({ retention }) => retention.running.size,
  "a high-water mark": ({ catalog }) =>
    Number(sparseMetadataAt(catalog.sparse, pathOf("a")).published !== null),
  "an early download": ({ downloads }) => downloads.early.size,
  "an index pushed by a client": ({ downloads }) => downloads.pushedIndexes.size,
  "a retry backoff": ({ downloads }) => downloads.backoffs.size,
  "a pending configuration": ({ directories }) => Number(directories.wanted !== null),
} satisfies Record<string, (node: NodeState) => number>;

test.each<readonly [keyof typeof STATE_COUNTERS, when: string, before: string, after: string]>([
  ["a check hook's report", "its image is removed", CHECKED, `${CLEAN}; done remove`],
  [
    "a running hook",
    "it ends after its directory was unconfigured",
    AFTER_HOOK_RUNNING,
    "config; fail run_hook failed; config site",
  ],
  ["a damage record", "the image is repaired", DAMAGED, `${STORE} commit`],
  ["a damage record", "its directory is unconfigured", UNREPAIRED, "config"],
  ["a damage record", "its image is removed", UNREPAIRED, `${CLEAN}; done remove`],
  ["a damage record", "another image is committed", UNREPAIRED, "put a B@1"],
  ["a scrub's index", "the scrub finishes", `${SCRUBBING}; done scrub_shape`, "wait 1s; done scrub_blocks"],
  [
    "a running removal",
    "its directory is unconfigured",
    `${SCRUBBING}; ${CLEAN}; fail remove removal_begun`,
    "config; wait 9s",
  ],
  ["a high-water mark", "its version is restored", IMAGE_LOST, "put a E@0"],
  ["a high-water mark", "a newer image is committed", IMAGE_LOST, "put a F@1"],
  ["a high-water mark", "the state file implies it", IMAGE_LOST, "has a E@0 published=E@0; start"],
  [
    "a high-water mark",
    "a tombstone implies it",
    IMAGE_LOST,
    "has a null published=E@0 floor=E@0{removing=false}; start",
  ],
  ["an early download", "writing its upload record fails", EARLY_DOWNLOAD, "fail put_promise no_space"],
  [
    "an index pushed by a client",
    "it is used",
    `${EARLY_DOWNLOAD} verify=false; send c1 Index image=A`,
    "done verify; fail load_index index_missing",
  ],
  [
    "a retry backoff",
    "an hour has passed",
    `${EARLY_DOWNLOAD}; done put_promise load_index; fail prepare_stage index_conflict`,
    "skip 1h; wait 2s",
  ],
  ["a pending configuration", "it takes effect", "start; config other site", "done adopt"],
])("a server frees its internal record of %s when %s", (counter, _, before, after) => {
  const script = createStory();
  const countAfter = (commands: string): number => {
    script.run(commands);
    return STATE_COUNTERS[counter](script.scene.rig.node);
  };
  expect([countAfter(before), countAfter(after)]).toEqual([1, 0]);
});

test("a scrub records no damage for an image that an upload replaces while it is being checked", () => {
  const { node } = createStory(`${SCRUBBING}; upload a B@1; done put_promise scrub_shape wrong=differs`).scene
    .rig;
  expect(node.scrub.damaged.size).toBe(0);
});

test("sets no timer while start-up is waiting for a directory scan", () => {
  expect(
    wakeAt(createStory("begin one site; done recover adopt unread=true").scene.rig.node),
  ).toBeGreaterThan(1e9);
});
