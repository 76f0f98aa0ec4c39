/** Tests when a deployment reports that it has replaced a later commit, or removed files. */
import { expect, test } from "vitest";
import { reportReplacements } from "../../../../../kernel/client/deployment/replaced-version.ts";
import { constant, runScripted, serverOf, versionOf } from "../update/scripted-routine.ts";
import { BASE, IMAGE, PATH } from "../upload/transfer-fixture.ts";

const PLACE = { path: PATH, cluster: { name: "c", entryPoints: ["n1"] } };
const [OURS, THEIRS] = ["a".repeat(40), "b".repeat(40)];
const [EARLY, SAME, LATE] = ["2025-01-01T00:00:00Z", "2025-01-02T00:00:00Z", "2025-01-03T00:00:00Z"];
const recordOf = (commit, time) => ({ meta: { commit, ...(time && { git_time: time }) } });
const knownAs = (relation, time) => ({ relation, time: Date.parse(time), subject: "Subject" });

function report({
  own = recordOf(OURS, SAME),
  live = recordOf(THEIRS, LATE),
  known = null,
  views = [],
  ...facts
}) {
  const [notices, compared] = [[], []];
  const host = {
    notify: (_, notice) => notices.push(notice),
    compareCommits: (commit) => (compared.push(commit), constant(known)),
  };
  const transfer = {
    job: { path: PATH, mode: "replace" },
    cluster: { job: PLACE.cluster },
    source: { index: { image: IMAGE } },
    finished: { ok: true },
    receipts: new Set(["n1"]),
    replaced: { image: BASE, annotations: live },
    removedFiles: 0,
    ...facts,
  };
  const outcome = { transfers: [transfer], isUnswitched: facts.isUnswitched };
  runScripted(reportReplacements({ request: { record: own }, host }, outcome, new Map(views)), {});
  return { notices, kinds: notices.map(({ kind }) => kind), compared };
}

test.each([
  ["a descendant from the same second", true, SAME, knownAs("descendant", SAME)],
  ["a descendant that an older client deployed", true, null, knownAs("descendant", LATE)],
  ["an ancestor with a later date", false, LATE, knownAs("ancestor", LATE)],
  ["a later commit of another branch", true, null, knownAs("unrelated", LATE)],
  ["an earlier commit of another branch", false, null, knownAs("unrelated", EARLY)],
  ["a later commit that a shallow clone is missing", true, LATE, null],
  ["a missing commit from the same second", false, SAME, null],
  ["a missing commit without a date", false, null, null],
])("replacing %s warns: %s", (_, warns, time, known) => {
  expect(report({ live: recordOf(THEIRS, time), known }).kinds).toEqual(
    warns ? ["later_commit_replaced"] : [],
  );
});

test.each([
  ["the live commit has an earlier date", { live: recordOf(THEIRS, EARLY) }],
  ["the commit is the same", { live: recordOf(OURS.slice(0, 7), LATE) }],
  ["the files are the same", { source: { index: { image: BASE } } }],
  ["the user has named the commit", { own: recordOf(OURS, null) }],
  ["the server reports an option as the commit", { live: recordOf("--output=x", LATE) }],
  ["the live version has no record", { live: {} }],
])("neither runs Git nor warns if %s", (_, facts) => {
  expect(report(facts)).toMatchObject({ notices: [], compared: [] });
});

test("quotes the deployment's message, or else the commit's subject", () => {
  const known = knownAs("descendant", LATE);
  expect(report({ known }).notices[0].later.message).toBe("Subject");
  expect(report({ known, live: { ...recordOf(THEIRS), message: "Own" } }).notices[0].later.message).toBe(
    "Own",
  );
});

test("takes the live version from the survey if the upload has not queried it", () => {
  const versions = [versionOf(BASE, { annotations: recordOf(THEIRS, LATE) })];
  const views = [[{ ...PLACE }, { responding: [serverOf(1, BASE, { versions })] }]];
  expect(report({ replaced: null, views }).kinds).toEqual(["later_commit_replaced"]);
});

test.each([
  ["has succeeded", true, {}],
  ["is live with a failed hook", true, { finished: { ok: false } }],
  ["has no receipt", false, { finished: { ok: false }, receipts: new Set() }],
  [
    "has failed on its canary",
    false,
    { finished: { ok: false }, job: { path: PATH, mode: "replace", canary: {} } },
  ],
  ["has only added its assets", false, { isUnswitched: true }],
  ["only appends", false, { job: { path: PATH, mode: "append_weak" } }],
])("a deployment that %s reports what it replaced: %s", (_, reports, facts) => {
  const expected = reports ? ["later_commit_replaced", "files_removed"] : [];
  expect(report({ removedFiles: 2, ...facts }).kinds).toEqual(expected);
});
