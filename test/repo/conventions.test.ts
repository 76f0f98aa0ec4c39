/** Checks the whole repository against its conventions, and checks that each rule detects a violation. */
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { listManualFiles } from "../../adapters/demo/manual-files.ts";
import { codeOf, importsOf, resolveImport, type Source, violations } from "./conventions.ts";
import { followsServerOrder, UPWARD_IMPORTS } from "./layers.ts";

function readTree(): readonly Source[] {
  const roots = ["kernel", "adapters", "readers", "sim", "test"].filter((root) => existsSync(root));
  return roots.flatMap((root) => {
    const names = readdirSync(root, { recursive: true, encoding: "utf8" }).filter((name) =>
      /\.ts$|reader\.js$/.test(name),
    );
    return names.map((name) => ({ path: `${root}/${name}`, text: readFileSync(`${root}/${name}`, "utf8") }));
  });
}

const tree = readTree();
const pages = [...readdirSync("."), ...listManualFiles()];

test("no file in the repository violates a rule of the convention checker", () => {
  expect(tree.filter((source) => source.path.startsWith("kernel/")).length).toBeGreaterThan(5);
  expect(violations(tree, pages)).toEqual([]);
});

/** Each rule, with a violation that it must detect. */
const planted: readonly (readonly [rule: string, path: string, text: string])[] = [
  ["import direction", "kernel/gossip/x.ts", 'import { a } from "../block-scheduling/scheduler.ts";'],
  ["import direction", "kernel/core/wire/x.ts", 'import { a } from "../../gossip/rounds.ts";'],
  ["import direction", "kernel/core/x.ts", 'import { a } from "../../adapters/runtime/ports.ts";'],
  ["import direction", "kernel/reconciliation/x.ts", 'import { a } from "../storage/disk-requests.ts";'],
  ["import direction", "kernel/client/x.ts", 'import { a } from "../server/dispatch/step.ts";'],
  ["import direction", "kernel/server/dispatch/x.ts", 'import { a } from "../../client/read/reader.ts";'],
  ["import direction", "kernel/server/state/x.ts", 'import { a } from "../dispatch/timers.ts";'],
  [
    "import direction",
    "kernel/server/maintenance/gc/x.ts",
    'import { a } from "../../replication/admission/admission.ts";',
  ],
  ["import direction", "kernel/server/unlisted/x.ts", 'import { a } from "../state/node-state.ts";'],
  ["import direction", "kernel/server/dispatch/x.ts", 'import { a } from "./invariants.ts";'],
  ["import direction", "kernel/unlisted/x.ts", 'import { a } from "../core/base/text.ts";'],
  ["import direction", "kernel/core/x.ts", 'import { a } from "node:fs";'],
  ["import direction", "kernel/core/x.ts", 'import { a } from "ws";'],
  ["import direction", "adapters/x.ts", 'import { a } from "../kernel/core/wire/messages/frame.ts";'],
  ["import direction", "adapters/x.ts", 'import { a } from "../sim/world/hosts/world.ts";'],
  ["import direction", "adapters/x.ts", 'import { a } from "lodash";'],
  ["import direction", "adapters/crypto/x.ts", 'import { a } from "../net/address.ts";'],
  ["import direction", "adapters/net/x.ts", 'import { a } from "../daemon/run-server.ts";'],
  ["import direction", "adapters/unlisted/x.ts", 'import { a } from "../runtime/clock.ts";'],
  ["import direction", "readers/x.js", 'import { a } from "../kernel/core/base/text.ts";'],
  ["import direction", "readers/x.js", 'import { a } from "koffi";'],
  ["import direction", "adapters/runtime/driver.ts", 'import { a } from "node:fs";'],
  ["import direction", "sim/world/x.ts", 'import { a } from "node:fs";'],
  ["import direction", "sim/world/x.ts", 'import { a } from "esbuild";'],
  ["import direction", "sim/world/x.ts", 'import { a } from "hash-wasm";'],
  ["import direction", "sim/reports/html/x.ts", 'import { a } from "node:fs";'],
  ["import direction", "sim/world/x.ts", 'import { a } from "../../kernel/core/wire/messages/message.ts";'],
  ["import direction", "sim/world/x.ts", 'import { a } from "../../adapters/net/udp/socket.ts";'],
  [
    "import direction",
    "kernel/server/monitoring/status/x.ts",
    'import { a } from "../../../reconciliation/catalog.ts";',
  ],
  ["reports come from the path state", "kernel/server/releases/hooks/x.ts", "node.catalog.bases.get(base);"],
  ["reports come from the path state", "kernel/server/monitoring/x.ts", 'versionFor(node, path, "hold");'],
  ["no Date", "kernel/x.ts", "const now = Date.now();"],
  ["no Math.random", "kernel/x.ts", "const roll = Math.random();"],
  ["no async", "kernel/x.ts", "export async function f() {}"],
  ["no async", "kernel/x.ts", "export function f(): Promise<void> { return g(); }"],
  ["no any", "kernel/x.ts", "export function f(value: any) {}"],
  ["no any", "kernel/x.ts", "const y = x as any;"],
  ["no locale", "kernel/x.ts", "a.localeCompare(b);"],
  ["no locale", "kernel/x.ts", "new Intl.Collator();"],
  ["no bare sort", "kernel/x.ts", "names.sort();"],
  ["no bare sort", "kernel/x.ts", "names.toSorted();"],
  ["no weak references", "kernel/x.ts", "new WeakRef(x);"],
  ["no timers", "kernel/x.ts", "setTimeout(f, 1);"],
  [
    "a module modifies only its own state",
    "kernel/server/replication/serving/x.ts",
    "node.gc.oldTrees.push(tree);",
  ],
  [
    "a module modifies only its own state",
    "kernel/server/dispatch/x.ts",
    "node.gossip.rounds.nextAt = now.mono;",
  ],
  ["a comment names a page that exists", "kernel/x.ts", "/** Source: design of limits, section 9. */"],
  [
    "a comment names a page that exists",
    "kernel/x.ts",
    "/** Source: RFC 8949; specification of the wire. */",
  ],
  ["a comment names a page that exists", "test/x.ts", "// as wire.md 4 says"],
  [
    "a test does not lower its timeout",
    "test/x.test.ts",
    "test(name, { timeout: 120_000 }, async () => {});",
  ],
  ["a test does not lower its timeout", "test/x.test.ts", "test(name, () => {\n  run();\n}, 20_000);"],
];

test.each(planted)(
  "the convention checker detects a violation of the rule '%s' in %s: %s",
  (rule, path, text) => {
    expect(violations([{ path, text }]).map((found) => found.rule)).toContain(rule);
  },
);

test("detects an import cycle", () => {
  const found = violations([
    { path: "kernel/core/a.ts", text: 'import { b } from "./b.ts";' },
    { path: "kernel/core/b.ts", text: 'import { a } from "./a.ts";' },
  ]);
  expect(found.map((each) => each.rule)).toEqual(["import cycle"]);
});

test("the convention checker reports a loopback subnet that two test files share, but allows repeated use in one file", () => {
  const text = 'const rig = await Rig.create("127.0.99"); // and "127.0.99.1"';
  const found = violations([
    { path: "test/a.test.ts", text },
    { path: "test/b.test.ts", text: 'const other = "127.0.99.7"; const here = "127.0.0.1";' },
  ]);
  expect(found).toEqual([
    { path: "test/b.test.ts", rule: "one file per subnet", what: "127.0.99 of test/a.test.ts" },
  ]);
  expect(violations([{ path: "test/a.test.ts", text: text.repeat(2) }])).toEqual([]);
});

test("the convention checker ignores banned identifiers such as Date in comments and string literals", () => {
  expect(codeOf('// a Date\nconst x = "Math.random()"; /* any */')).not.toMatch(/Date|random|any/);
});

test("no test is disabled with skip, only or todo", () => {
  const left = /\b(test|it|describe)\.(skip|only|todo)\(/;
  expect(tree.filter((source) => left.test(codeOf(source.text))).map((source) => source.path)).toEqual([]);
  const planted = ["only", "skip", "todo"].map((how) => codeOf(`test.${how}("x", f)`));
  for (const text of planted) expect(text).toMatch(left);
});

test.each(UPWARD_IMPORTS)(
  "the allowed layering violation in which $from imports $to still exists and is documented in the architecture guide",
  ({ from, to }) => {
    const imports = importsOf(readFileSync(from, "utf8")).map((name) => resolveImport(from, name));
    expect(imports).toContain(to);
    expect(followsServerOrder(from, to)).toBe(false);
    const guide = readFileSync("docs/dev/architecture.md", "utf8").split("\n");
    expect(guide.filter((line) => line.includes(from) && line.includes(to))).not.toEqual([]);
  },
);
