/** Tests how a client reads a server's history page, and folds the images of a release. */
import { expect, test } from "vitest";
import { foldReleases } from "../../../../../kernel/client/survey/fold-releases.ts";
import {
  parseListedVersions,
  parseUnchangedSince,
} from "../../../../../kernel/client/survey/history-page.ts";

const image = "a".repeat(64);
const signature = "ssh-ed25519 AQID";
const parse = (row, page) =>
  parseListedVersions({ versions: [null, { image: "x" }, { image, ...row }], ...page }, "/k/a")[0];
const [VALID, REVOKED, PRESENT] = [{ signature }, { signature, is_authorised: false }, { state: "present" }];

test.each([
  [{ taken_back: true }, {}, { isTakenBack: true }],
  [{ after_failed: true }, {}, { afterFailed: true }],
  [{ after_pending: true }, {}, { isAfterPending: true }],
  [{ rejected: true }, {}, { isRejected: true }],
  [{ unverified: false, role: "cancel" }, {}, { isUnverified: false, role: "cancel" }],
  [{ release: image, derived: true }, {}, { release: { id: image, isDerived: true } }],
  [{ canary_steps: [["a"]] }, {}, { canarySteps: [["a"]] }],
  ...[[], [1], "a"].map((step) => [{ canary_steps: [["a"], step], unverified: 1, role: "x" }, {}, {}]),
  [PRESENT, { live_ms: 0 }, { isPresent: true, liveMs: 0 }],
  ...[-1, "1"].map((live_ms) => [PRESENT, { live_ms }, { isPresent: true }]),
  [{}, { live_ms: 1, ...REVOKED }, {}],
  [
    { ...PRESENT, first: [] },
    REVOKED,
    { isPresent: true, isRevoked: true, first: expect.objectContaining({ isRevoked: false }) },
  ],
  [{ signatures: [VALID, REVOKED] }, {}, {}],
  [{ signatures: [REVOKED], author: [REVOKED] }, {}, { isRevoked: true }],
  [
    { author: [REVOKED] },
    {},
    { isRevoked: true, revokedAuthor: expect.objectContaining({ isRevoked: true }) },
  ],
  [{ key: "old", key_comment: "c" }, {}, { signers: [{ key: "old", comment: "c", isRevoked: false }] }],
  [
    { key: "old", signatures: [VALID, { key: "k", ...REVOKED }] },
    {},
    { signers: [{ key: "k", comment: null, isRevoked: true }] },
  ],
])("reads the valid fields of the row %j on the page %j", (row, page, fields) => {
  const flags = { isPresent: false, isTakenBack: false, afterFailed: false, isRevoked: false };
  const signing = {
    timestamp: 0,
    signatures: (row.signatures ?? []).map(() => Uint8Array.of(1, 2, 3)),
    signers: [],
    payload: expect.anything(),
    first: null,
  };
  expect(parse(row, page)).toEqual({ image, ...flags, ...signing, ...fields });
});

test("converts the age of a path to the client's clock", () => {
  expect([3, "3"].map((unchanged_ms) => parseUnchangedSince({ unchanged_ms }, 10))).toEqual([7, null]);
});

const BUILD = { image: "build", release: { id: "r", isDerived: false }, shownBy: 0 };
const DERIVED = { image: "derived", release: { id: "r", isDerived: true }, shownBy: 1 };

test.each([false, true])(
  "a derived image inherits the author and the revocation (%s) of its build",
  (isRevoked) => {
    const [live, source] = [
      { ...DERIVED, isPresent: true },
      { ...BUILD, isRevoked },
    ];
    expect(foldReleases([source, live])).toEqual([
      {
        ...live,
        aliases: ["build"],
        source,
        first: source,
        ...(isRevoked && { isRevoked, revokedAuthor: source }),
      },
    ]);
  },
);

test("a live build stands for its release, even while a server shows a derived image", () => {
  const live = { ...BUILD, isPresent: true };
  expect(foldReleases([DERIVED, live])).toEqual([{ ...live, aliases: ["derived"] }]);
});

test.each([
  [{ isRevoked: true }, {}],
  [{ isPresent: true }, { shownBy: 1 }],
])("does not fold a derived image with %j and a build with %j", (derived, build) => {
  const versions = [
    { ...DERIVED, ...derived },
    { ...BUILD, ...build },
  ];
  expect(foldReleases(versions)).toEqual(versions);
});
