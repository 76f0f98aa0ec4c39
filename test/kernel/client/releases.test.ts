/** What clients take for the newest version, for the one before, and for one that can be released again. */
import { expect, test } from "vitest";
import {
  againIn,
  beforeIn,
  comingBackIn,
  newestIn,
  predecessorIn,
  releasesAt,
  rollbackTargetIn,
} from "../../../kernel/client/releases.ts";
import type { ListedVersion, Surveyed } from "../../../kernel/client/survey.ts";
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";

const PATH = "/site/current" as VPath;
const SECOND = 1_000;

function version(image: string, at: number, more: Partial<ListedVersion> = {}): ListedVersion {
  const signing = { signatures: [], payload: new Uint8Array(), key: null, comment: null };
  return {
    image: image as ImageId,
    timestamp: at,
    isPresent: false,
    isTakenBack: false,
    afterFailed: false,
    first: null,
    ...signing,
    ...more,
  };
}

/** The first of its versions is present. */
function server(
  number: number,
  versions: readonly ListedVersion[],
  arriving?: readonly [string, number],
): Surveyed {
  const address = `10.0.0.${number}:1` as Address;
  const since = (at: number): string => new Date(at).toISOString();
  return {
    address,
    addresses: [address],
    machine: String(number),
    hostname: `n${number}`,
    answered: true,
    isConfigured: true,
    holdings:
      arriving === undefined
        ? []
        : [{ path: PATH, image: arriving[0] as ImageId, since: since(arriving[1]), state: "downloading" }],
    versions: versions.map((each, at) => ({ ...each, isPresent: at === 0 })),
    refused: null,
    problems: [],
    aheadMs: null,
    namesSilent: true,
    features: [],
    silence: null,
    isHeard: true,
    isCopy: false,
  };
}

const [ONE, TWO, BAD] = [version("a", SECOND), version("b", 2 * SECOND), version("c", 3 * SECOND)];
const WAY_BACK = version("b", BAD.timestamp + 1);

function seen(...servers: readonly Surveyed[]) {
  const found = releasesAt(servers);
  const newest = newestIn(found);
  return {
    newest: newest?.image,
    before: newest === null ? null : (beforeIn(found, newest)?.image ?? null),
    again: againIn(found)?.image ?? null,
  };
}

test("a server that does not tell its versions counts by the image that it lists", () => {
  const { versions, ...old } = { ...server(3, []), versions: null };
  const lists = { path: PATH, image: TWO.image, since: "", state: "complete" } as const;
  const servers = [server(1, [TWO, ONE]), server(2, [ONE]), { ...old, versions, holdings: [lists] }];
  expect(releasesAt(servers).versions.map(({ image, shownBy }) => [image, shownBy])).toEqual([
    ["b", 2],
    ["a", 1],
  ]);
});

test("the version before is the one that was signed before, also where a server is behind", () => {
  const [ahead, behind] = [server(1, [BAD, TWO, ONE]), server(2, [TWO, ONE])];
  expect(seen(behind, ahead)).toEqual({ newest: "c", before: "b", again: "c" });
  expect(seen(ahead)).toEqual({ newest: "c", before: "b", again: null });
});

test.each([
  ["by the word of a server", { ...BAD, isTakenBack: true }],
  ["by its way back alone, as older servers show it", BAD],
])("a version that was taken back is not the one before: %s", (_, bad) => {
  const others = server(2, [WAY_BACK, ONE]);
  expect(seen(server(1, [WAY_BACK, bad, ONE]), others)).toEqual({ newest: "b", before: "a", again: "c" });
});

test("a version that is on its way is the newest one, and what servers show is the one before", () => {
  const waiting = server(2, [TWO, ONE], ["c", BAD.timestamp]);
  expect(seen(waiting)).toMatchObject({ newest: "c", before: "b" });
  // The first server of a canary release shows it already.
  expect(seen(server(1, [BAD, TWO]), waiting)).toMatchObject({ newest: "c", before: "b" });
});

test("a repair of the present version is no release", () => {
  expect(releasesAt([server(1, [TWO, ONE], ["b", TWO.timestamp])]).arriving).toBeNull();
});

test("an image counts once, with the time and the key of its first signing on any server", () => {
  const first = { timestamp: SECOND, signatures: [], payload: new Uint8Array(), key: "k", comment: "ann" };
  const back = version("a", 4 * SECOND, { first });
  const { versions } = releasesAt([server(1, [version("a", 4 * SECOND), TWO, TWO]), server(2, [back, TWO])]);
  expect(versions).toMatchObject([
    { image: "a", first: { comment: "ann" }, holders: { length: 2 } },
    { image: "b", holders: { length: 2 } },
  ]);
});

test("a version whose command has failed on each server that has it is not the one before", () => {
  const failed = { ...TWO, afterFailed: true };
  const now = version("d", 9 * SECOND);
  expect(seen(server(1, [now, failed, ONE]), server(2, [now, failed, ONE]))).toMatchObject({ before: "a" });
  expect(seen(server(1, [now, failed, ONE]), server(2, [now, TWO, ONE]))).toMatchObject({ before: "b" });
});

test("a version whose after hook failed is compared, and is a rollback target only as a last resort", () => {
  const failed = (each: ListedVersion): ListedVersion => ({ ...each, afterFailed: true });
  const choices = (...versions: readonly ListedVersion[]) => {
    const found = releasesAt([server(1, versions)]);
    const [compared, stop, rollback] = [predecessorIn, beforeIn, rollbackTargetIn].map(
      (choose) => choose(found, BAD)?.image ?? null,
    );
    return { compared, stop, rollback };
  };
  expect(choices(failed(BAD), failed(TWO), ONE)).toEqual({ compared: "b", stop: "a", rollback: "a" });
  expect(choices(failed(BAD), failed(TWO), failed(ONE))).toEqual({ compared: "b", stop: "b", rollback: "b" });
  expect(choices(BAD, failed(TWO), failed(ONE))).toEqual({ compared: "b", stop: "b", rollback: null });
  // BAD is still in flight, so the servers serve TWO.
  expect(choices(failed(TWO), failed(ONE))).toEqual({ compared: "b", stop: "b", rollback: "b" });
});

test("a version that a check keeps out everywhere can be released again as long as a server has it", () => {
  const refused = { image: "a" as ImageId, timestamp: 9 * SECOND };
  expect(seen({ ...server(1, [TWO, ONE]), refused })).toMatchObject({ newest: "b", again: "a" });
  expect(seen({ ...server(1, [TWO]), refused })).toMatchObject({ again: null });
});

test("a rollback that has not reached all servers is repeated, and not taken back", () => {
  const first = { timestamp: SECOND, signatures: [], payload: new Uint8Array(), key: null, comment: null };
  const back = version("a", 9 * SECOND, { first });
  const found = { ...releasesAt([server(1, [back, TWO])]), silent: [server(2, [])] };
  expect(comingBackIn(found, 10 * SECOND)?.image).toBe("a");
  expect(comingBackIn(found, 10_000 * SECOND)).toBeNull();
  expect(comingBackIn({ ...found, silent: [] }, 10 * SECOND)).toBeNull();
  // A server still checks it; then no server shows it yet.
  const [slow, silent] = [server(2, [TWO, ONE], ["a", back.timestamp]), [] as const];
  const isBack = (...servers: readonly Surveyed[]): string | undefined =>
    comingBackIn({ ...releasesAt(servers), silent }, 10 * SECOND)?.image;
  expect(isBack(server(1, [back, TWO]), slow)).toBe("a");
  expect(isBack(slow)).toBe("a");
  // A version that was taken back, and is released again, is no rollback.
  const again = version("c", 9 * SECOND, { first: { ...first, timestamp: BAD.timestamp } });
  expect(
    isBack(server(1, [again, WAY_BACK, ONE]), server(2, [WAY_BACK, BAD], ["c", 9 * SECOND])),
  ).toBeUndefined();
});

test("a version that a newer one has overtaken while one server tried it is not the one before", () => {
  const [now, tried] = [version("d", 9 * SECOND), version("c", 4 * SECOND)];
  const others = [2, 3, 4].map((number) => server(number, [now, TWO, ONE]));
  expect(seen(server(1, [now, tried, TWO, ONE]), ...others).before).toBe("b");
  // One server was down when it came.
  expect(
    seen(server(1, [now, TWO, ONE]), ...[2, 3].map((each) => server(each, [now, tried, TWO]))).before,
  ).toBe("c");
});

test("a version that was taken back can be released again, also after a rollback, until a newer upload comes", () => {
  const first = { timestamp: SECOND, signatures: [], payload: new Uint8Array(), key: null, comment: null };
  const [back, bad] = [version("a", 9 * SECOND, { first }), { ...BAD, isTakenBack: true }];
  expect(seen(server(1, [back, WAY_BACK, bad])).again).toBe("c");
  expect(seen(server(1, [version("d", 9 * SECOND), WAY_BACK, bad])).again).toBeNull();
});

test("after a failed canary release a rollback goes on to the version before, also while a server is down", () => {
  const first = { timestamp: SECOND, signatures: [], payload: new Uint8Array(), key: null, comment: null };
  const found = { ...releasesAt([server(1, [{ ...WAY_BACK, first }, BAD])]), silent: [server(2, [])] };
  expect(comingBackIn(found, 10 * SECOND)).toBeNull();
});
