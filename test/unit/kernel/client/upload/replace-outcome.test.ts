/**
 * Tests how a client determines the winner of two concurrent conditional replaces. The winner is the image on which the
 * servers converge, and the outcome stays open until they agree.
 */
import { expect, test } from "vitest";
import type { Address, ImageId, MachineId, VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  createReplaceAttempt,
  containsChange,
  areAllConflicts,
  isServedByMajority,
  isUndecidedConflict,
  evaluateReplacePoll,
  decideReplaceOutcome,
  serversThatReplaced,
  checkConvergence,
  wasServedByMajority,
} from "../../../../../kernel/client/upload/replace-outcome.ts";
import type {
  ServerHolding,
  ListedVersion,
  SurveyedServer,
} from "../../../../../kernel/client/survey/survey.ts";
import { indexOf } from "../../tree-fixtures.ts";

const [before, ours, theirs] = ["a", "b", "c"].map((digit) => digit.repeat(64) as ImageId) as [
  ImageId,
  ImageId,
  ImageId,
];

function server(image: ImageId | null, state: ServerHolding["state"] = "complete"): SurveyedServer {
  const holding = { path: "/k/x" as VPath, since: "", state };
  return {
    address: "10.0.0.1:1" as Address,
    addresses: ["10.0.0.1:1" as Address],
    machine: null,
    hostname: null,
    answered: image !== null,
    isConfigured: true,
    holdings: image === null ? [] : [{ ...holding, image }],
    versions: null,
    refused: null,
    problems: [],
    aheadMs: null,
    reportsSilentPeers: true,
    features: [],
    silence: null,
    isHeard: true,
    isCopy: false,
  };
}

test.each([
  [[], false],
  [[server(ours), server(before), server(before)], false],
  [[server(ours), server(ours, "downloading"), server(null)], false],
  [[server(ours), server(ours), server(before)], true],
] as const)(
  "`isServedByMajority` is true only when a majority of the servers have the image (case %#)",
  (servers, expected) => {
    expect(isServedByMajority(servers, ours)).toBe(expected);
  },
);

test("considers a version replaced when at least half of the servers have another image", () => {
  expect(serversThatReplaced([server(before), server(ours), server(theirs)], before)).toHaveLength(2);
  expect(serversThatReplaced([server(null), server(theirs), server(theirs)], before)).toHaveLength(2);
  expect(serversThatReplaced([server(before), server(null), server(theirs)], before)).toHaveLength(0);
});

test("considers a version to have been live when a majority of the servers retain it", () => {
  const retainingServer = { ...server(theirs), versions: [{ image: ours } as ListedVersion] };
  expect(wasServedByMajority([retainingServer, server(theirs), server(null)], ours)).toBe(false);
  expect(wasServedByMajority([retainingServer, retainingServer, server(null)], ours)).toBe(true);
});

test.each([
  [[], "open"],
  [[server(before), server(before)], "open"],
  [[server(ours), server(before)], "open"],
  [[server(ours), server(theirs)], "open"],
  [[server(ours), server(ours, "downloading")], "open"],
  [[server(theirs, "downloading"), server(theirs)], "open"],
  [[server(null)], "open"],
  [[server(ours), server(ours), server(null)], "ours"],
  [[server(ours), server(null), server(null)], "open"],
  [[server(ours), server(null)], "ours"],
  [[server(ours), server(ours), server(null), server(null)], "open"],
  [[server(ours), server(null), { ...server(null), isConfigured: false }], "ours"],
  [[server(theirs), server(theirs)], "superseded"],
] as const)(
  "`checkConvergence` determines the winner of concurrent replaces from the images that the servers report (case %#)",
  (servers, kind) => {
    const found = checkConvergence(servers, before, ours);
    expect(found.kind).toBe(kind);
    if (found.kind === "superseded") expect(found.by).toBe(theirs);
  },
);

test("the image already on the servers wins over our upload if a server reported a version newer than ours", () => {
  expect(checkConvergence([server(before), server(before)], null, ours)).toEqual({
    kind: "superseded",
    by: before,
  });
});

test("a rejected conditional replace waits for the servers to agree only if every rejection was caused by a concurrent change", () => {
  expect(areAllConflicts(["replace_doesnt_match_index", "superseded_by_newer"])).toBe(true);
  expect(areAllConflicts(["replace_doesnt_match_index", "signature_mismatch"])).toBe(false);
  expect(areAllConflicts([])).toBe(false);
});

test("a rejection leaves the winner of concurrent replaces undecided only if its reason is `replace_doesnt_match_index`", () => {
  expect(isUndecidedConflict("replace_doesnt_match_index")).toBe(true);
  for (const reason of ["older_than_present", "superseded_by_newer", "disk_full"])
    expect(isUndecidedConflict(reason), reason).toBe(false);
});

const UPLOAD_RUNNING = { isOvertaken: false, hasEnded: false, mustSay: false };
test.each([
  [2, false, UPLOAD_RUNNING, "ours"],
  [1, false, UPLOAD_RUNNING, "open"],
  [2, true, UPLOAD_RUNNING, "open"],
  [2, false, { ...UPLOAD_RUNNING, mustSay: true }, "open"],
  [0, false, { ...UPLOAD_RUNNING, hasEnded: true }, "ours"],
] as const)(
  "when two servers have our image, %i sent receipts, hook failure is %j and the upload state is %j, the replace outcome is %s",
  (count, hasHookFailure, poll, kind) => {
    const received = new Set(["1", "2"].slice(0, count) as MachineId[]);
    const conflict = { ...createReplaceAttempt(before), ours, received, hasHookFailed: hasHookFailure };
    expect(evaluateReplacePoll(conflict, [server(ours), server(ours)], poll).kind).toBe(kind);
  },
);

test("a conditional replace counts as applied and later overwritten only if an earlier poll of the servers saw our image", () => {
  const conflict = { ...createReplaceAttempt(before), ours };
  expect(evaluateReplacePoll(conflict, [server(theirs)], UPLOAD_RUNNING)).toEqual({
    kind: "superseded",
    by: theirs,
  });
  evaluateReplacePoll(conflict, [server(ours)], UPLOAD_RUNNING);
  expect(evaluateReplacePoll(conflict, [server(theirs)], UPLOAD_RUNNING)).toEqual({
    kind: "superseded",
    by: theirs,
    isIn: true,
  });
});

/** Builds an index of the files `/a`, `/b` and so on. Each digit selects one file's content, and `-` omits the file. */
function files(digits: string) {
  const leaves = digits
    .split("")
    .map((mark, at) => [`/${"abcd"[at]}`, { size: 1, mark: Number(mark), executable: false }] as const);
  return indexOf(Object.fromEntries(leaves.filter(([, { mark }]) => !Number.isNaN(mark))));
}

test.each([
  ["12-", "21-", "213", true], // The winner adds a file on top of our swap.
  ["12-", "21-", "123", false],
  ["12-", "21-", "23-", false], // The winner overwrote one of our files.
  ["12-", "1--", "3--", true],
  ["12-", "1--", "32-", false],
  ["12-", "12-", "123", false], // Our version changed nothing.
])(
  "given base files %s, our files %s and the winning upload's files %s, `containsChange` returns %j",
  (old, own, later, has) => {
    expect(containsChange(files(old), files(own), files(later))).toBe(has);
  },
);

const open = { kind: "open" } as const;
const won = { kind: "ours" } as const;
const lost = { kind: "superseded", by: theirs } as const;
test.each([
  [true, open, true, 0, "made"],
  [true, lost, false, 3, "made"], // The upload met its success criteria before it was superseded.
  [false, open, false, 3, "failed"],
  [false, won, false, 0, "made"],
  [false, won, true, 3, "failed"],
  [false, lost, false, 0, "superseded"],
  [false, lost, false, 1, "redo"],
  [false, lost, true, 0, "superseded"],
  [false, lost, true, 1, "redo"],
  [false, { ...lost, isIn: true }, false, 1, "made"],
  [false, { ...lost, isIn: true }, true, 1, "redo"],
] as const)(
  "with upload success %j, poll result %j, confirmation required %j and %i retries left, the replace outcome is %s",
  (succeeded, seen, needsConfirmation, retriesLeft, kind) => {
    const outcome = decideReplaceOutcome(succeeded, seen, needsConfirmation, retriesLeft);
    expect(outcome.kind).toBe(kind);
    if ("by" in outcome) expect(outcome.by).toBe(theirs);
  },
);
