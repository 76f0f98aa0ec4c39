/** Runs the built entry points on a Node.js that reports another version. */
import { spawnSync, type SpawnSyncReturns } from "node:child_process";
import { expect, test } from "vitest";

function runAs(version: string, code: string): SpawnSyncReturns<string> {
  const disguise = `Object.defineProperty(process.versions, "node", { value: "${version}" });`;
  return spawnSync(process.execPath, ["--eval", disguise + code], { encoding: "utf8" });
}

const REFUSAL = expect.stringContaining("needs Node.js 26, and cannot start below 20.19");

test.each([
  ["cli", "18.20.4"],
  ["daemon", "20.9.0"],
])("the %s program refuses Node.js %s with a status that systemd does not restart", (program, version) => {
  expect(runAs(version, `require("./dist/adapters/${program}/main.js")`)).toMatchObject({
    status: 78,
    stderr: REFUSAL,
  });
});

test("the library throws on an old Node.js, and loads on a newer major version with a lower minor one", () => {
  const code = `try { require("./dist/code/library.js") } catch (error) { console.log(error.message) }`;
  expect(runAs("18.20.4", code)).toMatchObject({ status: 0, stdout: REFUSAL });
  expect(runAs("22.1.0", code)).toMatchObject({ status: 0, stdout: "" });
});

test("the build refuses an old Node.js", () => {
  expect(runAs("20.9.0", `import("./packaging/prepare.mjs")`)).toMatchObject({ status: 1, stderr: REFUSAL });
});
