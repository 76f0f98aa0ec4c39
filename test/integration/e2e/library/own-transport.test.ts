/** Tests the example that embeds two kernels, as `docs/dev/plug-ins.md` runs it. */
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";

const EXAMPLE = "adapters/embedding/own-transport.ts";
const run = promisify(execFile);

test("deploys a directory to both servers over its own transport, and replaces it after a restart", async () => {
  await build();
  const output = mkdtempSync(join(tmpdir(), "ciruela-embed-"));
  onTestFinished(() => rmSync(output, { recursive: true }));
  for (const source of ["examples/static-site", "kernel/core"]) {
    const { stdout } = await run(process.execPath, ["--import", "tsx", EXAMPLE, source, output]);
    expect(stdout.trim().split("\n").toSorted()).toEqual([
      "server1 has /site/current",
      "server2 has /site/current",
    ]);
    for (const server of ["server1", "server2"])
      await run("diff", ["-r", source, join(output, server, "site/current")]);
  }
});

test("a copy outside the checkout that loses its first datagrams still waits for both servers", async () => {
  await build();
  const output = mkdtempSync(join(tmpdir(), "ciruela-embed-"));
  onTestFinished(() => rmSync(output, { recursive: true }));
  const copy = readFileSync(EXAMPLE, "utf8")
    .replaceAll(/from "(\..*)"/g, (_, path) => `from "${resolve(dirname(EXAMPLE), path)}"`)
    .replace("send: (to, bytes) =>", "$& performance.now() > lossEnd &&")
    .replace("const signer =", "const lossEnd = performance.now() + 2000; $&");
  expect(copy.match(/lossEnd/g)).toHaveLength(2);
  writeFileSync(join(output, "copy.mts"), copy);
  await run(process.execPath, ["--import", "tsx", join(output, "copy.mts"), "kernel/core", output]);
  await run("diff", ["-r", "kernel/core", join(output, "server2/site/current")]);
});

test("imports only the documented entry points", () => {
  const imports = Array.from(readFileSync(EXAMPLE, "utf8").matchAll(/from "(\..*)"/g), ([, path]) => path);
  expect(imports).toEqual(["../../kernel/api.ts", "./api.ts"]);
});
