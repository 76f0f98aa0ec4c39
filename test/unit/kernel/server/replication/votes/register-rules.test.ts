import { expect, test } from "vitest";
import { putCommitted, putPendingUpload } from "../../../../../../kernel/reconciliation/catalog.ts";
import {
  countCommitted,
  currentRecordOf,
  inheritRecord,
  readPath,
  receiptCountOf,
  release,
  reserve,
} from "../../../../../../kernel/server/replication/votes/register.ts";
import { adoptEpoch } from "../../../../../../kernel/server/replication/votes/voter.ts";
import {
  grantOf,
  holding,
  idOf,
  loadVoter,
  PATH,
  range,
  recordOf,
  removed,
  successorOf,
  versionAt,
} from "./votes-rig.ts";

const RIVAL = idOf("b");
const attemptAt = (last, id = idOf("a")) => ({ id, first: last, last });
const signed = (timestamp) => ({ ...versionAt(timestamp), signatures: [new Uint8Array(64)] });

test.each([
  ["the committed base", { found: holding(2) }, "granted"],
  ["a newer committed version", { found: holding(3) }, "stale_base"],
  ["a newer tombstone", { found: removed(3) }, "stale_base"],
  ["a newer high-water mark", { found: holding(2, { published: versionAt(3) }) }, "stale_base"],
  ["the version itself, without a grant", { found: holding(5) }, "stale_base"],
  ["an earlier reservation", { records: [recordOf({ reserved: 4 })] }, "granted"],
  [
    "a rival's equal grant",
    { records: [recordOf({ reserved: 5, grants: [grantOf(5, 2, RIVAL)] })] },
    "stale_time",
  ],
  [
    "a grant on another base",
    { records: [recordOf({ reserved: 5, grants: [grantOf(5, 1)] })] },
    "stale_time",
  ],
  [
    "a grant of another version",
    { records: [recordOf({ reserved: 6, grants: [grantOf(6, 2)] })] },
    "stale_time",
  ],
])("a voter grants a timestamp once, and only on a current base: it has %s", (_, options, verdict) => {
  const { node, directory } = loadVoter(options);
  expect(reserve(node, directory, PATH, grantOf(5, 2))).toBe(verdict);
});

test("a grant must be later than its base and than the greatest fence of its attempt", () => {
  const { node, directory } = loadVoter();
  for (const attempt of [attemptAt(5), attemptAt(3), attemptAt(9, RIVAL)])
    readPath(node, directory, PATH, attempt);
  expect(directory.records.size).toBe(0);
  expect(
    [grantOf(5, 1), grantOf(6, 6), grantOf(6, 1)].map((grant) => reserve(node, directory, PATH, grant)),
  ).toEqual(["stale_time", "stale_time", "granted"]);
});

test.each([
  [{ ms: 1_999 }, "wait"],
  [{ ms: 2_000 }, "granted"],
  [{ holder: RIVAL }, "granted"],
  [{ holder: null, rival: null }, "wait"],
  [{ released: 5 }, "granted"],
  [{ released: 4 }, "wait"],
  [{ committed: 5, base: 5 }, "granted"],
  [{ committed: 1 }, "wait"],
  [{ ms: 2_000, arriving: 5 }, "wait"],
  [{ ms: 2_000, arriving: 4 }, "granted"],
  [{ ms: 2_000, arriving: 5, base: 5 }, "granted"],
])("a rival waits for a granted version for 2 s, or while it arrives: %j", (given, verdict) => {
  const { ms = 0, holder, rival = RIVAL, base = 1, released, committed, arriving } = given;
  const { node, directory, setTime } = loadVoter();
  setTime(100);
  reserve(node, directory, PATH, grantOf(5, 1, holder));
  setTime(100 + ms);
  if (released) release(directory, PATH, versionAt(released));
  if (committed) putCommitted(node.catalog, PATH, signed(committed));
  if (arriving) putPendingUpload(node.catalog, PATH, { ...signed(arriving), stage: "s", mode: "replace" });
  expect(reserve(node, directory, PATH, grantOf(7, base, rival))).toBe(verdict);
});

const GRANTED = { reserved: 5, grants: [grantOf(5, 1)] };
test.each([
  ["it was granted", {}, {}, true, true],
  ["a later timestamp is reserved", { reserved: 6 }, {}, false, false],
  ["its files are missing", {}, { found: holding(5, { missing: true }) }, false, false],
  ["the voter is inactive", {}, { stored: { activeIn: null } }, false, false],
  ["only its base was granted", { grants: [grantOf(4, 1)] }, {}, true, false],
  ["an older client reserved it", { grants: [grantOf(5, 1, null)] }, {}, true, false],
  ["a rival has an equal grant", { grants: [grantOf(5, 1), grantOf(5, 1, RIVAL)] }, {}, true, false],
  ["a rival's grant may be forgotten", { forgotten: 5 }, {}, true, false],
])(
  "counts a committed version, and vouches in a receipt only for a sole grant: %s",
  (_, record, options, isCounted, isVouched) => {
    const { node, directory } = loadVoter({
      found: holding(5),
      records: [recordOf({ ...GRANTED, ...record })],
      ...options,
    });
    countCommitted(node, PATH);
    expect(readPath(node, directory, PATH, attemptAt(5)).counted).toEqual(isCounted ? [versionAt(5)] : []);
    expect(receiptCountOf(node, PATH)).toEqual(
      isVouched ? { epoch: idOf(1), size: 3, timestamp: 5, attempt: idOf("a") } : undefined,
    );
  },
);

test.each(["unsaved", "saving"])(
  "a receipt carries no count while the record or the epoch is %s",
  (batch) => {
    const { node, directory } = loadVoter({ found: holding(5), records: [recordOf(GRANTED)] });
    countCommitted(node, PATH);
    const isVouched = (hasState, path) => {
      directory[batch] = { hasState, paths: new Set([path]) };
      return receiptCountOf(node, PATH) !== undefined;
    };
    expect([isVouched(false, "/site/b"), isVouched(true, "/site/b"), isVouched(false, PATH)]).toEqual([
      true,
      false,
      false,
    ]);
  },
);

test("a grant first counts the committed version, and a new epoch keeps only its lower bound", () => {
  const { node, directory } = loadVoter({ found: holding(5), records: [recordOf(GRANTED)] });
  reserve(node, directory, PATH, grantOf(7, 5));
  expect(readPath(node, directory, PATH, attemptAt(7))).toMatchObject({
    counted: [versionAt(5)],
    record: { grants: [grantOf(7, 5)] },
    isHeld: true,
  });
  putCommitted(node.catalog, PATH, signed(7));
  adoptEpoch(node, directory, successorOf([0], [0]));
  expect(directory.records.get(PATH).base).toEqual(versionAt(7));
  expect(readPath(node, directory, PATH, attemptAt(7)).counted).toEqual([]);
});

test("merged records keep the greatest bounds and the last 64 grants, and note what is forgotten", () => {
  const { node, directory } = loadVoter({ found: removed(2) });
  expect(currentRecordOf(node, directory, PATH).forgotten).toBe(2);
  const grants = range(66, 10).map((at) => grantOf(at, 1));
  inheritRecord(directory, recordOf({ reserved: 75, grants: grants.slice(30) }));
  inheritRecord(directory, recordOf({ reserved: 49, base: versionAt(3), grants: grants.slice(0, 40) }));
  expect(directory.records.get(PATH)).toEqual(
    recordOf({ reserved: 75, base: versionAt(3), grants: grants.slice(2), forgotten: 11 }),
  );
  inheritRecord(directory, recordOf({ forgotten: 20 }));
  expect(directory.records.get(PATH).forgotten).toBe(20);
});
