/** Tests when problems are logged, renewed and cleared. */
import { problemMessages, problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import {
  expireProblems,
  reportExpiringProblem,
} from "../../../../../../kernel/server/monitoring/problems/expiring-problems.ts";
import { noteFailedVersion } from "../../../../../../kernel/server/monitoring/problems/failed-versions.ts";
import {
  clearUnsignedOfferProblem,
  reportForbiddenOffer,
  reportStartupFinding,
  reportUnsignedOffer,
  reportUnstorableOffer,
} from "../../../../../../kernel/server/monitoring/problems/image-problems.ts";
import { logProblemChanges } from "../../../../../../kernel/server/monitoring/problems/logging.ts";
import { clearProblemsOfRemovedPaths } from "../../../../../../kernel/server/monitoring/removed-paths.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import type { Upload } from "../../../../../../kernel/server/state/replication/admission.ts";
import { addressOf, pathOf } from "../../../node-rig.ts";
import { apply, B, deletion, PATH, serverAfter, versionOf } from "../../records/records-rig.ts";

const SUBJECT = "download /site/a";
const LIFETIME_MS = DEFAULT_LIMITS.containedMs + 2 * DEFAULT_LIMITS.listingIntervalMs;
const OFFER = {
  path: PATH,
  version: versionOf(B, 20),
  sender: { kind: "peer", address: addressOf(1) },
} as Upload;

test("keeps the first message of an expiring problem for one lifetime, and the problem while it is observed", () => {
  const node = serverAfter("start");
  const messageAt = (time: number, observed?: string) => {
    expireProblems(apply(node, time));
    if (observed !== undefined) expect(reportExpiringProblem(node, SUBJECT, problemSaying(observed))).toBe(0);
    return node.problems.list.get(SUBJECT)?.what;
  };
  expect([messageAt(0, "x"), messageAt(1, "x"), messageAt(LIFETIME_MS, "y")]).toEqual(["x", "x", "x"]);
  expect([
    messageAt(LIFETIME_MS + 1, "y"),
    messageAt(2 * LIFETIME_MS),
    messageAt(2 * LIFETIME_MS + 1),
  ]).toEqual(["y", "y", undefined]);
});

test.each([
  [["took 1.5s (3 tries)", "took 20s (4 tries)"], 1],
  [["at /v1", "at /v2", "at /v1"], 2],
  ["a b c d e f g h i".split(" "), 8],
])("logs at most eight messages of a problem that differ in more than a count: %j", (messages, lines) => {
  const node = serverAfter("start");
  for (const message of messages) {
    setProblem(node, SUBJECT, message === null ? null : problemSaying(message));
    logProblemChanges(node);
  }
  expect(node.effects).toHaveLength(lines);
});

test.each([
  ["start", "read_only", [1_000, 5_000, 120_000], 1],
  ["has a B@0; start", "read_only", [120_000, 120_000, 120_000], 0],
  ["start", "io", [], 0],
])(
  "backs off from an unstorable offer for as long as it has failed: %s, %s",
  (commands, code, delays, problems) => {
    const node = serverAfter(commands);
    const delayAt = (time: number): number[] => {
      reportUnstorableOffer(apply(node, time), OFFER, code);
      return Array.from(node.downloads.backoffs.values(), ({ until }) => until - time);
    };
    expect([[10, 5_010, 200_000].flatMap(delayAt), node.problems.list.size]).toEqual([delays, problems]);
  },
);

test.each([
  ["start", /expiry-time="20231115Z"/],
  ["has a B@0; start", /^$/],
  ["start uploadKeys=[ci]; wait 1s", /^missing key file/],
])(
  "reports an unsigned offer unless the image is stored or a key file is missing: %s",
  (commands, expected) => {
    const node = serverAfter(commands);
    reportUnsignedOffer(node, OFFER);
    clearUnsignedOfferProblem(node, pathOf("b"));
    expect(node.problems.list.get("upload-keys of site")?.what ?? "").toMatch(expected);
  },
);

test.each([
  ["start", 20, 0],
  ["start", 19, 2],
  ["has a A@0; start", 20, 2],
])(
  "clears the problems of an empty path once its newest failed version is deleted (%#)",
  (commands, time, left) => {
    const node = serverAfter(commands, deletion(time));
    reportUnsignedOffer(node, OFFER);
    for (const each of [10, 20, 15]) noteFailedVersion(node, PATH, versionOf(B, each));
    reportForbiddenOffer(node, OFFER, "record_missing", null);
    clearProblemsOfRemovedPaths(node);
    expect([node.problems.list.size, node.problems.failedVersions.has(PATH)]).toEqual([left, left > 0]);
  },
);

test("keeps the read error of a deleted path, because its check triggers the rescan", () => {
  const node = serverAfter("start", deletion(20));
  node.directories.states.set("site", { kind: "partly_read", since: 0, dueAt: 0, unread: "" });
  reportStartupFinding(node, PATH, problemSaying("EACCES"), { kind: "readable", base: "/site" });
  noteFailedVersion(node, PATH, versionOf(B, 20));
  clearProblemsOfRemovedPaths(node);
  expect(problemMessages(node)).toEqual([["start: /site/a", "EACCES"]]);
});

test("combines distinct start-up findings until the message has 1,000 characters", () => {
  const [node, long] = [serverAfter("start"), "y".repeat(997)];
  for (const finding of ["x", "x", long, "z"]) reportStartupFinding(node, "/site", problemSaying(finding));
  expect(problemMessages(node)).toEqual([["start: /site", `x; ${long}`]]);
});
