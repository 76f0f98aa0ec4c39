/** Tests `--invariant`, which adds a user's invariant to the checks of the kernel. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { castOf } from "../../../sim/runner/protocols/active-protocol.ts";
import { loadUserInvariant } from "../../../sim/runner/protocols/user-invariant.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { runSimulatorInProcess as sim, setUpSimulator } from "./run-simulator.ts";

// Workers print to the descriptors that they inherit, so only a separate process captures their output.
const piped = setUpSimulator().sim;
const EXAMPLE = "sim/examples/single-switch.ts";
const UPLOAD = "cluster 1\nat 1s upload c1 /site/a #7 files=1 bytes=200 to n1\n";
const directory = mkdtempSync(join(tmpdir(), "ciruela-invariant-"));
afterAll(() => rmSync(directory, { recursive: true }));

function save(name, text) {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const runWith = (create) =>
  runScript(parseScript(UPLOAD).script, { ...castOf({}), invariants: [loadUserInvariant(create)] });

test("reduces a violation of the example to a script that names the file, and refuses to run without it", async () => {
  const script = save(
    "again.sim",
    `${UPLOAD}at 2s crash n1 images=empty\nat 3s start n1\nat 4s upload c2 /site/a #7 files=1 bytes=200 to n1\n`,
  );
  const shrunk = await sim("shrink", script, "--invariant", EXAMPLE);
  expect(shrunk.code).toBe(1);
  expect(shrunk.out).toMatch(
    /^\/\/ fails: own_invariant\n\/\/ invariant: sim\/examples\/single-switch.ts\n\/\/ simulator: /,
  );
  const found = save("found.sim", shrunk.out);
  expect((await sim("why", found, "--invariant", EXAMPLE)).out).toMatch(
    /own_invariant .* n1 switches \/site\/a to the upload of c1 again\n$/,
  );
  expect(await sim("run", found)).toMatchObject({
    code: 64,
    err: expect.stringContaining(`pass --invariant ${EXAMPLE}`),
  });
});

test("runs the guide's JavaScript file, and reports the line of a mistake in one", async () => {
  const [, source] = /```js\n([^]*?)```/.exec(readFileSync("docs/dev/plug-ins.md", "utf8"));
  const script = save("upload.sim", UPLOAD);
  expect((await sim("run", script, "--invariant", save("guide.js", source))).code).toBe(0);
  const broken = save("broken.js", source.replace("fact.kind", "fact.typo.kind"));
  const { code, err } = await sim("run", script, "--invariant", broken);
  expect(code).toBe(64);
  expect(err).toMatch(/invalid --invariant file: `onFact` throws TypeError: .*broken\.js:5\)/);
});

test("prints into a pipe from every worker, and calls the invariant once for each seed", async () => {
  const counting = save(
    "counting.js",
    `let runs = 0;
export function invariant({ world }) {
  runs += 1;
  return { onHealed: () => console.log("seed %s, run %d", world.seed, runs) };
}`,
  );
  const args = ["run", save("upload.sim", UPLOAD), "--seeds", "1..3", "--invariant", counting, "--jobs"];
  const { code, out } = await piped(...args, "1");
  expect(code).toBe(0);
  expect(out).toMatch(/^seed 1, run 1\nseed 2, run 2\nseed 3, run 3\n.*passed/);
  expect((await piped(...args, "2")).out.match(/^seed \d/gm).toSorted()).toEqual([
    "seed 1",
    "seed 2",
    "seed 3",
  ]);
});

test("keeps printed lines out of a reduced script, and prints them for the first run only", async () => {
  const failing = save(
    "failing.js",
    `export const invariant = () => ({ onHealed() { console.log("printed"); return "broken"; } });`,
  );
  const { code, out, err } = await piped("shrink", save("upload.sim", UPLOAD), "--invariant", failing);
  expect(code).toBe(1);
  expect(parseScript(out).ok).toBe(true);
  expect(err.match(/^printed$/gm)).toHaveLength(1);
});

test("fails a run at the liveness deadline while the invariant has something pending", () => {
  const { failure } = runWith(() => ({ findPending: () => "still waiting" }));
  expect(failure).toMatchObject({ code: "own_invariant", detail: "own_invariant: still waiting" });
  expect(failure.time).toBeGreaterThan(480_000_000);
});

test.each(["onFact", "onStep", "onLog", "onFsCall", "onReport", "onHealed", "onConverged"])(
  "an error from %s is a violation",
  (name) => {
    const fail = () => {
      throw new Error("broken");
    };
    expect(runWith(() => ({ [name]: fail })).failure).toMatchObject({
      code: "own_invariant",
      detail: "own_invariant: broken",
    });
  },
);

test.each([
  ["is no function", {}, "`invariant` is an object"],
  ["has no handler", () => ({}), "return some of the handlers onFact"],
  ["misspells a handler", () => ({ onFacts() {} }), "`onFacts` is not one of the handlers"],
  ["reads the real clock", () => ({ onFact: () => void Date.now() }), "Date.now inside a simulated run"],
  ["returns a boolean", () => ({ onFsCall: () => true }), "`onFsCall` returns true"],
])("refuses an invariant that %s", (_, create, message) => {
  expect(() => runWith(create)).toThrow(message);
});
