/** The winner of two conditional replaces that met: the image that all servers have, and none before they agree. */
import { expect, test } from "vitest";
import type { Address, ImageId, MachineId, VPath } from "../../../kernel/ids.ts";
import {
  createContest,
  hasChange,
  isContested,
  isOnHalf,
  isUndecided,
  looked,
  outcomeOf,
  replacedAt,
  settled,
  wasOnHalf,
} from "../../../kernel/client/settle.ts";
import type { Holding, ListedVersion, Surveyed } from "../../../kernel/client/survey.ts";
import { indexOf } from "../trees.ts";

const [before, ours, theirs] = ["a", "b", "c"].map((digit) => digit.repeat(64) as ImageId) as [
  ImageId,
  ImageId,
  ImageId,
];

function server(image: ImageId | null, state: Holding["state"] = "complete"): Surveyed {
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
    namesSilent: true,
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
] as const)("an image on half of the servers, case %#", (servers, is) => {
  expect(isOnHalf(servers, ours)).toBe(is);
});

test("a version is replaced when half of the servers have others", () => {
  expect(replacedAt([server(before), server(ours), server(theirs)], before)).toHaveLength(2);
  expect(replacedAt([server(null), server(theirs), server(theirs)], before)).toHaveLength(2);
  expect(replacedAt([server(before), server(null), server(theirs)], before)).toHaveLength(0);
});

test("a version has counted when half of the servers keep it", () => {
  const keeper = { ...server(theirs), versions: [{ image: ours } as ListedVersion] };
  expect(wasOnHalf([keeper, server(theirs), server(null)], ours)).toBe(false);
  expect(wasOnHalf([keeper, keeper, server(null)], ours)).toBe(true);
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
  [[server(ours), server(null), { ...server(null), isConfigured: false }], "ours"],
  [[server(theirs), server(theirs)], "superseded"],
] as const)("case %#", (servers, kind) => {
  const found = settled(servers, before, ours);
  expect(found.kind).toBe(kind);
  if (found.kind === "superseded") expect(found.by).toBe(theirs);
});

test("the version before wins where a server has said that something newer than ours has come", () => {
  expect(settled([server(before), server(before)], null, ours)).toEqual({ kind: "superseded", by: before });
});

test("only servers that have refused for another change are waited for, all of them", () => {
  expect(isContested(["replace_doesnt_match_index", "superseded_by_newer"])).toBe(true);
  expect(isContested(["replace_doesnt_match_index", "signature_mismatch"])).toBe(false);
  expect(isContested([])).toBe(false);
});

test("where something newer is, ours will not come to be", () => {
  expect(isUndecided("replace_doesnt_match_index")).toBe(true);
  for (const reason of ["older_than_present", "superseded_by_newer", "disk_full"])
    expect(isUndecided(reason), reason).toBe(false);
});

const RUNNING = { isOvertaken: false, hasEnded: false, mustSay: false };
test.each([
  [2, false, RUNNING, "ours"],
  [1, false, RUNNING, "open"],
  [2, true, RUNNING, "open"],
  [2, false, { ...RUNNING, mustSay: true }, "open"],
  [0, false, { ...RUNNING, hasEnded: true }, "ours"],
] as const)(
  "two servers show ours, %i have reported it, trouble %j, %j: %s",
  (count, isTroubled, look, kind) => {
    const received = new Set(["1", "2"].slice(0, count) as MachineId[]);
    const contest = { ...createContest(before), ours, received, isTroubled };
    expect(looked(contest, [server(ours), server(ours)], look).kind).toBe(kind);
  },
);

test("a winner has come after ours only if a look has found ours before", () => {
  const contest = { ...createContest(before), ours };
  expect(looked(contest, [server(theirs)], RUNNING)).toEqual({ kind: "superseded", by: theirs });
  looked(contest, [server(ours)], RUNNING);
  expect(looked(contest, [server(theirs)], RUNNING)).toEqual({ kind: "superseded", by: theirs, isIn: true });
});

/** Files `/a`, `/b` and so on, each with the content of its digit; `-`: there is none. */
function files(marks: string) {
  const leaves = marks
    .split("")
    .map((mark, at) => [`/${"abcd"[at]}`, { size: 1, mark: Number(mark), executable: false }] as const);
  return indexOf(Object.fromEntries(leaves.filter(([, { mark }]) => !Number.isNaN(mark))));
}

test.each([
  ["12-", "21-", "213", true], // a swap, and a new file on top of it
  ["12-", "21-", "123", false],
  ["12-", "21-", "23-", false], // one of its files is another one now
  ["12-", "1--", "3--", true],
  ["12-", "1--", "32-", false],
  ["12-", "12-", "123", false], // nothing was changed
])("of %s ours has made %s, and the winner is %s: it has the change, %j", (old, own, later, has) => {
  expect(hasChange(files(old), files(own), files(later))).toBe(has);
});

const open = { kind: "open" } as const;
const won = { kind: "ours" } as const;
const lost = { kind: "superseded", by: theirs } as const;
test.each([
  [true, open, true, 0, "made"],
  [true, lost, false, 3, "made"], // the rules of the upload were met before
  [false, open, false, 3, "failed"],
  [false, won, false, 0, "made"],
  [false, won, true, 3, "failed"],
  [false, lost, false, 0, "superseded"],
  [false, lost, false, 1, "redo"],
  [false, lost, true, 0, "superseded"],
  [false, lost, true, 1, "redo"],
  [false, { ...lost, isIn: true }, false, 1, "made"],
  [false, { ...lost, isIn: true }, true, 1, "redo"],
] as const)("succeeded %j, seen %j, to be said %j, %i left: %s", (succeeded, seen, mustSay, left, kind) => {
  const outcome = outcomeOf(succeeded, seen, mustSay, left);
  expect(outcome.kind).toBe(kind);
  if ("by" in outcome) expect(outcome.by).toBe(theirs);
});
