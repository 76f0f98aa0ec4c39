/** Tests user-defined invariants (`check` and `atEnd`) of a custom protocol, using the leader lease example. */
import { readFileSync } from "node:fs";
import { runInThisContext } from "node:vm";
import { describe, expect, test } from "vitest";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import { temporaryName } from "../../../kernel/storage/io/on-disk-names.ts";
import { utf8Decode, utf8Encode } from "../../../kernel/core/base/text.ts";
import { readWhole } from "../../../sim/world/disk/calls/whole-file.ts";
import { checkScript, type RunReport } from "../../../sim/runner/checking/check-script.ts";
import { describeHunt } from "../../../sim/cli/output/hunt-summary.ts";
import { toSeedResult } from "../../../sim/cli/output/seed-result.ts";
import {
  describePassedRuns,
  describeIneffectiveLines,
  describeRunFailure,
} from "../../../sim/cli/output/run-summary.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import * as lease from "../../../sim/examples/lease.ts";
import { generateScript } from "../../../sim/scenarios/generators/generate-scenario.ts";
import { mark, playedOf } from "../../../sim/runner/protocols/custom-protocol.ts";
import { type Check, ProtocolApiError } from "../../../sim/runner/protocols/custom-invariants.ts";
import { type RunFailure, runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { printScript, type Script } from "../../../sim/scenarios/script/script.ts";
import { explainFailure } from "../../../sim/reports/trace/causal-trace.ts";
import { WALL_ZERO_MS } from "../../../sim/world/hosts/clock.ts";

type Exports = Readonly<Record<string, unknown>>;
type Server = ReturnType<typeof lease.cast.node>;

const crypto = createCrypto();
const RESTART = "cluster 3\nat 1s crash n2 disk=kept\nat 2s start n2";

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(parsed.what);
  return parsed.script;
}

/** Returns the lease example with `change` applied to each server as it starts. */
function leaseWith(change: (server: Server) => void): Exports {
  const node: typeof lease.cast.node = (spec, start) => {
    const server = lease.cast.node(spec, start);
    change(server);
    return server;
  };
  return { ...lease, cast: { node } };
}

function failureOf(file: Exports, text = RESTART): RunFailure | null {
  return runScript(scriptOf(text), playedOf(file).cast, { crypto, counted: true }).failure;
}

function firstFailing(file: Exports, seeds: number): Script | null {
  const { cast, suited } = playedOf(file);
  for (let seed = 1; seed <= seeds; seed++) {
    const script = suited(generateScript(seed));
    if (runScript(script, cast, { crypto, counted: true }).failure !== null) return script;
  }
  return null;
}

describe("leader lease example", () => {
  test("the correct lease protocol passes its invariants", () => {
    expect(firstFailing({ ...lease }, 20)).toBeNull();
  });

  test("finds, shrinks and explains a double leader when servers forget their votes", () => {
    const file = leaseWith(({ state }) => (state.vote.until = 0));
    const { cast } = playedOf(file);
    const found = firstFailing(file, 300) ?? scriptOf("");
    const { defect } = checkScript(found, cast, { crypto, twice: false, shrinkRunsMax: 40 });
    if (defect?.kind !== "violation") throw new Error("no seed has failed");
    const causalTrace = explainFailure(scriptOf(defect.shrunk ?? ""), cast, crypto).join("\n");
    expect(causalTrace).toMatch(
      /\* start n\d[^]* n\d leads forMs=\d+\n.*Invariant violated: own_promise .*: n\d and n\d lead at once$/,
    );
    expect(causalTrace).toMatch(/n\d sends yes to n\d/);
  });

  test("fails the end-of-run check if no server ever becomes leader", () => {
    const file = leaseWith(({ state }) => (state.asksAt = Infinity));
    expect(failureOf(file)).toMatchObject({ code: "own_end", detail: "own_end: no server has led" });
  });

  test("scenarios and reports for a custom protocol contain nothing specific to Ciruela", () => {
    const { cast, suited } = playedOf({ ...lease });
    const lines = Array.from({ length: 100 }, (_, seed) =>
      printScript(suited(generateScript(seed))).split("\n"),
    ).flat();
    const foreign = /upload|\bc\d|read|fail|keep|secure|betray|fetching|committing|clean=|Ms=|disk=old/;
    expect(lines.filter((line) => line.includes("crash n1"))).not.toEqual([]);
    expect(lines.filter((line) => foreign.test(line))).toEqual([]);
    const found = checkScript(scriptOf(RESTART), cast, { crypto, twice: true, shrinkRunsMax: 0 });
    const reports = `${describePassedRuns("one", [found], 1)}\n${describeHunt([toSeedResult("one", found)], 1)}`;
    expect(reports).toMatch(/checked: check, atEnd\n[^]*^trace marks: leads \d+$[^]*^marks: leads \d+$/m);
    expect(reports).not.toMatch(/upload|client|exempt|never seen|phase/);
  });
});

test("an invariant receives each server's state (null while it is down), the true time and each server's clock", () => {
  const started: Server[] = [];
  const seen = new Map<Server | null | undefined, number>();
  const errors = new Set<number>();
  const observe: Check<Server> = (servers, now, clockOf) => {
    if (!seen.has(servers["n2"])) seen.set(servers["n2"], now - WALL_ZERO_MS);
    errors.add(clockOf("n1").wall - now);
  };
  const text = "cluster 3\nat 1s crash n2 disk=kept\nat 20s start n2\nat 21s clock n1 step=+5s";
  expect(failureOf({ ...leaseWith((server) => void started.push(server)), check: observe }, text)).toBeNull();
  expect([seen.get(started[1]), seen.get(started[3]), seen.size]).toEqual([0, 20_000, 3]);
  expect(seen.has(null)).toBe(true);
  expect([...errors]).toEqual([0, 5_000]);
});

test("an error thrown by an invariant becomes the failure message", () => {
  const thrower = (): never => {
    throw new Error("entry #1 of n2 differs");
  };
  expect(failureOf({ ...lease, check: thrower })).toMatchObject({
    detail: "own_promise: entry #1 of n2 differs",
    host: null,
  });
});

const machineWith = (more: object): Exports => ({
  cast: { node: () => ({ machine: { step: () => [mark("up")], wakeAt: () => Infinity, ...more } }) },
  check: () => null,
});
const diskWith = (programOf: unknown, request: unknown = { kind: "save" }): Exports => {
  const step = ({ kind }: { kind: string }): unknown =>
    kind === "wake" ? [{ kind: "disk", op: 1, request }] : [];
  return {
    cast: { node: () => ({ machine: { step, wakeAt: () => Infinity }, programOf }) },
    check: () => null,
  };
};
const yielding = (call: unknown): Exports =>
  diskWith(function* () {
    yield call;
  });
const findingOf = (file: Exports, text = RESTART): RunReport =>
  checkScript(scriptOf(text), playedOf(file).cast, { crypto, twice: false, shrinkRunsMax: 0 });

test("the example server in own-protocol.md persists its start count across crashes, and its failure trace shows each fault once", () => {
  const [node] =
    /^function node\(spec\) [^]*?^}/m.exec(readFileSync("docs/dev/own-protocol.md", "utf8")) ?? [];
  const imports = { calls, temporaryName, utf8Decode, utf8Encode, readWhole, mark };
  const make = runInThisContext(`({ ${Object.keys(imports).join()} }) => ${node}`) as (
    given: object,
  ) => unknown;
  const { cast } = playedOf({ cast: { node: make(imports) }, atEnd: () => "over" });
  const causalTrace = explainFailure(
    scriptOf("cluster 1\nat 1s crash n1 disk=weak\nat 2s start n1"),
    cast,
    crypto,
  );
  expect(causalTrace.slice(0, 8).map((line) => line.slice(10))).toEqual([
    "* start n1",
    "+ n1 database: writes /var/db/starts (in save)",
    "n1 stored starts=1",
    "* crash n1 disk=weak",
    "n1 loses none of its disk calls in the power cut",
    "* start n1",
    "+ n1 database: writes /var/db/starts (in save)",
    "n1 stored starts=2",
  ]);
});

test("warns about script lines that had no effect, and about a server that wakes in a busy loop", () => {
  const passing = findingOf({ ...lease }, "cluster 3\nat 1s crash n1\nat 2s crash n4");
  expect(describeIneffectiveLines([passing])).toEqual(["had no effect: at 2s crash n4 disk=weak"]);
  expect(describePassedRuns("one", [passing], 1)).not.toContain("always_due");
  const spinning = findingOf(machineWith({ step: () => [], wakeAt: () => 0 }), "cluster 1\nrun until 2s");
  expect(describePassedRuns("one", [spinning], 1)).toContain("always_due: a server wakes up in a busy loop");
});

test("quotes a --cast path that contains a space in the printed replay command", () => {
  const finding = findingOf({ ...lease, check: () => "broken" });
  const text = describeRunFailure("one", finding, { what: "--seed 1", mutant: null, cast: "my dir/a.ts" });
  expect(text).toContain("why --seed 1 --cast 'my dir/a.ts'");
});

const unguarded = (servers: Record<string, Server>): void =>
  void Object.values(servers).map(({ state }) => state);

test.each<readonly [string, Exports]>([
  ["`check` returns false: return a message", { ...lease, check: () => false }],
  ["`atEnd` returns true", { ...lease, atEnd: () => true }],
  ['`check` returns ""', { ...lease, check: () => "" }],
  ["`check` returns an array", { ...lease, check: () => [] }],
  ["must not be async", { ...lease, check: () => Promise.reject(new Error("late")) }],
  ["A server that is down is null (currently n2", { ...lease, check: unguarded }],
  ["`check` is 5, not a function", { ...lease, check: 5 }],
  [
    "it exports `at_end`: rename it to `atEnd`",
    { cast: lease.cast, check: lease.check, at_end: lease.atEnd },
  ],
  [
    "it exports `checks`: rename it to `check`",
    { cast: lease.cast, checks: lease.check, atEnd: lease.atEnd },
  ],
  ["it exports `checkLeaders`", { cast: lease.cast, checkLeaders: lease.check, atEnd: lease.atEnd }],
  ["`suite` is a field of `cast`", { cast: { ...lease.cast, suite: lease.suited }, check: lease.check }],
  ["`disk` needs a `request`", diskWith(() => null, "save")],
  ["write it as `function*`", diskWith(() => ({ ok: true }))],
  ["write `yield*` before each", yielding(calls.checkpoint())],
  [
    "calls write with undefined as `bytes`",
    yielding({ call: "write", handle: 3, offset: 0, bytes: undefined }),
  ],
  ["makes an invalid sing call", yielding({ call: "sing" })],
  ["returns undefined: return { ok: true, value }", yielding({ call: "checkpoint" })],
  ["`check` is a field of `cast`", { cast: { ...lease.cast, check: lease.check } }],
  ["there is nothing to check", { cast: lease.cast }],
  ["`cast` has no function `node`", { ...lease, cast: null }],
  ["`node` returns an object with { step }", { ...lease, cast: { node: () => ({ step: () => [] }) } }],
  ["`step` returns undefined", machineWith({ step: () => undefined })],
  ["`wakeAt` returns null", machineWith({ wakeAt: () => null })],
  ["has no `fields`", machineWith({ step: () => [{ kind: "trace", mark: "up" }] })],
  [
    "needs an address",
    machineWith({ step: () => [{ kind: "send_datagram", to: "n2", bytes: new Uint8Array(1) }] }),
  ],
  ["`suited` returns an array", { ...lease, suited: ({ lines }: Script) => lines }],
])("reports a mistake in the --cast file: %s", (message, file) => {
  const run = (): unknown => failureOf(file) ?? playedOf(file).suited(generateScript(1));
  expect(run).toThrow(ProtocolApiError);
  expect(run).toThrow(message);
});
