/** Tests the script settings for auto-clean, by inspecting the disks of the simulated servers after a run. */
import { expect, test } from "vitest";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { type RunOutcome, runScript } from "../../../sim/runner/run.ts";

const crypto = createCrypto(await createFastCrypto());
const IMAGES = "/srv/site" as RootName;
const UPLOADS = [
  "at 1s upload c1 /site/v1 #1 files=2 bytes=200 to n1",
  "at 2s upload c2 /site/v2 #2 files=2 bytes=200 to n1",
  "at 3s upload c3 /site/v3 #3 files=2 bytes=200 to n2",
];

type RunResult = { readonly outcome: RunOutcome; readonly removedAt: readonly number[] };

function runOf(clean: string, ...lines: readonly string[]): RunResult {
  const parsed = parseScript(
    ["seed 5", `cluster 3 clean=${clean}`, ...UPLOADS, ...lines, "run until 50s"].join("\n"),
  );
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  const removedAt: number[] = [];
  let now = 0;
  const outcome = runScript(parsed.script, kernelCast, {
    crypto,
    marked: (_, mark) => {
      if (mark === "image_removed") removedAt.push(Math.floor(now / 1_000_000));
    },
    reader: { moment: ({ time }) => void (now = time), note: ({ time }) => void (now = time) },
  });
  expect(outcome.failure).toBeNull();
  return { outcome, removedAt };
}

function imageNames({ outcome }: RunResult, host: string): string {
  const names = [...(outcome.world.host(host)?.disk.names(IMAGES, "") ?? [])];
  return names.filter((name) => !name.startsWith(".")).join(" ");
}

test("removes expired images on the second retention pass, and only on servers with auto-clean enabled", () => {
  const result = runOf("1,100,4s", "config n3 clean=no");
  expect(["n1", "n2", "n3"].map((host) => imageNames(result, host))).toEqual(["v3", "v3", "v1 v2 v3"]);
  expect(new Set(result.removedAt)).toEqual(new Set([20]));
  expect(runOf("2,100,4s").removedAt).toHaveLength(3);
});

test("auto-clean keeps at most keep-max images, even when more of them are recent", () => {
  expect(imageNames(runOf("1,2,4s"), "n1")).toBe("v3");
  const result = runOf("1,2,300s", "at 25s upload c4 /site/v4 #4 files=1 bytes=200 to n1");
  // Each server removes v1, because keep-max is 2 and there are two newer images.
  expect(result.removedAt.filter((at) => at < 30)).toHaveLength(3);
});

test("auto-clean counts the images on a server's keep list towards keep-min, and removes nothing if the list is unreadable", () => {
  const result = runOf(
    "1,100,4s,list",
    "at 5s keep * /site/v1",
    "at 6s keep n2 /site/v9",
    "at 6s keep n3 broken",
  );
  expect(["n1", "n2", "n3"].map((host) => imageNames(result, host))).toEqual(["v1", "v1 v3", "v1 v2 v3"]);
  expect(result.outcome.faults).toMatchObject({ keep: 5 });
  expect(runOf("1,100,4s", "at 5s keep n1 none").outcome.idle).toEqual(["at 5s keep n1 none"]);
});

test("auto-clean removes nothing on a server whose clock has jumped, but still runs on the other servers", () => {
  const result = runOf("1,100,4s", "at 12s clock n1 step=-90s drift=0");
  expect(["n1", "n2"].map((host) => imageNames(result, host))).toEqual(["v1 v2 v3", "v3"]);
});

test.each([
  ["rename:1", "cut_between_RM2_RM3"],
  ["rename:2", "cut_between_RM3_RM4"],
])(
  "startup completes an image removal that a power cut interrupted after the call %s (counted as %s)",
  (call, situation) => {
    // Only one image is removed, because the calls of two removals would interleave.
    const result = runOf("2,100,4s", `when n2 removing call=${call} crash n2 disk=weak`, "at 26s start n2");
    expect(Object.keys(result.outcome.sights)).toContain(situation);
    expect(imageNames(result, "n2")).toBe("v2 v3");
  },
);

test("faults can be triggered in the removal and garbage collection phases", () => {
  const result = runOf(
    "1,100,4s",
    "when n1 removing slow n1 factor=3",
    "when n2 collecting slow n2 factor=3",
    "at 30s heal",
  );
  expect(Object.keys(result.outcome.cells)).toEqual(
    expect.arrayContaining(["slow removing", "slow collecting"]),
  );
});
