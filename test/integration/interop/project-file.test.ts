/** Checks the row of "Downgrades" about `ciruela.yaml` against the client of 1.0.0-alpha.3. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { buildRelease } from "./harness/build-old-release.ts";

const ALPHA_3_COMMIT = "41827fe6aa2f53772d5eb48ef2638112f9e85e62";

test("1.0.0-alpha.3 rejects a project file with on-ambiguity, and reads one that init has only extended", async ({
  skip,
}) => {
  const [old] = await Promise.all([buildRelease(ALPHA_3_COMMIT), build()]);
  const oldPrograms = old.ok ? old.programs : skip(old.why);
  const cwd = mkdtempSync(join(tmpdir(), "ciruela-downgrade-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  // `init` reads the whole file, and needs no server.
  const init = (programs: string, name: string) =>
    spawnSync(process.execPath, [join(programs, "cli/main.js"), "init", "--target", name, "127.0.0.1:9"], {
      cwd,
      env: { HOME: cwd },
      encoding: "utf8",
    });
  expect(init(COMPILED_ADAPTERS, "www").status).toBe(0);
  expect(init(oldPrograms, "www")).toMatchObject({
    status: 78,
    stderr: expect.stringContaining('unknown option "on-ambiguity"'),
  });
  const file = join(cwd, "ciruela.yaml");
  writeFileSync(file, readFileSync(file, "utf8").replace(/.*on-ambiguity.*\n/, ""));
  expect(init(COMPILED_ADAPTERS, "docs").status).toBe(0);
  expect(init(oldPrograms, "www").status).toBe(0);
});
