/** Tests how an audit distinguishes real differences between servers from a rollout in progress. */
import { expect, test } from "vitest";
import {
  type AuditFinding,
  adjustFinding,
  auditServerIndex,
  chooseExpectedImage,
  findImageOfBuild,
  resultForRelayedServer,
  mayBeChanging,
  reasonNothingToAudit,
  stalledImageOf,
} from "../../../../../kernel/client/survey/audit.ts";
import type { Address, ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";
import type { ServerHolding, SurveyedServer } from "../../../../../kernel/client/survey/survey.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";

const [OLD, NEW, OTHER] = ["a", "b", "c"].map((digit) => digit.repeat(64) as ImageId) as [
  ImageId,
  ImageId,
  ImageId,
];
const [EARLY, LATE] = ["2026-12-20T10:00:00.000Z", "2026-12-20T11:00:00.000Z"];

function holding(image: ImageId, state: ServerHolding["state"], since: string): ServerHolding {
  return { path: "/site/current" as VPath, image, state, since };
}

function server(holdings: readonly ServerHolding[], overrides: Partial<SurveyedServer> = {}): SurveyedServer {
  return {
    address: "10.0.0.1:1" as Address,
    addresses: ["10.0.0.1:1" as Address],
    machine: null,
    hostname: null,
    answered: true,
    isConfigured: true,
    holdings,
    versions: null,
    refused: null,
    problems: [],
    aheadMs: null,
    reportsSilentPeers: true,
    features: [],
    silence: null,
    isHeard: true,
    isCopy: false,
    ...overrides,
  };
}

const DOWNLOADING = server([holding(NEW, "downloading", LATE)]);
const OLD_AND_DOWNLOADING = server([holding(OLD, "complete", EARLY), holding(NEW, "downloading", LATE)]);
const HAS_OLD = server([holding(OLD, "complete", EARLY)]);
const HAS_NEW = server([holding(NEW, "complete", LATE)]);
const EMPTY = server([]);
const DISK_FULL = server([holding(OLD, "complete", EARLY)], {
  problems: [{ about: "space in /srv/site", what: "less than 6 MiB are free" }],
});
const wrongImage = (image: ImageId): AuditFinding => ({ kind: "wrong_image", image, differences: [] });
const unlisted: AuditFinding = { kind: "not_as_listed", detail: "" };
const corrupt: AuditFinding = { kind: "corrupt_index", detail: "", differences: [] };

test.each([
  [
    "downloads the newest image and still sends the old one",
    DOWNLOADING,
    unlisted,
    null,
    [DOWNLOADING],
    "arriving",
  ],
  [
    "lists the previous version during the download",
    OLD_AND_DOWNLOADING,
    null,
    null,
    [OLD_AND_DOWNLOADING],
    "arriving",
  ],
  [
    "lists the previous version, which the user expects",
    OLD_AND_DOWNLOADING,
    null,
    OLD,
    [OLD_AND_DOWNLOADING],
    "ok",
  ],
  [
    "has not started while others are downloading",
    HAS_OLD,
    wrongImage(OLD),
    null,
    [HAS_OLD, DOWNLOADING],
    "arriving",
  ],
  [
    "has no image yet while others are downloading",
    EMPTY,
    { kind: "absent" },
    NEW,
    [EMPTY, DOWNLOADING],
    "arriving",
  ],
  [
    "has the previous version while no server is downloading",
    HAS_OLD,
    wrongImage(OLD),
    null,
    [HAS_OLD, HAS_NEW],
    "wrong_image",
  ],
  ["has a newer image than the others", HAS_NEW, wrongImage(NEW), null, [HAS_NEW, HAS_OLD], "wrong_image"],
  [
    "downloads an image other than the expected one",
    DOWNLOADING,
    wrongImage(OLD),
    OTHER,
    [DOWNLOADING],
    "wrong_image",
  ],
  [
    "reports a problem that blocks the download",
    DISK_FULL,
    wrongImage(OLD),
    null,
    [DISK_FULL, DOWNLOADING],
    "wrong_image",
  ],
  ["sends a corrupted index", DOWNLOADING, corrupt, null, [DOWNLOADING], "corrupt_index"],
  [
    "is not configured for the path",
    server([], { isConfigured: false }),
    { kind: "absent" },
    null,
    [HAS_NEW],
    "not_configured",
  ],
] as const)(
  "an audit reports the expected finding for a server that %s",
  (_, own, finding, expectedImage, all, kind) => {
    expect(adjustFinding(finding, own, expectedImage, all)?.kind ?? "ok").toBe(kind);
  },
);

test("an audit rechecks the servers only if they disagree or one of them is switching versions", () => {
  expect(mayBeChanging([null, wrongImage(OLD)])).toBe(true);
  expect(mayBeChanging([unlisted])).toBe(true);
  expect(mayBeChanging([wrongImage(OLD), wrongImage(OLD)])).toBe(false);
  expect(mayBeChanging([wrongImage(OLD), { kind: "not_configured" }])).toBe(false);
  expect(mayBeChanging([null, null])).toBe(false);
  expect(mayBeChanging([null, corrupt])).toBe(false);
});

const STALLED = server(DOWNLOADING.holdings, {
  problems: [{ about: "download /site/current", what: "nothing has arrived" }],
});

test("treats a download as stalled when its server reports a problem for that path", () => {
  expect([STALLED, DOWNLOADING, DISK_FULL].map(stalledImageOf)).toEqual([NEW, null, null]);
});

test.each([
  [["absent", "not_configured", "silent"], EMPTY, "absent"],
  [["not_configured", "silent"], EMPTY, "not_configured"],
  [["absent", "arriving"], EMPTY, null],
  [["absent", null], EMPTY, null],
  [["absent"], STALLED, null],
] as const)(
  "an audit with the per-server findings %j has nothing to check only if no server has the path (case %#)",
  (kinds, each, expected) => {
    const findings = kinds.map((kind): AuditFinding | null => kind && { kind, detail: "" });
    expect(reasonNothingToAudit(findings.map((finding) => ({ server: each, finding })))).toBe(expected);
  },
);

function readOf(image: ImageId, timestamp = 0, signers: readonly string[] = [], file = "a") {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/");
  addFile(builder, file, false, 0);
  return { ok: true, index: { ...build(builder), image }, provenance: { timestamp, signers } };
}

test.each([
  ["a trusted signature", readOf(NEW, 1, ["a"]), readOf(OLD, 2)],
  ["a later signature, however many keys made the other", readOf(NEW, 2, ["a"]), readOf(OLD, 1, ["a", "b"])],
  ["the smaller ID", readOf(NEW, 1), readOf(OTHER, 1)],
  ["a valid index", readOf(NEW), { ok: false }],
])("expects the image with %s", (_, winner, loser) => {
  for (const results of [
    [winner, loser],
    [loser, winner],
  ])
    expect(chooseExpectedImage(results)?.image).toBe(NEW);
});

test("accepts another image with the same files only in place of a build", () => {
  const expected = { image: OLD, index: readOf(OLD).index, isBuild: true };
  const results = [{ ok: false }, readOf(NEW), readOf(OTHER, 9, [], "b")];
  expect(findImageOfBuild(expected, results)).toMatchObject({ image: NEW, isBuild: false });
  for (const fields of [{ isBuild: false }, { index: null }])
    expect(findImageOfBuild({ ...expected, ...fields }, results)).toBeNull();
});

test.each([
  ["nothing_there", "d", { kind: "absent" }],
  ["not_signed", "d", { kind: "not_signed" }],
  ["not_as_listed", "", unlisted],
  ["index_invalid", "", corrupt],
  ["deadline", "", { kind: "silent", detail: "deadline" }],
  ["deadline", "d", { kind: "silent", detail: "d" }],
])("turns the read error %s into a finding", (code, detail, finding) => {
  expect(auditServerIndex({ image: OLD, index: null }, { ok: false, code, detail })).toEqual(finding);
});

test("never audits a server that is relayed or misrouted", () => {
  const routes = [{}, { relayedBy: "10.0.0.2:1" }, { isMisrouted: true }];
  expect(routes.map((route) => resultForRelayedServer(server([], route))?.ok)).toEqual([
    undefined,
    false,
    false,
  ]);
});

test.each(["complete", "downloading"])("does not pass a %s copy whose files are unverified", (state) => {
  const restored = server([{ ...holding(NEW, state, LATE), isVerifying: true }]);
  expect(adjustFinding(null, restored, NEW, [restored, HAS_NEW])).toMatchObject({ kind: "arriving" });
  expect(adjustFinding(null, HAS_NEW, NEW, [restored, HAS_NEW])).toBeNull();
});

test("does not call a path absent if its server may have files there", () => {
  const unreadable = server([], { problems: [{ about: "state of /site/a", what: "", since: "" }] });
  expect(adjustFinding({ kind: "absent" }, unreadable, NEW, [unreadable, HAS_NEW])).toEqual({
    kind: "unknown",
  });
});
