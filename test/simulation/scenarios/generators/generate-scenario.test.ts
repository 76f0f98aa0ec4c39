/** Tests what seeds generate, without running their scripts. */
import { expect, test } from "vitest";
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import { FAULTS } from "../../../../sim/scenarios/generators/faults/fault-table.ts";
import { generateScript } from "../../../../sim/scenarios/generators/generate-scenario.ts";
import { isLargeWorld, planWorld, WORLD_FEATURES } from "../../../../sim/scenarios/generators/world-plan.ts";
import {
  BYZANTINE_BEHAVIOURS,
  FAILING_CALLS,
  FAILING_CODES,
} from "../../../../sim/scenarios/script/fault-verbs.ts";
import { CACHE_FAULTS } from "../../../../sim/scenarios/script/client-verbs.ts";
import { CLUSTER_GRAMMAR } from "../../../../sim/scenarios/script/cluster-grammar.ts";
import { FAULT_NAMES } from "../../../../sim/scenarios/script/fault-kinds.ts";
import { KEEP_LIST_FORMATS } from "../../../../sim/scenarios/script/keep-lists.ts";
import { CONSTANT_BOUNDS } from "../../../../sim/scenarios/script/kernel-constants.ts";
import {
  actionsOf,
  hasAction,
  printScript,
  printVerb,
  type Script,
  VERBS,
  WHEN_PHASES,
} from "../../../../sim/scenarios/script/script.ts";
import { STAMP_QUALITIES } from "../../../../sim/world/disk/calls/batch-calls.ts";
import { TRAFFIC_KINDS } from "../../../../sim/world/network/network.ts";

const scripts = Array.from({ length: 2_500 }, (_, seed) => generateScript(seed));
const texts = scripts.map(printScript);
const shareOf = (matches: (script: Script) => boolean): number =>
  scripts.filter(matches).length / scripts.length;

test("most worlds have three servers and a short script, and some lose a minority for good", () => {
  expect(shareOf(({ cluster, lines }) => cluster.nodes === 3 && lines.length <= 15)).toBeGreaterThan(0.5);
  expect(shareOf(({ cluster }) => 2 * (cluster.core?.length ?? 0) > cluster.nodes)).toBeGreaterThan(0.1);
});

test("any 19 consecutive seeds include a large world", () => {
  expect(scripts.filter((script) => script.seed % 19 === 0 && !isLargeWorld(script))).toEqual([]);
  expect(shareOf(isLargeWorld)).toBeLessThan(0.06);
});

test("generates every verb and every option", () => {
  const lines = scripts.flatMap((script) => [
    `cluster ${CLUSTER_GRAMMAR.print(script.cluster).join(" ")}`,
    ...script.lines.map(({ verb }) => verb.kind),
    ...actionsOf(script).map(printVerb),
  ]);
  const seen = new Set(
    lines.flatMap((line) => {
      const [verb = "", ...words] = line.split(" ");
      return [verb, ...words.map((word) => `${verb}.${word.split("=")[0]}`)];
    }),
  );
  const wanted = Object.entries({ ...VERBS, cluster: CLUSTER_GRAMMAR }).flatMap(([verb, { names = [] }]) => [
    verb,
    ...names.map((name) => `${verb}.${name}`),
  ]);
  // `strict` requires more than the product guarantees, `sync` is for fixed scripts, and `sequences` generates the `commands` lines.
  expect(wanted.filter((each) => !seen.has(each))).toEqual([
    "sync",
    "sync.paths",
    "sync.deadline",
    "commands",
    "commands.down",
    "cluster.strict",
  ]);
});

test.each([
  ["fail", [...FAILING_CALLS, ...FAILING_CODES]],
  ["when", WHEN_PHASES],
  ["betray", BYZANTINE_BEHAVIOURS],
  ["keep", KEEP_LIST_FORMATS.filter((format) => format !== "names")], // The default is not printed.
  ["cut", TRAFFIC_KINDS],
  ["disable", FEATURES],
  ["upload", [...CACHE_FAULTS, ...STAMP_QUALITIES]],
  ["cluster", Object.keys(CONSTANT_BOUNDS)],
])("generates every value that `%s` accepts", (verb, values) => {
  const lines = texts.join("").match(new RegExp(`\\b${verb} .*`, "g")) ?? [];
  const words = new Set(lines.flatMap((line) => line.split(/[ =,]/)));
  expect(values.filter((value) => !words.has(value))).toEqual([]);
});

test("enables every feature and every kind of fault", () => {
  const plans = scripts.slice(0, 800).map(({ seed }) => planWorld(seed));
  expect(new Set(plans.flatMap(({ features }) => [...features.keys()]))).toEqual(
    new Set(Object.keys(WORLD_FEATURES)),
  );
  expect(new Set(plans.flatMap(({ faults }) => faults))).toEqual(new Set(Object.keys(FAULTS)));
  // The next test finds the lines that cause the remaining kinds.
  expect(FAULT_NAMES.filter((kind) => !(kind in FAULTS))).toEqual(["dup_old", "held", "off", "rejoin"]);
});

test.each([
  ["a duplicate that arrives a minute late", /dup=1\/2 late=100s/],
  ["a frame that a partition holds back", /fetching .*cut /],
  ["a datagram for a server without power", /crash n\d disk=weak/],
  ["a server that leaves and joins again", /leave (n\d)\n[^]*join \1 /],
  ["overlapping rollouts of broken versions", /after=(\d+),(\d+)[^]*#\1 .*canary=[^]*#\2 .*canary=/],
  ["a rollback to a version that one of two servers missed", /cluster 2 [^]*crash n[^]*back=previous/],
  ["a path that is replaced by hand", /remove (n\d) (\S+)\n.* put \1 images \2\n/],
  ["the deletion of several releases under auto-clean", /clean=[^]*remove n1 .*\n.* remove n1 /],
  ["a failing canary whose peers stay down", /core=n1 .*versions=0 .*after=\d[^]*canary=n1/],
  ["a restart with a truncated keep list", /keep (n\d) \S+v10 as=cut\n.*(restart|crash) \1/],
  ["an undo under a fault", /after=[^]*undo=yes[^]*undoing .*(cut|crash) /],
  ["an undo with a history of one version", /versions=1 [^]*undo=yes/],
  ["a change to files during a smoke test", /undo=yes[^]*hooking .* patch /],
  [
    "a request during the scrub of a restored tree",
    /touch (n\d)[^]*when \1 scrubbing .*(upload|read|delete) /,
  ],
  ["a disk error at the switch of a repair", /(edit|rot) (n\d) images .*\n.*when \2 committing .*fail \2 /],
  ["a link whose tree is deleted", /layout=linked[^]*remove .* link=no/],
  ["a client on one side of a partition", /split n.*\n.*split c\d\S* n/],
  ["large files", /bytes=\d{7}/],
  ["many files", /files=\d{3}/],
  ["empty files", /bytes=0/],
  ["18 servers", /cluster 18 /],
])("generates %s", (_, pattern) => {
  expect(texts.filter((text) => pattern.test(text)).length).toBeGreaterThan(1);
});

test("injects no fault during the first second", () => {
  const early = scripts.flatMap(({ lines }) => lines.filter(({ at }) => at < 1_000_000));
  expect(new Set(early.map(({ verb }) => verb.kind))).toEqual(new Set(["config", "disable", "secure"]));
});

test("every seed from 63000000 makes conditional changes", () => {
  const range = Array.from({ length: 100 }, (_, at) => generateScript(63_000_000 + at));
  expect(range.filter((script) => !hasAction(script, "change"))).toEqual([]);
});

test("a given number of servers changes neither the kinds nor the number of faults", () => {
  for (let seed = 1; seed <= 30; seed++) {
    const [small, large] = [generateScript(seed, 3), generateScript(seed, 40)];
    expect([small.cluster.nodes, large.cluster.nodes]).toEqual([3, 40]);
    expect(actionsOf(large).map(({ kind }) => kind)).toEqual(actionsOf(small).map(({ kind }) => kind));
  }
});
