/** Tests which failed uploads are surveyed, how long the client waits for the servers, and what it then tells people. */
import { expect, test } from "vitest";
import { recordSurvey } from "../../../../../kernel/client/deployment/build-ids.ts";
import { deriveBuildOutcome } from "../../../../../kernel/client/outcome/derive-outcome.ts";
import { restorationFaultsOf } from "../../../../../kernel/client/outcome/restoration.ts";
import { surveyFailures } from "../../../../../kernel/client/outcome/survey-failures.ts";
import { createUploadRecord, recordReport } from "../../../../../kernel/client/outcome/upload-record.ts";
import { runScripted, serverOf, versionOf } from "../update/scripted-routine.ts";

const SUBJECT = { cluster: "web", path: "/site/a", image: "new" };
const OFFER = { image: "new", timestamp: 5_000 };
const CLUSTERS = [{ name: "web", entryPoints: ["n1"] }];
const INTERIM = { versions: [versionOf("interim", { release: { id: "old", isDerived: true } })] };
const holding = (facts) => ({ image: "new", state: "downloading", since: "", ...facts });
const rejecting = (number) => serverOf(number, "interim", { ...INTERIM, refused: OFFER });
const fetching = (number, facts) => serverOf(number, "interim", { ...INTERIM, holdings: [holding(facts)] });
const CHECKING = fetching(2, { hold: { isChecked: true, waitsFor: [] } });

function failedUpload(finished = {}) {
  const upload = createUploadRecord(SUBJECT);
  recordReport(upload, { type: "accepted", host: "n1:1" });
  recordReport(upload, { type: "finished", ok: false, why: "rejected", offer: OFFER, ...finished });
  return upload;
}

function outcomeOf(upload) {
  const builds = new Map();
  recordSurvey(builds, upload.survey);
  return deriveBuildOutcome(upload, builds);
}

test.each([
  ["the other hook rejects it too", [CHECKING, CHECKING, rejecting(2)], 500, "not_deployed"],
  ["the other hook never ends", [CHECKING], 10_000, "pending"],
  [
    "the other server has no source",
    [fetching(2, {}), fetching(2, { hasSource: false })],
    250,
    "not_deployed",
  ],
  ["the other server accepts it", [CHECKING, serverOf(2, "new")], 250, "partial"],
])("after a rejection, the client waits until %s", (_, states, waitedMs, state) => {
  const upload = failedUpload();
  const survey = states.map((other) => [rejecting(1), other]);
  const { elapsedMs } = runScripted(surveyFailures([upload], CLUSTERS), { survey });
  expect([elapsedMs, outcomeOf(upload).state]).toEqual([waitedMs, state]);
});

const restoring = (facts) =>
  serverOf(1, "old", { problems: [], versions: [versionOf("old", { timestamp: 5_001, ...facts })] });
const STARTING = restoring({ isAfterPending: true });
const UNREVERTED = serverOf(1, "new", { problems: [], refused: { image: "old", timestamp: 5_001 } });

test.each([
  ["its `after` hook succeeds", [STARTING, restoring({})], 250, []],
  ["its `after` hook fails", [STARTING, restoring({ afterFailed: true })], 250, ["after_failed"]],
  ["its `after` hook never ends", [STARTING], 30_000, ["after_pending"]],
  ["its `check` hook rejects it", [UNREVERTED], 0, ["check_rejected"]],
])(
  "after a failed canary, the client waits for the restored version until %s",
  (_, states, waitedMs, kinds) => {
    const upload = failedUpload({
      offer: { ...OFFER, canary: { steps: [["n1"]], retreat: { image: "old" } } },
    });
    recordReport(upload, { type: "rejected", host: "n2:1", reason: "canary_failed" });
    const { elapsedMs } = runScripted(surveyFailures([upload], CLUSTERS), {
      survey: states.map((each) => [each]),
    });
    expect([elapsedMs, restorationFaultsOf(upload).map(({ kind }) => kind)]).toEqual([waitedMs, kinds]);
  },
);

test("the client surveys at most eight failures, and none whose servers would not respond", () => {
  const skipped = [{ ok: true }, { offer: undefined }, { why: "unreachable" }, { why: "may_not_read" }];
  const uploads = [...skipped, ...Array.from({ length: 9 }, () => ({}))].map(failedUpload);
  runScripted(surveyFailures(uploads, CLUSTERS), { survey: [[rejecting(1)]] });
  expect(uploads.map(({ survey }) => survey.length).join("")).toBe("0000111111110");
});

test("a failure names the live build, and not its interim image", () => {
  const upload = { ...failedUpload(), survey: [rejecting(1)] };
  expect(outcomeOf(upload).live.map(({ image }) => image)).toEqual(["old"]);
});

test("a build is not deployed if only its assets have gone live somewhere", () => {
  const upload = { ...failedUpload(), assetsOf: "build", survey: [serverOf(1, "new"), CHECKING] };
  expect(outcomeOf(upload)).toMatchObject({ image: "build", state: "not_deployed", mayGoLive: false });
});
