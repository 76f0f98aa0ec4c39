/** Tests the admission rules exhaustively against an independent decision table. */
import { expect, test } from "vitest";
import { type Entry, type Promised, NOTHING } from "../../../kernel/catalog/catalog.ts";
import { rareAt } from "../../../kernel/catalog/rare.ts";
import type { ConnId, ImageId, VPath } from "../../../kernel/ids.ts";
import { judge, type Rules } from "../../../kernel/publish/judge.ts";
import { mergeVersions, signedAgain, type Version } from "../../../kernel/catalog/version.ts";
import type { Upload } from "../../../kernel/publish/state.ts";

const NOW = 1000;
const SKEW = 10;
const IMAGES = ["0a", "a0", "ff"] as const;
type Letter = (typeof IMAGES)[number];

const idOf = (image: Letter) => image.repeat(32) as ImageId;
const version = (timestamp: number, image: Letter, seed = 1): Version => ({
  timestamp,
  image: idOf(image),
  signatures: [new Uint8Array(64).fill(seed)],
});
const promised = (of: Version): Promised => ({ ...of, stage: "s", mode: "append" });
const rules = (appendOnly: boolean): Rules => ({
  appendOnly,
  futureSkewMs: SKEW,
  sparse: rareAt(new Map(), "/k/a" as VPath),
  isOnKeepList: () => false,
  hasNoSource: () => false,
});

type Asked = { version: Version; mode: Upload["mode"]; oldImage: ImageId | null };
const uploadOf = ({ oldImage, ...rest }: Asked): Upload => ({
  origin: { kind: "client", conn: 1 as ConnId, request: 1, oldImage },
  path: "/k/a" as VPath,
  ...rest,
});

type Case = { entry: Entry; offer: Asked; appendOnly: boolean };
/** A row of the decision table. The first row whose conditions all hold gives the expected result. */
type Row = readonly [answer: string, ...conditions: ((of: Case) => boolean)[]];

const isAppend = (of: Case) => of.offer.mode === "append";
const isReplace = (of: Case) => of.offer.mode === "replace";
const onlyAppends = (of: Case) => of.appendOnly;
const tooFar = (of: Case) => of.offer.version.timestamp - NOW > SKEW;
const running = (of: Case) => of.entry.pending !== null;
const idle = (of: Case) => of.entry.pending === null;
const inPlace = (of: Case) => of.entry.committed !== null;
const runningSame = (of: Case) => of.entry.pending?.image === of.offer.version.image;
const inPlaceSame = (of: Case) => of.entry.committed?.image === of.offer.version.image;
const present = (of: Case) => of.entry.pending ?? of.entry.committed;
const conditional = (of: Case) => of.offer.oldImage !== null;
const otherThanAsked = (of: Case) => (present(of) ? present(of)?.image : null) !== of.offer.oldImage;
const behind = (of: Case) => {
  const head = present(of);
  if (head === null) return false;
  const offered = of.offer.version;
  return offered.timestamp === head.timestamp
    ? Buffer.compare(Buffer.from(offered.image, "hex"), Buffer.from(head.image, "hex")) < 0
    : offered.timestamp < head.timestamp;
};

const isJustBefore = (of: Case) => of.offer.version.timestamp === (present(of)?.timestamp ?? 0) - 1;

const TABLE: readonly Row[] = [
  ["dir_is_append_only", isReplace, onlyAppends],
  ["timestamp_in_future", tooFar],
  ["already_here promised", runningSame],
  ["already_here committed", idle, inPlaceSame],
  ["already_uploading_different_version", isAppend, running],
  ["already_exists", isAppend, inPlace],
  ["start append", isAppend],
  ["replace_doesnt_match_index", conditional, otherThanAsked],
  ["taken_back", behind, isJustBefore],
  ["older_than_present", behind],
  ["already_here committed superseding", running, inPlaceSame],
  ["start replace superseding", running],
  ["start replace", isReplace],
];

function* cases(): Generator<Case> {
  const times = [0, 1, 2, NOW + SKEW, NOW + SKEW + 1];
  const here: (Version | null)[] = [null];
  for (const image of IMAGES) here.push(version(1, image), version(2, image));
  const wants: Asked[] = [];
  for (const image of IMAGES) {
    for (const time of times) {
      for (const seed of [1, 2]) {
        wants.push({ version: version(time, image, seed), mode: "append", oldImage: null });
        for (const old of [null, ...IMAGES]) {
          const oldImage = old === null ? null : idOf(old);
          wants.push({ version: version(time, image, seed), mode: "replace", oldImage });
        }
      }
    }
  }
  for (const committed of here) {
    for (const running of here) {
      const entry = { ...NOTHING, committed, pending: running === null ? null : promised(running) };
      for (const offer of wants) for (const appendOnly of [false, true]) yield { entry, offer, appendOnly };
    }
  }
}

test("decides every combination as the decision table does, without modifying its input", () => {
  const reached = new Map<string, number>();
  for (const one of cases()) {
    const before = JSON.stringify(one);
    const verdict = judge(one.entry, uploadOf(one.offer), rules(one.appendOnly), NOW);
    if (JSON.stringify(one) !== before) expect(one).toEqual(JSON.parse(before));
    const row = TABLE.find(([, ...conditions]) => conditions.every((holds) => holds(one)));
    const answer = row?.[0] ?? "no row";
    reached.set(answer, (reached.get(answer) ?? 0) + 1);
    let said: string;
    if (verdict.kind === "refuse") said = verdict.code;
    else {
      said = verdict.kind === "start" ? `start ${verdict.mode}` : `already_here ${verdict.at}`;
      if (verdict.supersedes !== null) {
        expect(verdict.supersedes).toBe(one.entry.pending);
        said += " superseding";
      }
    }
    if (said !== answer) expect({ said, ...one }).toEqual({ said: answer, ...one });
    if (verdict.kind === "already_here") {
      const here = one.entry[verdict.at] as Version;
      const { timestamp, image, signatures } = here;
      const clean = { timestamp, image, signatures };
      expect(verdict.version).toEqual(signedAgain(clean, mergeVersions(clean, one.offer.version)));
      expect(verdict.changed).toBe(JSON.stringify(verdict.version) !== JSON.stringify(clean));
    }
  }
  expect(new Set(reached.keys())).toEqual(new Set(TABLE.map(([answer]) => answer)));
});

test("replaces an image's signatures with newer ones, merges those of the same timestamp and ignores older ones", () => {
  const entry: Entry = { ...NOTHING, committed: version(5, "0a", 1) };
  const ask = (timestamp: number, seed: number) =>
    judge(
      entry,
      uploadOf({ version: version(timestamp, "0a", seed), mode: "append", oldImage: null }),
      rules(true),
      NOW,
    );
  expect(ask(6, 2)).toMatchObject({ version: version(6, "0a", 2), changed: true });
  expect(ask(5, 2)).toMatchObject({
    version: { timestamp: 5, signatures: [new Uint8Array(64).fill(1), new Uint8Array(64).fill(2)] },
    changed: true,
  });
  expect(ask(5, 1)).toMatchObject({ version: version(5, "0a", 1), changed: false });
  expect(ask(4, 2)).toMatchObject({ version: version(5, "0a", 1), changed: false });
});

test("never starts a download of a version older than the current one", () => {
  let starts = 0;
  for (const { entry, offer, appendOnly } of cases()) {
    if (judge(entry, uploadOf(offer), rules(appendOnly), NOW).kind !== "start") continue;
    const head = entry.pending ?? entry.committed;
    if (head === null) continue;
    starts += 1;
    const { timestamp, image, signatures } = head;
    expect(mergeVersions({ timestamp, image, signatures }, offer.version)).toEqual(offer.version);
  }
  expect(starts).toBeGreaterThan(100);
});
