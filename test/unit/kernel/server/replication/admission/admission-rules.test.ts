/** Tests the admission rules exhaustively against an independent decision table. */
import { expect, test } from "vitest";
import {
  type CatalogEntry,
  type PendingUpload,
  EMPTY_CATALOG_ENTRY,
} from "../../../../../../kernel/reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../../../../kernel/reconciliation/sparse-metadata.ts";
import type { ConnId, ImageId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import {
  decideAdmission,
  type AdmissionRules,
} from "../../../../../../kernel/server/replication/admission/admission-rules.ts";
import { mergeVersions, type Version } from "../../../../../../kernel/reconciliation/version.ts";
import { withProvenance } from "../../../../../../kernel/reconciliation/version-role.ts";
import type { Upload } from "../../../../../../kernel/server/state/replication/admission.ts";

const NOW = 1000;
const SKEW = 10;
const IMAGES = ["0a", "a0", "ff"] as const;
type ImageByte = (typeof IMAGES)[number];

const idOf = (image: ImageByte) => image.repeat(32) as ImageId;
const version = (timestamp: number, image: ImageByte, seed = 1): Version => ({
  timestamp,
  image: idOf(image),
  signatures: [new Uint8Array(64).fill(seed)],
});
const pendingVersion = (of: Version): PendingUpload => ({ ...of, stage: "s", mode: "append" });
const rules = (appendOnly: boolean): AdmissionRules => ({
  appendOnly,
  futureSkewMs: SKEW,
  sparse: sparseMetadataAt(new Map(), "/k/a" as VPath),
  isOnKeepList: () => false,
  hasNoSource: () => false,
});

type UploadParameters = { version: Version; mode: Upload["mode"]; oldImage: ImageId | null };
const uploadOf = ({ oldImage, ...rest }: UploadParameters): Upload => ({
  sender: { kind: "client", conn: 1 as ConnId, request: 1, oldImage },
  path: "/k/a" as VPath,
  ...rest,
});

type AdmissionCase = { entry: CatalogEntry; offer: UploadParameters; appendOnly: boolean };
/** A row of the decision table. The first row whose conditions all hold gives the expected result. */
type DecisionRow = readonly [answer: string, ...conditions: ((of: AdmissionCase) => boolean)[]];

const isAppend = (of: AdmissionCase) => of.offer.mode === "append";
const isReplace = (of: AdmissionCase) => of.offer.mode === "replace";
const isAppendOnly = (of: AdmissionCase) => of.appendOnly;
const isInFuture = (of: AdmissionCase) => of.offer.version.timestamp - NOW > SKEW;
const hasPending = (of: AdmissionCase) => of.entry.pending !== null;
const hasNoPending = (of: AdmissionCase) => of.entry.pending === null;
const hasCommitted = (of: AdmissionCase) => of.entry.committed !== null;
const matchesPending = (of: AdmissionCase) => of.entry.pending?.image === of.offer.version.image;
const matchesCommitted = (of: AdmissionCase) => of.entry.committed?.image === of.offer.version.image;
const currentVersion = (of: AdmissionCase) => of.entry.pending ?? of.entry.committed;
const isConditional = (of: AdmissionCase) => of.offer.oldImage !== null;
const failsPrecondition = (of: AdmissionCase) =>
  (currentVersion(of) ? currentVersion(of)?.image : null) !== of.offer.oldImage;
const isOlder = (of: AdmissionCase) => {
  const head = currentVersion(of);
  if (head === null) return false;
  const offered = of.offer.version;
  return offered.timestamp === head.timestamp
    ? Buffer.compare(Buffer.from(offered.image, "hex"), Buffer.from(head.image, "hex")) < 0
    : offered.timestamp < head.timestamp;
};

const isJustBefore = (of: AdmissionCase) =>
  of.offer.version.timestamp === (currentVersion(of)?.timestamp ?? 0) - 1;

const DECISION_TABLE: readonly DecisionRow[] = [
  ["dir_is_append_only", isReplace, isAppendOnly],
  ["timestamp_in_future", isInFuture],
  ["already_here pending", matchesPending],
  ["already_here committed", hasNoPending, matchesCommitted],
  ["already_uploading_different_version", isAppend, hasPending],
  ["already_exists", isAppend, hasCommitted],
  ["start append", isAppend],
  ["replace_doesnt_match_index", isConditional, failsPrecondition],
  ["taken_back", isOlder, isJustBefore],
  ["older_than_present", isOlder],
  ["already_here committed superseding", hasPending, matchesCommitted],
  ["start replace superseding", hasPending],
  ["start replace", isReplace],
];

function* generateCases(): Generator<AdmissionCase> {
  const times = [0, 1, 2, NOW + SKEW, NOW + SKEW + 1];
  const here: (Version | null)[] = [null];
  for (const image of IMAGES) here.push(version(1, image), version(2, image));
  const uploads: UploadParameters[] = [];
  for (const image of IMAGES) {
    for (const time of times) {
      for (const seed of [1, 2]) {
        uploads.push({ version: version(time, image, seed), mode: "append", oldImage: null });
        for (const old of [null, ...IMAGES]) {
          const oldImage = old === null ? null : idOf(old);
          uploads.push({ version: version(time, image, seed), mode: "replace", oldImage });
        }
      }
    }
  }
  for (const committed of here) {
    for (const pending of here) {
      const entry = {
        ...EMPTY_CATALOG_ENTRY,
        committed,
        pending: pending === null ? null : pendingVersion(pending),
      };
      for (const offer of uploads) for (const appendOnly of [false, true]) yield { entry, offer, appendOnly };
    }
  }
}

test("`decideAdmission` agrees with an independent decision table for every combination of stored state and upload", () => {
  const reached = new Map<string, number>();
  for (const testCase of generateCases()) {
    const before = JSON.stringify(testCase);
    const verdict = decideAdmission(
      testCase.entry,
      uploadOf(testCase.offer),
      rules(testCase.appendOnly),
      NOW,
    );
    if (JSON.stringify(testCase) !== before) expect(testCase).toEqual(JSON.parse(before));
    const row = DECISION_TABLE.find(([, ...conditions]) => conditions.every((holds) => holds(testCase)));
    const expected = row?.[0] ?? "no row";
    reached.set(expected, (reached.get(expected) ?? 0) + 1);
    let actual: string;
    if (verdict.kind === "refuse") actual = verdict.code;
    else {
      actual = verdict.kind === "start" ? `start ${verdict.mode}` : `already_here ${verdict.at}`;
      if (verdict.supersedes !== null) {
        expect(verdict.supersedes).toBe(testCase.entry.pending);
        actual += " superseding";
      }
    }
    if (actual !== expected) expect({ said: actual, ...testCase }).toEqual({ said: expected, ...testCase });
    if (verdict.kind === "already_here") {
      const here = testCase.entry[verdict.at] as Version;
      const { timestamp, image, signatures } = here;
      const clean = { timestamp, image, signatures };
      expect(verdict.version).toEqual(
        withProvenance(clean, mergeVersions(clean, testCase.offer.version), verdict.supersedes),
      );
      expect(verdict.changed).toBe(JSON.stringify(verdict.version) !== JSON.stringify(clean));
    }
  }
  expect(new Set(reached.keys())).toEqual(new Set(DECISION_TABLE.map(([expected]) => expected)));
});

test("uploading the same image again replaces its signatures if the timestamp is newer, merges them if equal, and changes nothing if older", () => {
  const entry: CatalogEntry = { ...EMPTY_CATALOG_ENTRY, committed: version(5, "0a", 1) };
  const submit = (timestamp: number, seed: number) =>
    decideAdmission(
      entry,
      uploadOf({ version: version(timestamp, "0a", seed), mode: "append", oldImage: null }),
      rules(true),
      NOW,
    );
  expect(submit(6, 2)).toMatchObject({ version: version(6, "0a", 2), changed: true });
  expect(submit(5, 2)).toMatchObject({
    version: { timestamp: 5, signatures: [new Uint8Array(64).fill(1), new Uint8Array(64).fill(2)] },
    changed: true,
  });
  expect(submit(5, 1)).toMatchObject({ version: version(5, "0a", 1), changed: false });
  expect(submit(4, 2)).toMatchObject({ version: version(5, "0a", 1), changed: false });
});

test("never starts a download of a version older than the current one", () => {
  let starts = 0;
  for (const { entry, offer, appendOnly } of generateCases()) {
    if (decideAdmission(entry, uploadOf(offer), rules(appendOnly), NOW).kind !== "start") continue;
    const head = entry.pending ?? entry.committed;
    if (head === null) continue;
    starts += 1;
    const { timestamp, image, signatures } = head;
    expect(mergeVersions({ timestamp, image, signatures }, offer.version)).toEqual(offer.version);
  }
  expect(starts).toBeGreaterThan(100);
});
