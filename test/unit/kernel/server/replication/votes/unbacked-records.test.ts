import { expect, test } from "vitest";
import {
  isFetching,
  settleUnbackedRecords,
  unbackedVersionsOf,
} from "../../../../../../kernel/server/replication/votes/unbacked-records.ts";
import { START_WALL_MS } from "../../../node-rig.ts";
import {
  holding,
  loadVoter,
  PATH,
  pollOf,
  recordOf,
  removed,
  startCluster,
  successorOf,
  versionAt,
} from "./votes-rig.ts";

const RECORD = recordOf({ base: versionAt(5), reserved: 5 });
const HOLDER = { member: { held: [PATH] } };
const reservedAgo = (ms) => ({
  found: removed(START_WALL_MS),
  records: [recordOf({ reserved: START_WALL_MS - ms })],
});

function settle(options) {
  const { node, directory, round, poll } = pollOf({ records: [RECORD], ...options });
  settleUnbackedRecords(node, directory, round, poll);
  return directory;
}

test.each([
  ["no version", {}, true],
  ["an older version", { found: holding(4) }, true],
  ["the version", { found: holding(5) }, false],
  ["the version without its files", { found: holding(5, { missing: true }) }, true],
  ["an older tombstone", { found: removed(4) }, true],
  ["the version's tombstone", { found: removed(5) }, false],
  ["a record without a base", { records: [recordOf()] }, false],
  ["given up on the images", { stored: {} }, false],
  ["not copied all records", { stored: { needsImages: true, activeIn: null } }, false],
])("a new voter is fetching until its records are backed: it has %s", (_, options, expected) => {
  const { node, directory } = loadVoter({ records: [RECORD], stored: { needsImages: true }, ...options });
  expect(isFetching(node, directory)).toBe(expected);
  expect(unbackedVersionsOf(node, directory).flatMap(({ version }) => version ?? [])).toEqual(
    expected ? [RECORD.base] : [],
  );
});

test.each([
  ["no host has them", {}, false],
  ["a peer has one", { replies: { 1: HOLDER } }, true],
  ["a response is pending", { replies: { 1: "pending" } }, true],
  ["most previous voters responded", { epoch: successorOf([1, 2, 8], [0]) }, false],
  ["most are silent", { epoch: successorOf([1, 7, 8], [0]) }, true],
  ["a reset has given up on those", { epoch: successorOf([1, 7, 8], [0], { isForced: true }) }, false],
])("a voter waits for images that may still exist: %s", (_, options, expected) => {
  const { node, directory, round, poll } = pollOf({
    records: [RECORD],
    stored: { needsImages: true },
    ...options,
  });
  settleUnbackedRecords(node, directory, round, poll);
  node.records.reconciliation = null;
  node.records.reported.clear();
  settleUnbackedRecords(node, directory, round, poll);
  expect(directory.stored.needsImages).toBe(expected);
});

test("a voter compares logs with a previous voter before it gives up on an image that no host has", () => {
  const { node, directory, round, poll } = pollOf({
    records: [RECORD],
    stored: { needsImages: true },
    epoch: successorOf([1, 2, 8], [0]),
  });
  for (let polls = 0; polls < 2; polls++) settleUnbackedRecords(node, directory, round, poll);
  expect(node.records.reconciliation).not.toBeNull();
  expect(directory.stored.needsImages).toBe(true);
});

test.each([
  ["the tombstone covers it", {}, true],
  ["there is no tombstone", { found: [] }, false],
  ["the path exists again", { found: holding(6, { floor: versionAt(5) }) }, false],
  ["its base is newer", { records: [recordOf({ base: versionAt(6) })] }, false],
  ["its reservation is newer", { records: [recordOf({ reserved: 6 })] }, false],
  ["its reservation is a minute old", reservedAgo(60_000), true],
  ["its reservation is younger", reservedAgo(59_999), false],
  ["a voter has the path", { replies: { 1: HOLDER } }, false],
  ["a voter is down", { replies: { 1: "failed" } }, false],
  ["there are no voters", { epoch: null }, false],
  ["the poll covered only one version", { versions: [{ path: PATH, version: versionAt(5) }] }, false],
])("a record is deleted only if every voter has removed the path: %s", (_, options, isDeleted) => {
  const { records, unsaved } = settle({
    found: removed(5),
    versions: [{ path: PATH, version: null }],
    ...options,
  });
  expect([records.has(PATH), unsaved.paths.has(PATH)]).toEqual([!isDeleted, isDeleted]);
});

test("the deletion of a record is written to the database", () => {
  const { rig } = startCluster({ found: removed(5), records: [RECORD] });
  expect(rig.all.filter(({ request }) => request?.kind === "save_votes")).toMatchObject([
    { request: { records: [], deleted: [PATH], state: null } },
  ]);
});
