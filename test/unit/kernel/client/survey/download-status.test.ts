/** Tests that the committed version of a path stays visible to clients while a newer version is downloading. */
import { expect, test } from "vitest";
import { parseReportedDownload } from "../../../../../kernel/client/survey/download-status.ts";
import type { MonoMs, UnixMs } from "../../../../../kernel/core/model/ids.ts";
import { isJsonObject } from "../../../../../kernel/boundary/status/status-page-parser.ts";
import { statusPage } from "../../../../../kernel/server/monitoring/status/status.ts";
import { createSurvey, step, surveyResults } from "../../../../../kernel/client/survey/survey.ts";
import { fromBase64, toBase64, utf8Encode } from "../../../../../kernel/core/base/text.ts";
import { versionOf } from "../../../../../kernel/reconciliation/version.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  pathOf,
  type Rig,
  stateOf,
  START_WALL_MS,
} from "../../node-rig.ts";

const PATH = pathOf("a");
const [OLD, NEW] = [imageOf(1), imageOf(2)];

/** Returns a server that has committed the old image and has a pending upload of the new one. */
function rigWithPendingUpload(): Rig {
  const rig = createRig();
  rig.start([foundImage(PATH, stateOf(OLD, START_WALL_MS - 1_000))]);
  rig.open(2);
  rig.upload(2, 1, "a", NEW);
  rig.done("put_promise");
  return rig;
}

test("the downloads page includes the currently committed version with its signatures", () => {
  const { node } = rigWithPendingUpload();
  const page = statusPage(node, "/downloading/");
  if (!isJsonObject(page)) throw new Error("a page is an object");
  const download = parseReportedDownload(page, PATH);
  expect(download?.image).toBe(NEW);
  expect(versionOf(download?.committed ?? stateOf(NEW))).toMatchObject({
    image: OLD,
    timestamp: START_WALL_MS - 1_000,
  });
  expect(parseReportedDownload(page, pathOf("b"))).toBeNull();
});

test("the `/downloading/` page gives the committed version as null for a new path, and a 0.6.12 page leaves it unknown", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  rig.upload(2, 1, "a", NEW);
  rig.done("put_promise");
  const page = statusPage(rig.node, "/downloading/");
  expect(isJsonObject(page) && parseReportedDownload(page, PATH)).toEqual({
    image: NEW,
    committed: null,
    hasSource: true,
    hold: null,
  });
  const legacyPage = { [PATH]: { image_id: NEW, mask: 0, stalled: false, source: true } };
  expect(parseReportedDownload(legacyPage, PATH)).toEqual({
    image: NEW,
    committed: undefined,
    hasSource: true,
    hold: null,
  });
});

/** Surveys one server, whose state `nodeFor` returns for each requested page. */
function surveyHoldings(nodeFor: (page: string) => Rig["node"]) {
  const now = { mono: 0 as MonoMs, wall: 0 as UnixMs };
  const survey = createSurvey({ path: PATH, entryPoints: ["n0"], deadlineMs: 1_000 }, now);
  let effects = step(survey, { kind: "wake" }, now);
  for (let rounds = 0; rounds < 5; rounds++)
    effects = effects.flatMap((effect) => {
      if (effect.kind === "resolve")
        return step(survey, { kind: "resolved", op: effect.op, addresses: [addressOf(9)] }, now);
      if (effect.kind !== "http_get") return [];
      const body = utf8Encode(JSON.stringify(statusPage(nodeFor(effect.path), effect.path)));
      return step(survey, { kind: "http_got", op: effect.op, body }, now);
    });
  return surveyResults(survey)[0]?.holdings;
}

const UPDATING = [
  { path: PATH, image: OLD, state: "complete" },
  { path: PATH, image: NEW, state: "downloading" },
];

test("a survey reports the old version as complete and the new version as downloading", () => {
  const { node } = rigWithPendingUpload();
  expect(surveyHoldings(() => node)).toMatchObject(UPDATING);
});

test("a survey does not report a version as complete whose download starts just before the listing is served", () => {
  const idle = createRig();
  idle.start([foundImage(PATH, stateOf(OLD, START_WALL_MS - 1_000))]);
  let { node } = idle;
  const holdings = surveyHoldings((page) => {
    if (page.startsWith("/list-dir/")) ({ node } = rigWithPendingUpload());
    return node;
  });
  expect(holdings).toMatchObject(UPDATING);
});

test("round-trips base64 and rejects malformed input", () => {
  for (let length = 0; length < 70; length++) {
    const bytes = Uint8Array.from({ length }, (_, at) => at * 37 + length);
    expect(fromBase64(toBase64(bytes))).toEqual(bytes);
  }
  for (const wrong of ["a", "ab", "abc", "a===", "ab=d", "ab-_", "abcd="])
    expect(fromBase64(wrong)).toBeNull();
});
