/** What differs between servers while a new version comes, and what does not. */
import { expect, test } from "vitest";
import { type Finding, judged, mayBeChanging, nowhere, stalledAt } from "../../../kernel/client/audit.ts";
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";
import type { Holding, Surveyed } from "../../../kernel/client/survey.ts";

const [OLD, NEW, OTHER] = ["a", "b", "c"].map((digit) => digit.repeat(64) as ImageId) as [
  ImageId,
  ImageId,
  ImageId,
];
const [EARLY, LATE] = ["2026-12-20T10:00:00.000Z", "2026-12-20T11:00:00.000Z"];

function holds(image: ImageId, state: Holding["state"], since: string): Holding {
  return { path: "/site/current" as VPath, image, state, since };
}

function server(holdings: readonly Holding[], more: Partial<Surveyed> = {}): Surveyed {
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
    namesSilent: true,
    features: [],
    silence: null,
    isHeard: true,
    isCopy: false,
    ...more,
  };
}

const FETCHING = server([holds(NEW, "downloading", LATE)]);
const SHOWS_BEFORE = server([holds(OLD, "complete", EARLY), holds(NEW, "downloading", LATE)]);
const BEFORE = server([holds(OLD, "complete", EARLY)]);
const AFTER = server([holds(NEW, "complete", LATE)]);
const EMPTY = server([]);
const FULL = server([holds(OLD, "complete", EARLY)], {
  problems: [{ about: "space in /srv/site", what: "less than 6 MiB are free" }],
});
const wrong = (image: ImageId): Finding => ({ kind: "wrong_image", image, differences: [] });
const unlisted: Finding = { kind: "not_as_listed", detail: "" };
const corrupt: Finding = { kind: "corrupt_index", detail: "", differences: [] };

test.each([
  ["fetches what is newest, and sends what was there", FETCHING, unlisted, null, [FETCHING], "arriving"],
  ["shows the version before meanwhile", SHOWS_BEFORE, null, null, [SHOWS_BEFORE], "arriving"],
  ["shows the version before, which is expected", SHOWS_BEFORE, null, OLD, [SHOWS_BEFORE], "ok"],
  ["has not begun while others fetch", BEFORE, wrong(OLD), null, [BEFORE, FETCHING], "arriving"],
  ["has nothing yet while others fetch", EMPTY, { kind: "absent" }, NEW, [EMPTY, FETCHING], "arriving"],
  ["has the version before, and no server fetches", BEFORE, wrong(OLD), null, [BEFORE, AFTER], "wrong_image"],
  ["has what is newer than what others fetch", AFTER, wrong(NEW), null, [AFTER, BEFORE], "wrong_image"],
  ["fetches something else than is expected", FETCHING, wrong(OLD), OTHER, [FETCHING], "wrong_image"],
  ["says what keeps the image away", FULL, wrong(OLD), null, [FULL, FETCHING], "wrong_image"],
  ["sends an index that is damaged", FETCHING, corrupt, null, [FETCHING], "corrupt_index"],
  [
    "has no directory for it",
    server([], { isConfigured: false }),
    { kind: "absent" },
    null,
    [AFTER],
    "not_configured",
  ],
] as const)("a server that %s", (_, own, finding, named, all, kind) => {
  expect(judged(finding, own, named, all)?.kind ?? "ok").toBe(kind);
});

test("servers that disagree are looked at again, and those that agree are not", () => {
  expect(mayBeChanging([null, wrong(OLD)])).toBe(true);
  expect(mayBeChanging([unlisted])).toBe(true);
  expect(mayBeChanging([wrong(OLD), wrong(OLD)])).toBe(false);
  expect(mayBeChanging([wrong(OLD), { kind: "not_configured" }])).toBe(false);
  expect(mayBeChanging([null, null])).toBe(false);
  expect(mayBeChanging([null, corrupt])).toBe(false);
});

const STUCK = server(FETCHING.holdings, {
  problems: [{ about: "download /site/current", what: "nothing has arrived" }],
});

test("a download stands still where its server has a problem of that path", () => {
  expect([STUCK, FETCHING, FULL].map(stalledAt)).toEqual([NEW, null, null]);
});

test.each([
  [["absent", "not_configured", "silent"], EMPTY, "absent"],
  [["not_configured", "silent"], EMPTY, "not_configured"],
  [["absent", "arriving"], EMPTY, null],
  [["absent", null], EMPTY, null],
  [["absent"], STUCK, null],
] as const)("of the findings %j it is said that no server has the path: %#", (kinds, each, expected) => {
  const findings = kinds.map((kind): Finding | null => kind && { kind, detail: "" });
  expect(nowhere(findings.map((finding) => ({ server: each, finding })))).toBe(expected);
});
