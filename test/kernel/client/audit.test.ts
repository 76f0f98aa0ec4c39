/** Tests how an audit distinguishes real differences between servers from a rollout in progress. */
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
    reportsSilentPeers: true,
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
  [
    "downloads the newest image and still sends the old one",
    FETCHING,
    unlisted,
    null,
    [FETCHING],
    "arriving",
  ],
  ["lists the previous version during the download", SHOWS_BEFORE, null, null, [SHOWS_BEFORE], "arriving"],
  ["lists the previous version, which the user expects", SHOWS_BEFORE, null, OLD, [SHOWS_BEFORE], "ok"],
  ["has not started while others are downloading", BEFORE, wrong(OLD), null, [BEFORE, FETCHING], "arriving"],
  [
    "has no image yet while others are downloading",
    EMPTY,
    { kind: "absent" },
    NEW,
    [EMPTY, FETCHING],
    "arriving",
  ],
  [
    "has the previous version while no server is downloading",
    BEFORE,
    wrong(OLD),
    null,
    [BEFORE, AFTER],
    "wrong_image",
  ],
  ["has a newer image than the others", AFTER, wrong(NEW), null, [AFTER, BEFORE], "wrong_image"],
  ["downloads an image other than the expected one", FETCHING, wrong(OLD), OTHER, [FETCHING], "wrong_image"],
  ["reports a problem that blocks the download", FULL, wrong(OLD), null, [FULL, FETCHING], "wrong_image"],
  ["sends a corrupted index", FETCHING, corrupt, null, [FETCHING], "corrupt_index"],
  [
    "is not configured for the path",
    server([], { isConfigured: false }),
    { kind: "absent" },
    null,
    [AFTER],
    "not_configured",
  ],
] as const)("classifies a server that %s", (_, own, finding, named, all, kind) => {
  expect(judged(finding, own, named, all)?.kind ?? "ok").toBe(kind);
});

test("rechecks servers only if they disagree or one of them is switching versions", () => {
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

test("treats a download as stalled when its server reports a problem for that path", () => {
  expect([STUCK, FETCHING, FULL].map(stalledAt)).toEqual([NEW, null, null]);
});

test.each([
  [["absent", "not_configured", "silent"], EMPTY, "absent"],
  [["not_configured", "silent"], EMPTY, "not_configured"],
  [["absent", "arriving"], EMPTY, null],
  [["absent", null], EMPTY, null],
  [["absent"], STUCK, null],
] as const)(
  "decides from the findings %j whether the path is absent everywhere (case %#)",
  (kinds, each, expected) => {
    const findings = kinds.map((kind): Finding | null => kind && { kind, detail: "" });
    expect(nowhere(findings.map((finding) => ({ server: each, finding })))).toBe(expected);
  },
);
