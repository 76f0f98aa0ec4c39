import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { mutantNames, mutate, parseMutant, readMutant } from "../../sim/cli/mutant.ts";
import { verdictsOf } from "../sim/planted.ts";
import { simulator } from "../sim/program.ts";

const { sim } = simulator();

/**
 * Some of the bugs, with the promise that each breaks, found by seeds: from one that finds it in a short run, on to others
 * for when the plans have changed.
 */
const BY_SEEDS: Readonly<Record<string, readonly [oracle: RegExp, seeds: string]>> = {
  files_not_synced: [/mixed_tree/, "17..76"],
  moved_bytes_not_owed: [/too_fast/, "38..57"],
  reported_early: [/acked_lost|false_success/, "10..29"],
};
/** The same by a few lines, which no change of the plans makes slow. */
const BY_LINES: Readonly<Record<string, readonly [oracle: RegExp, ...lines: readonly string[]]>> = {
  comeback_dates_others: [
    /image_changed/,
    "cluster 1 levels=1 versions=2",
    "at 1500ms upload c1 /site/current #7 files=3 to n1",
    "at 3s upload c2 /site/other #7 files=3 to n1",
    "at 5s upload c3 /site/current #8 files=3 to n1",
    "at 7s upload c4 /site/current #7 files=3 back=c1 to n1",
  ],
  kept_version_at_name: [
    /reading_failed/,
    "cluster 1 levels=1 versions=1",
    "at 1500ms upload c1 /site/current #7 files=3 to n1",
    "at 5s read c9 /site/current blocks=10s from n1",
    "at 8s upload c2 /site/current #8 files=3 to n1",
  ],
  names_suffice: [
    /damage_unfound/,
    "cluster 1",
    "at 1500ms upload c1 /site/current #7 files=3 bytes=70000 to n1",
    "at 4s rot n1 images nth=1",
    "at 4500ms upload c2 /site/current #7 files=3 bytes=70000 to n1",
  ],
  newest_not_counted: [
    /signed_early/,
    "cluster 1",
    "at 1500ms upload c1 /site/current #7 files=3 to n1",
    "at 4s upload c2 /site/current #8 files=3 skew=-9s look=yes to n1",
  ],
  far_time_believed: [
    /signed_ahead/,
    "cluster 1",
    "at 1500ms upload c1 /site/current #7 files=1 to n1",
    "at 4s upload c2 /site/current #8 files=1 skew=-900s key=second look=yes to n1",
  ],
  far_time_ignored: [
    /signed_early/,
    "cluster 1",
    "at 1500ms upload c1 /site/current #7 files=1 to n1",
    "at 4s upload c2 /site/current #8 files=1 skew=-900s look=yes to n1",
  ],
  version_kept_twice: [
    /version_lost/,
    "cluster 1 levels=1 versions=3",
    ...[1, 2, 3, 4].map((nth) => `at ${2 * nth}s upload c${nth} /site/current #${nth % 2} files=3 to n1`),
  ],
  version_record_left: [
    /version_lost/,
    "cluster 1 levels=1 versions=1",
    ...[1, 2, 3].map((nth) => `at ${2 * nth}s upload c${nth} /site/current #${nth} files=3 to n1`),
  ],
  versions_unbounded: [
    /version_lost/,
    "cluster 1 levels=1 versions=1",
    ...[1, 2, 3].map((nth) => `at ${2 * nth}s upload c${nth} /site/current #${nth} files=3 to n1`),
  ],
  prepared_block_misplaced: [
    /wrong_answer/,
    "at 1500ms upload c1 /site/current #7 files=6 bytes=150000 to n1",
    "at 5s upload c2 /site/current #8 files=6 bytes=150000 old=c1 part=yes to n2",
  ],
  announced_before_stored: [
    /told_too_much/,
    ...[1, 2, 3].map((each) => `at 1400ms slow n${each} factor=200`),
    "at 1500ms upload c1 /site/current #7 files=8 bytes=1500000 to n1",
  ],
  digest_forgotten: [
    /not_converged/,
    "at 1500ms upload c1 /site/current #7 files=8 to n1",
    "at 60s join n4 peers=n1",
  ],
  future_accepted: [/future_taken/, "at 1500ms upload c1 /site/current #7 files=2 skew=400s to n1 n2"],
  image_swapped_in_two_steps: [
    /went_back/,
    "at 1500ms upload c1 /site/current #7 files=8 to n1",
    "at 6s upload c2 /site/current #8 files=4 to n2",
  ],
  closed_not_followed: [
    /cluster_opened/,
    "secure * closed keys=K1",
    "secure n3 mixed keys=K1 follows=yes",
    "at 0s cut n3 n1 only=connections",
    "at 0s cut n3 n2 only=connections",
    "run until 9s",
  ],
  pages_in_plain: [/spoke_plainly/, "secure * closed keys=K1", "run until 5s"],
  plain_after_proof: [/deceived/, "secure * mixed keys=K1", "at 1s deceive n2 for=9s", "run until 10s"],
  receiver_ignored: [/deceived/, "secure * closed keys=K1", "at 1s deceive n2 for=9s", "run until 10s"],
  recorded_before_start: [
    /deceived/,
    "secure * closed keys=K1",
    "at 1s deceive n2 for=19s",
    "at 10s restart n2",
    "run until 20s",
  ],
  removed_key_stays: [
    /removed_key_opens/,
    "secure * closed keys=K1,K2",
    "at 1500ms upload c1 /site/current #7 files=3 to n1",
    "at 4s secure * closed keys=K2",
  ],
  removed_user_stays: [
    /removed_key_opens/,
    "secure * closed keys=K1",
    "at 1500ms upload c1 /site/current #7 files=3 to n1",
    "at 4s read c9 /site/current blocks=6s key=second from n1",
    "at 6s keys * second=no",
  ],
  repeated_believed: [/deceived/, "secure * closed keys=K1", "at 1s deceive n2 for=9s", "run until 10s"],
  sender_unproved: [/deceived/, "secure * closed keys=K1", "at 1s deceive n2 for=9s", "run until 10s"],
  stranger_reads: [
    /read_by_stranger/,
    "secure * closed keys=K1",
    "at 1500ms upload c1 /site/current #7 files=8 to n1",
    "at 6s read c9 /site/current key=stranger from n1",
  ],
  winner_reversed: [
    /went_back|acked_lost|not_converged|older_taken|wrongly_refused/,
    "at 1500ms upload c1 /site/current #7 files=8 to n1",
    "at 6s upload c2 /site/current #8 files=4 to n2",
  ],
};

test("each mutant fits the kernel as it is, says why, and is one place", async () => {
  const names = await mutantNames();
  expect(names.length).toBeGreaterThanOrEqual(60);
  expect(names).toEqual(expect.arrayContaining(Object.keys({ ...BY_SEEDS, ...BY_LINES })));
  for (const name of names) {
    const mutant = await readMutant(name);
    const text = await readFile(new URL(`../../${mutant.file}`, import.meta.url), "utf8");
    expect(mutate(text, mutant), name).not.toBe(text);
  }
});

describe("a bug in one line is found", { timeout: 240_000 }, () => {
  test.each(Object.entries(BY_LINES))("%s, by a story of a few lines", async (name, [broken, ...lines]) => {
    const script = ["seed 2", "cluster 3 levels=1 append=no disk=weak", ...lines, ""].join("\n");
    const { healthy, planted } = await verdictsOf(script, name);
    expect(healthy).toBeNull();
    expect(planted).toMatch(broken);
  });

  test.each(Object.entries(BY_SEEDS))("%s, by seeds", async (name, [broken, seeds]) => {
    const { code, out, err } = await sim("--seeds", seeds, "--mutant", name, "--no-shrink", "--jobs", "1");
    expect(code, err).toBe(1);
    expect(out).toMatch(broken);
    const [, command = ""] = /^repeat: npm run sim -- (.*)$/m.exec(out) ?? [];
    expect(command).toMatch(new RegExp(`^--seed \\d+ --mutant ${name}$`));
    // The same seed without the bug is green, and says which run it was.
    const seed = command.split(" ")[1] ?? "";
    const healthy = await sim("--seed", seed);
    expect(healthy.code, healthy.out).toBe(0);
    expect(healthy.out).toMatch(/\ndigest [0-9a-f]{32}\n$/);
  });
});

test("a failure is explained, kept small, and its shards are merged", { timeout: 120_000 }, async () => {
  const why = await sim("why", "--seed", "10", "--mutant", "reported_early");
  expect(why.code).toBe(1);
  expect(why.out).toMatch(/n\d sends GetBlocks? to /);
  expect(why.out).toMatch(/false_success: broken is the promise that /);
  const folder = await mkdtemp(join(tmpdir(), "ciruela-shards-"));
  try {
    const files = ["1/2", "2/2"].map((shard) => join(folder, shard.replace("/", "-")));
    for (const [at, file] of files.entries()) {
      const shard = await sim("--seeds", "4..6", "--shard", `${at + 1}/2`, "--out", file);
      expect(shard.code, shard.out).toBe(0);
    }
    const [first = "", second = ""] = files;
    const merged = await sim("merge", second, first, first);
    expect(merged.out).toMatch(/^3 seeds, 0 failed/);
    expect(merged.out).toContain("failing seeds are fewer than 1 in 1, at 95 %");
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("a script says when it does not apply any more", async () => {
  const folder = await mkdtemp(join(tmpdir(), "ciruela-script-"));
  const file = join(folder, "old.sim");
  try {
    await writeFile(file, "// fails: acked_lost\nseed 1\ncluster 2\nat 1s start n1\n");
    const replayed = await sim("replay", file);
    expect(replayed.code, replayed.err).toBe(0);
    expect(replayed.out).toContain("does not apply any more: at 1s start n1");
    expect(replayed.out).toContain("it failed with acked_lost when it was written, and now does not");
    await writeFile(file, "seed 1\nat 1s crush n1\n");
    const strange = await sim("replay", file);
    expect(strange.code).toBe(64);
    expect(strange.err).toContain("old.sim:2: does not apply any more, or never did: crush is no verb");
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("a failing run is repeated by the command that it prints, and by the smaller script", async () => {
  const { code, out } = await sim("--seed", "10", "--mutant", "reported_early");
  expect(code).toBe(1);
  expect(out).toMatch(/^seed 10: false_success: the upload of c[\dx]+ ends well with n\d/);
  expect(out).toMatch(/^at step \d+, \d+(us|ms|s) of virtual time$/m);
  expect(out).toContain("npm run sim -- --script - --mutant reported_early <<'END'\nseed 10\ncluster");
  expect(out).toMatch(/\ndigest [0-9a-f]{32}\n$/);
});

test("what cannot be run is said on standard error, and exits 64", async () => {
  const unknown = await sim("--seed", "1", "--mutant", "no_such");
  expect(unknown.code).toBe(64);
  expect(unknown.err).toContain("winner_reversed");
  const missing = await sim("--script", "/no/such.sim");
  expect([missing.code, missing.out]).toEqual([64, ""]);
});

test("help goes to standard output", async () => {
  const { code, out } = await sim("--help");
  expect(code).toBe(0);
  expect(out).toContain("--seeds A..B");
  expect((await sim("why", "--help")).out).toMatch(/^npm run sim -- why /);
});

test("a mutant whose line is not there, or there twice, is refused", () => {
  const mutant = parseMutant("// why\nfile a.ts\n- one\n+ two\n");
  expect(mutate("zero\none\n", mutant)).toBe("zero\ntwo\n");
  expect(() => mutate("zero\n", mutant)).toThrow("0 times");
  expect(() => mutate("one\none\n", mutant)).toThrow("2 times");
  expect(() => parseMutant("file a.ts\n+ two\n")).toThrow("`-` lines");
});
