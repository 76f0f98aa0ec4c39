/**
 * Unit tests of the chaos harness: the fault schedule, and the disk checker with a violating snapshot for each of its
 * rules.
 */
import { describe, expect, test } from "vitest";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import { ABSENT_PATH, type PathInspection } from "../rig/disk-inspection.ts";
import { ChaosChecker, type ChaosDiskSnapshot, type TrackedUpload } from "./disk-checker.ts";
import { parseOptions } from "./options.ts";
import { AttackTally } from "./attack-results.ts";
import {
  ATTACKS,
  ATTACK_ORIGINS,
  isServerFault,
  LINK_FAULTS,
  planFaults,
  SERVER_FAULTS,
} from "./fault-schedule.ts";
import { stopWithTimeout } from "./stop-process.ts";

const MINUTE_MS = 60_000;
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];

describe("a fifteen-minute fault schedule", () => {
  test.each(SEEDS)(
    "the chaos schedule for seed %i has at least 200 faults, covers every kind, and affects at most two servers at a time",
    (seed) => {
      const faults = planFaults(seed, MINUTE_MS, 15 * MINUTE_MS);
      expect(faults.length).toBeGreaterThanOrEqual(200);
      for (const kind of [...SERVER_FAULTS, ...LINK_FAULTS, "hostile"])
        expect(faults.filter((fault) => fault.kind === kind).length).toBeGreaterThanOrEqual(10);
      const journals = faults.flatMap((fault) => (fault.kind === "power_cut" ? [fault.journal] : []));
      for (const journal of ["lost", "written"])
        expect(journals.filter((each) => each === journal).length).toBeGreaterThanOrEqual(5);
      const attacks = faults.flatMap((fault) =>
        fault.kind === "hostile" ? [`${fault.attack} ${fault.from}`] : [],
      );
      expect(new Set(attacks).size).toBe(ATTACKS.length * ATTACK_ORIGINS.length);
      for (const { atMs } of faults) {
        const hit = faults.filter(
          (fault) => isServerFault(fault.kind) && fault.atMs <= atMs && atMs < fault.atMs + fault.forMs,
        );
        const servers = hit.map((fault) => ("server" in fault ? fault.server : null));
        expect(new Set(servers).size).toBe(servers.length);
        expect(servers.length).toBeLessThanOrEqual(2);
      }
      expect(faults.every(({ atMs, forMs }) => atMs >= MINUTE_MS && atMs + forMs <= 15 * MINUTE_MS)).toBe(
        true,
      );
      expect(planFaults(seed, MINUTE_MS, 15 * MINUTE_MS)).toEqual(faults);
      expect(planFaults(seed + 1, MINUTE_MS, 15 * MINUTE_MS)).not.toEqual(faults);
    },
  );
});

const [OLD, NEWER, OTHER] = ["a".repeat(64), "b".repeat(64), "c".repeat(64)];
const PATH = "/site/x";

/**
 * Returns a checker that knows two consecutive uploads to one path. All servers confirmed the first; only server 1
 * confirmed the second.
 */
function createChecker(): ChaosChecker {
  const out = new ChaosChecker();
  const all = new Map(([1, 2, 3, 4, 5] as const).map((each) => [each, 150] as const));
  out.addUpload({ path: PATH, image: OLD, from: 100, to: 110, accepted: true, received: all });
  const newer: TrackedUpload = {
    path: PATH,
    image: NEWER,
    from: 200,
    to: 210,
    accepted: true,
    received: new Map([[1, 250]]),
  };
  out.addUpload(newer);
  return out;
}

function snapshot(
  own: Partial<PathInspection>,
  more: Partial<ChaosDiskSnapshot> = {},
  wrong: readonly string[] = [],
): ChaosDiskSnapshot {
  const seen = { paths: { [PATH]: { ...ABSENT_PATH, ...own } }, wrong, left: [] };
  return { server: 1, at: 300, seen, names: ["x"], rootEntries: ["db", "site"], ...more };
}

const has = (image: string, signed: Record<string, number> = {}) => ({ tree: image, state: image, signed });

describe("the disk checker", () => {
  test("accepts a disk that has the confirmed version or a newer one", () => {
    expect(createChecker().check(snapshot(has(NEWER)))).toEqual([]);
    expect(createChecker().check(snapshot(has(OLD), { server: 2 }))).toEqual([]);
    expect(createChecker().check(snapshot(has(NEWER), { server: 2 }))).toEqual([]);
    // This snapshot predates the confirmation of the second upload.
    expect(createChecker().check(snapshot(has(OLD), { at: 240 }))).toEqual([]);
    // This snapshot falls between the atomic switch and the write of the state file.
    expect(createChecker().check(snapshot({ tree: NEWER, state: OLD, promised: NEWER }))).toEqual([]);
    expect(createChecker().check(snapshot({}, { at: 120, names: [".tmp.x.1"] }))).toEqual([]);
  });

  test.each([
    [
      "a confirmed image that is missing",
      snapshot({}),
      "lost: a client received a receipt for this path, but no image is present",
    ],
    [
      "an image older than the confirmed one",
      snapshot(has(OLD)),
      "lost: aaaaaaaa is present, but a client received a receipt for the newer bbbbbbbb",
    ],
    ["a tree that was never uploaded", snapshot(has(OTHER)), "cccccccc was never uploaded there"],
    [
      "a tree without a state file or upload record",
      snapshot({ tree: NEWER, state: OLD }),
      "bbbbbbbb is present, but the state file and upload record name aaaaaaaa and nothing",
    ],
    [
      "an unexpected file in the image directory",
      snapshot(has(NEWER), { names: ["x", "passwd"] }),
      "foreign: passwd",
    ],
    [
      "an unexpected file in the root of the disk",
      snapshot(has(NEWER), { rootEntries: ["db", "site", "y"] }),
      "foreign: y",
    ],
    ["a corrupted state file", snapshot(has(NEWER), {}, ["x.state: short"]), "x.state: short"],
  ])("the chaos disk checker reports a violation for %s", (_, seen, expected) => {
    expect(createChecker().check(seen)).toEqual([expect.stringContaining(expected)]);
  });

  test("the chaos disk checker reports a server that returns to an older image, unless a power cut lost the newer, unconfirmed one", () => {
    const one = createChecker();
    expect(one.check(snapshot(has(NEWER), { server: 2 }))).toEqual([]);
    expect(one.check(snapshot(has(OLD), { server: 2 }))).toEqual([expect.stringContaining("rolled back")]);
    const other = createChecker();
    expect(other.check(snapshot(has(NEWER), { server: 2 }))).toEqual([]);
    other.powerCut(2);
    expect(other.check(snapshot(has(OLD), { server: 2 }))).toEqual([]);
  });

  test("the chaos disk checker uses signature timestamps to decide which of two overlapping uploads is newer", () => {
    const one = createChecker();
    // This upload overlaps the second one by the clients' clocks, so only the signature timestamps can order them.
    one.addUpload({ path: PATH, image: OTHER, from: 190, to: 220, accepted: true, received: new Map() });
    expect(one.check(snapshot({ tree: OTHER, state: OTHER }))).toEqual([]);
    const signed = { [OTHER]: 205, [NEWER]: 206 };
    expect(one.check(snapshot(has(OTHER, signed)))).toEqual([expect.stringContaining("the newer bbbbbbbb")]);
  });

  test("requires all servers to converge on the newest version with no pending uploads or leftovers", () => {
    const one = createChecker();
    const converged = [snapshot(has(NEWER)), snapshot(has(NEWER), { server: 2 })];
    expect(one.findDivergence(converged)).toEqual([]);
    expect(one.findStaleVersions(converged)).toEqual([]);
    expect(one.findDivergence([snapshot(has(NEWER)), snapshot(has(OLD), { server: 2 })])).toEqual([
      `${PATH}: bbbbbbbb aaaaaaaa`,
    ]);
    expect(one.findDivergence([snapshot({ ...has(NEWER), promised: OTHER })])).toEqual([
      `${PATH}: promised on 1`,
    ]);
    const left = snapshot(has(NEWER));
    expect(one.findDivergence([{ ...left, seen: { ...left.seen, left: [".tmp.x"] } }])).toEqual([
      "server 1: left over: .tmp.x",
    ]);
    expect(one.findStaleVersions([snapshot(has(OLD)), snapshot(has(OLD), { server: 2 })])).toEqual([
      `${PATH}: all servers have aaaaaaaa, but bbbbbbbb is newer`,
    ]);
  });
});

test.each([
  [["--minutes", "0"], "--minutes must be an integer from 1 to 10000"],
  [["--seed", "x"], "--seed must be an integer"],
  [["--plant", "weeds"], "--plant must be one of content, lost, foreign, rollback"],
  [["--what"], "Unknown option '--what'"],
])("the chaos harness rejects the invalid command line %j", (line, expected) => {
  expect(() => parseOptions(line)).toThrow(expected);
});

test("the chaos harness reports an error when its hostile traffic never reached the target server, unless that server was down", () => {
  const attacks = new AttackTally();
  const garbage = { attack: "garbage", target: "10.77.1.2", begun: 500, tries: 9, how: "" } as const;
  expect(attacks.add("peer", { ...garbage, seen: { undecodable: 8 }, outcome: "reached" }, 100)).toBe(null);
  expect(attacks.add("peer", { ...garbage, tries: 0, seen: {}, outcome: "away" }, 100)).toBe(null);
  const missed = { ...garbage, seen: { unlisted: 0 }, outcome: "missed" } as const;
  expect(attacks.add("stranger", missed, 100)).toBe(
    'garbage from the stranger never reached 10.77.1.2: {"tries":9,"seen":{"unlisted":0}}',
  );
  // The server restarted during the attack.
  expect(attacks.add("stranger", missed, 501)).toBe(null);
  const { "garbage peer": peer, "garbage stranger": unlisted, "replay peer": none } = attacks.counts();
  expect(peer).toMatchObject({ attacks: 2, reached: 1, away: 1, tries: 9, seen: { undecodable: 8 } });
  expect(unlisted).toMatchObject({ attacks: 2, reached: 0, away: 1, missed: 1 });
  expect(none).toMatchObject({ attacks: 0 });
});

test("reports the thread states of a process that ignores SIGTERM instead of waiting for it", async () => {
  const script = 'process.on("SIGTERM", () => {}); setInterval(() => {}, 1000); console.log("here")';
  const running = spawnProcess([process.execPath, "-e", script]);
  try {
    await until("the process is running", () => running.log() !== "");
    expect(await stopWithTimeout(running, "SIGTERM", 100)).toMatch(
      /^still running 100 ms after SIGTERM: node-MainThread S in \S+, /,
    );
  } finally {
    expect(await stopWithTimeout(running, "SIGKILL", 60_000)).toBe(null);
  }
});
