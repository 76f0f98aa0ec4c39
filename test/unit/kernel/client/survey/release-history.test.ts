/**
 * Tests how a client derives the newest version, the previous version and the version to re-release from the histories
 * of several servers.
 */
import { expect, test } from "vitest";
import {
  findPredecessor,
  hasSucceeded,
  mergeReleaseHistories,
  newestReleaseIn,
} from "../../../../../kernel/client/survey/release-history.ts";
import {
  chooseRollbackTarget,
  chooseRolloutFallback,
  chooseReturnTarget,
  findSkippedVersions,
  findUnfinishedRollback,
  findVersionToRerelease,
  planRollback,
} from "../../../../../kernel/client/survey/release-plan.ts";
import type { ListedVersion, SurveyedServer } from "../../../../../kernel/client/survey/survey.ts";
import type { Address, ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";

const PATH = "/site/current" as VPath;
const SECOND_MS = 1_000;

function version(image: string, at: number, overrides: Partial<ListedVersion> = {}): ListedVersion {
  const signing = { signatures: [], payload: new Uint8Array(), signers: [], isRevoked: false };
  return {
    image: image as ImageId,
    timestamp: at,
    isPresent: false,
    isTakenBack: false,
    afterFailed: false,
    first: null,
    ...signing,
    ...overrides,
  };
}

/** Builds a survey result for a server that currently serves the first of `versions`. */
function server(
  number: number,
  versions: readonly ListedVersion[],
  arriving?: readonly [string, number],
): SurveyedServer {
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
    reportsSilentPeers: true,
    features: [],
    silence: null,
    isHeard: true,
    isCopy: false,
  };
}

const [ONE, TWO, BAD] = [version("a", SECOND_MS), version("b", 2 * SECOND_MS), version("c", 3 * SECOND_MS)];
const PRE_SIGNED_ROLLBACK = version("b", BAD.timestamp + 1);

function summarise(...servers: readonly SurveyedServer[]) {
  const found = mergeReleaseHistories(servers);
  const newest = newestReleaseIn(found);
  return {
    newest: newest?.image,
    before: newest === null ? null : (chooseReturnTarget(found, "stop", newest)?.image ?? null),
    again: findVersionToRerelease(found)?.image ?? null,
  };
}

test("the merged release history counts the current image of a server that reports no version history", () => {
  const { versions, ...old } = { ...server(3, []), versions: null };
  const lists = { path: PATH, image: TWO.image, since: "", state: "complete" } as const;
  const servers = [server(1, [TWO, ONE]), server(2, [ONE]), { ...old, versions, holdings: [lists] }];
  expect(mergeReleaseHistories(servers).versions.map(({ image, shownBy }) => [image, shownBy])).toEqual([
    ["b", 2],
    ["a", 1],
  ]);
});

test("picks the previous version by signing time, even when a server lags behind", () => {
  const [ahead, behind] = [server(1, [BAD, TWO, ONE]), server(2, [TWO, ONE])];
  expect(summarise(behind, ahead)).toEqual({ newest: "c", before: "b", again: "c" });
  expect(summarise(ahead)).toEqual({ newest: "c", before: "b", again: null });
});

test("a repeated rollout retries the reverted version, although the hook of its rollback failed too", () => {
  const others = server(2, [PRE_SIGNED_ROLLBACK, ONE]);
  const failed = mergeReleaseHistories([
    server(1, [{ ...PRE_SIGNED_ROLLBACK, afterFailed: true }, BAD]),
    others,
  ]);
  expect(findVersionToRerelease(failed, true)?.image).toBe("c");
  expect(findVersionToRerelease(failed)?.image).toBe("b");
  const unfinished = mergeReleaseHistories([server(1, [BAD, TWO]), others]);
  expect(findVersionToRerelease(unfinished, true)?.image).toBe("b");
});

test.each([
  ["a server marks it as rolled back", { ...BAD, isTakenBack: true }],
  ["only its pre-signed rollback is listed, as on older servers", BAD],
])("the release history never picks a rolled-back version as the previous version when %s", (_, bad) => {
  const others = server(2, [PRE_SIGNED_ROLLBACK, ONE]);
  expect(summarise(server(1, [PRE_SIGNED_ROLLBACK, bad, ONE]), others)).toEqual({
    newest: "b",
    before: "a",
    again: "c",
  });
});

test("the release history treats a version that is still downloading as the newest, and the live version as the previous one", () => {
  const waiting = server(2, [TWO, ONE], ["c", BAD.timestamp]);
  expect(summarise(waiting)).toMatchObject({ newest: "c", before: "b" });
  // The first server of a canary release already serves the new version.
  expect(summarise(server(1, [BAD, TWO]), waiting)).toMatchObject({ newest: "c", before: "b" });
});

test("does not treat a repair of the current version as a new release", () => {
  expect(mergeReleaseHistories([server(1, [TWO, ONE], ["b", TWO.timestamp])]).arriving).toBeNull();
});

test("the merged release history lists each image once, with the time and key of its earliest signature on any server", () => {
  const first = { ...ONE, signers: [{ key: "k", comment: "ann", isRevoked: false }] };
  const rollback = version("a", 4 * SECOND_MS, { first });
  const { versions } = mergeReleaseHistories([
    server(1, [version("a", 4 * SECOND_MS), TWO, TWO]),
    server(2, [rollback, TWO]),
  ]);
  expect(versions).toMatchObject([
    { image: "a", first: { signers: [{ comment: "ann" }] }, holders: { length: 2 } },
    { image: "b", holders: { length: 2 } },
  ]);
});

test("does not pick a version as the previous one if its after hook failed on every server that has it", () => {
  const failed = { ...TWO, afterFailed: true };
  const now = version("d", 9 * SECOND_MS);
  expect(summarise(server(1, [now, failed, ONE]), server(2, [now, failed, ONE]))).toMatchObject({
    before: "a",
  });
  expect(summarise(server(1, [now, failed, ONE]), server(2, [now, TWO, ONE]))).toMatchObject({ before: "b" });
});

test("a version whose `after` hook failed still counts as the predecessor, but is the rollback target only as a last resort", () => {
  const failed = (each: ListedVersion): ListedVersion => ({ ...each, afterFailed: true });
  const choices = (...versions: readonly ListedVersion[]) => {
    const found = mergeReleaseHistories([server(1, versions)]);
    const [compared, stop, rollback] = [
      findPredecessor(found, BAD),
      chooseReturnTarget(found, "stop", BAD),
      chooseReturnTarget(found, "rollback", BAD),
    ].map((chosen) => chosen?.image ?? null);
    return { compared, stop, rollback };
  };
  expect(choices(failed(BAD), failed(TWO), ONE)).toEqual({ compared: "b", stop: "a", rollback: "a" });
  expect(choices(failed(BAD), failed(TWO), failed(ONE))).toEqual({ compared: "b", stop: "b", rollback: "b" });
  expect(choices(BAD, failed(TWO), failed(ONE))).toEqual({ compared: "b", stop: "b", rollback: null });
  // `BAD` is still in flight, so the servers serve `TWO`.
  expect(choices(failed(TWO), failed(ONE))).toEqual({ compared: "b", stop: "b", rollback: "b" });
});

test("a version that a `check` hook rejected can be released again as long as a server retains it", () => {
  const refused = { image: "a" as ImageId, timestamp: 9 * SECOND_MS };
  expect(summarise({ ...server(1, [TWO, ONE]), refused })).toMatchObject({ newest: "b", again: "a" });
  expect(summarise({ ...server(1, [TWO]), refused })).toMatchObject({ again: null });
});

test("a recent rollback that has not reached every server counts as unfinished, so that another rollback repeats it instead of undoing it", () => {
  const first = {
    timestamp: SECOND_MS,
    signatures: [],
    payload: new Uint8Array(),
    signers: [],
    isRevoked: false,
  };
  const rollback = version("a", 9 * SECOND_MS + 1, { first });
  const found = { ...mergeReleaseHistories([server(1, [rollback, TWO])]), silent: [server(2, [])] };
  expect(findUnfinishedRollback(found, 10 * SECOND_MS)?.image).toBe("a");
  expect(findUnfinishedRollback(found, 10_000 * SECOND_MS)).toBeNull();
  expect(findUnfinishedRollback({ ...found, silent: [] }, 10 * SECOND_MS)).toBeNull();
  // First one server is still checking the rollback; then no server serves it yet.
  const [slow, silent] = [server(2, [TWO, ONE], ["a", rollback.timestamp]), [] as const];
  const unfinishedRollback = (...servers: readonly SurveyedServer[]): string | undefined =>
    findUnfinishedRollback({ ...mergeReleaseHistories(servers), silent }, 10 * SECOND_MS)?.image;
  expect(unfinishedRollback(server(1, [rollback, TWO]), slow)).toBe("a");
  expect(unfinishedRollback(slow)).toBe("a");
  // Re-releasing a version that was rolled back does not count as a rollback.
  const again = version("c", 9 * SECOND_MS, { first: { ...first, timestamp: BAD.timestamp } });
  expect(
    unfinishedRollback(
      server(1, [again, PRE_SIGNED_ROLLBACK, ONE]),
      server(2, [PRE_SIGNED_ROLLBACK, BAD], ["c", 9 * SECOND_MS]),
    ),
  ).toBeUndefined();
});

const NOW = version("d", 9 * SECOND_MS);
const [UNVERIFIED, VERIFIED] = [
  { ...BAD, isUnverified: true },
  { ...BAD, isUnverified: false },
];

test.each([1, 2, 9])("the recorded facts decide the previous version when %i servers missed it", (count) => {
  const others = Array.from({ length: count }, (_, at) => server(at + 3, [NOW, TWO, ONE]));
  const previous = (...reports: ListedVersion[]) =>
    summarise(...reports.map((each, at) => server(at, [NOW, each, TWO])), ...others).before;
  expect(previous(VERIFIED)).toBe("c");
  expect(previous(UNVERIFIED)).toBe("b");
  expect(previous(UNVERIFIED, UNVERIFIED, VERIFIED)).toBe("c");
  expect(previous(VERIFIED, VERIFIED, { ...BAD, isTakenBack: true })).toBe("b");
  expect(previous(VERIFIED, VERIFIED, { ...BAD, isTakenBack: true, isRejected: true })).toBe("c");
});

test("a rollout falls back to the last verified version, however many rollouts it overlaps", () => {
  const second = { ...NOW, isUnverified: true };
  expect(chooseRolloutFallback([server(1, [UNVERIFIED, TWO]), server(2, [TWO])])).toBe("b");
  expect(chooseRolloutFallback([server(1, [second, UNVERIFIED, TWO])])).toBe("b");
  expect(chooseRolloutFallback([server(1, [UNVERIFIED, TWO]), server(2, [VERIFIED, TWO])])).toBe("c");
  expect(chooseRolloutFallback([server(1, [UNVERIFIED]), server(2, [])])).toBeNull();
});

test("a rollout skips a version whose canaries an older server is waiting for", () => {
  const waiting = server(2, [TWO], ["c", BAD.timestamp]);
  const hold = { waitsFor: ["n1"], step: 1, steps: 2, isChecked: false };
  const holdings = waiting.holdings.map((each) => ({ ...each, hold }));
  expect(chooseRolloutFallback([server(1, [BAD, TWO]), { ...waiting, holdings }])).toBe("b");
  expect(chooseRolloutFallback([server(1, [BAD, TWO]), waiting])).toBe("c");
});

test("a rollback cancels the canary rollout of an earlier image, instead of completing it on every server", () => {
  const again = version("a", 9 * SECOND_MS, { first: ONE, isUnverified: true });
  const releases = { ...mergeReleaseHistories([server(1, [again, TWO])]), silent: [server(2, [])] };
  const target = chooseRollbackTarget(releases, releases.versions, 10 * SECOND_MS);
  expect(target?.image).toBe("b");
  expect(target && planRollback(releases, target, 0)).toMatchObject({
    kind: "cancel",
    job: { signedAt: again.timestamp + 1 },
  });
});

test.each([
  ["rejected", { isTakenBack: true, isRejected: true }],
  ["cancelled", { isTakenBack: true }],
  ["unverified", { isUnverified: true }],
  ["revoked", { isRevoked: true }],
  ["after_failed", { afterFailed: true }],
  ["untrusted", {}],
] as const)("a rollback names the version that it skips as %s", (cause, facts) => {
  const releases = {
    ...mergeReleaseHistories([server(1, [NOW, { ...BAD, ...facts }, TWO, ONE])]),
    silent: [],
  };
  const trusted = releases.versions.filter(({ image }) => cause !== "untrusted" || image !== "c");
  expect(findSkippedVersions(releases, chooseRollbackTarget(releases, trusted, 0))).toEqual([
    { image: "c", cause },
  ]);
});

test("a rolled-back version remains the candidate for releasing again until a newer upload arrives", () => {
  const first = {
    timestamp: SECOND_MS,
    signatures: [],
    payload: new Uint8Array(),
    signers: [],
    isRevoked: false,
  };
  const [rollback, bad] = [version("a", 9 * SECOND_MS, { first }), { ...BAD, isTakenBack: true }];
  expect(summarise(server(1, [rollback, PRE_SIGNED_ROLLBACK, bad])).again).toBe("c");
  expect(summarise(server(1, [version("d", 9 * SECOND_MS), PRE_SIGNED_ROLLBACK, bad])).again).toBeNull();
});

test("the automatic rollback of a failed canary release does not count as an unfinished rollback, even while a server is down", () => {
  const first = {
    timestamp: SECOND_MS,
    signatures: [],
    payload: new Uint8Array(),
    signers: [],
    isRevoked: false,
  };
  const found = {
    ...mergeReleaseHistories([server(1, [{ ...PRE_SIGNED_ROLLBACK, first }, BAD])]),
    silent: [server(2, [])],
  };
  expect(findUnfinishedRollback(found, 10 * SECOND_MS)).toBeNull();
});

test("a rollback skips a version that one server reports as revoked, unless it has a later signature or no other remains", () => {
  const targetOf = (...histories: readonly (readonly ListedVersion[])[]) => {
    const releases = { ...mergeReleaseHistories(histories.map((each, at) => server(at, each))), silent: [] };
    const target = chooseRollbackTarget(releases, releases.versions, 0);
    return [target?.image, target?.isRevoked];
  };
  const revoked = { ...TWO, isRevoked: true };
  expect(targetOf([BAD, TWO, ONE], [BAD, revoked, ONE])).toEqual(["a", false]);
  expect(targetOf([BAD, version("b", TWO.timestamp + 10), ONE], [BAD, revoked, ONE])).toEqual(["b", false]);
  expect(targetOf([BAD, revoked])).toEqual(["b", true]);
});

test("a rollback restores the newest good version unconditionally if no server has the live one", () => {
  const lost = { ...server(1, []), versions: [{ ...BAD, isTakenBack: true }, TWO, ONE] };
  expect(chooseRolloutFallback([lost])).toBe("b");
  const releases = { ...mergeReleaseHistories([lost]), silent: [] };
  const target = chooseRollbackTarget(releases, releases.versions, 0);
  expect(target?.image).toBe("b");
  expect(target && planRollback(releases, target)).toMatchObject({
    kind: "restore",
    job: { oldImage: null },
  });
});

test("a rollback crosses a deletion only to restore the path, or to continue from that restoration", () => {
  const targetOf = (deletions: number[], ...versions: ListedVersion[]) => {
    const rules = { deletions, deletedAt: deletions.at(-1) };
    const releases = { ...mergeReleaseHistories([{ ...server(1, []), versions, rules }]), silent: [] };
    return chooseRollbackTarget(releases, releases.versions, Infinity)?.image ?? null;
  };
  const [older, deleted] = [version("a", 1_000), version("b", 2_000)];
  const restored = version("b", 4_001, { isPresent: true, role: "restore", first: deleted });
  expect(targetOf([3_000], deleted, older)).toBe("b");
  expect(targetOf([3_000], restored, older)).toBe("a");
  expect(targetOf([1_500, 3_000], restored, older)).toBeNull();
  expect(targetOf([1_500, 3_000], { ...deleted, afterFailed: true }, older)).toBeNull();
  expect(targetOf([3_000], version("c", 4_000, { isPresent: true }), deleted, older)).toBeNull();
});

test.each([
  ["an older server, which does not report its hooks", {}, true],
  ["a server without the hook", { isUntested: true }, false],
] as const)("judges a build that has failed on one server, and is live on %s", (_, fields, isProven) => {
  const servers = [server(1, [{ ...ONE, afterFailed: true }]), server(2, [{ ...ONE, ...fields }])];
  expect(hasSucceeded(servers, ONE.image)).toBe(isProven);
});
