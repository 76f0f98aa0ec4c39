/** Tests `--invariant`, which adds a user's invariant to the checks of the kernel. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { castOf } from "../../../sim/runner/protocols/active-protocol.ts";
import { loadUserInvariant } from "../../../sim/runner/protocols/user-invariant.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { runSimulatorInProcess as sim } from "./run-simulator.ts";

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
