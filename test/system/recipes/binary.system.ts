/** Runs the recipe for a compiled binary with a small web server in C. Every request reads a file by name. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { writeBuild } from "./scenario.ts";
import {
  BROKEN_VERSION,
  expectRecoveryFromBrokenBuilds,
  runServiceRecipe,
  type ServiceRecipe,
} from "./service-recipe.ts";

const SOURCE = readFileSync(join(import.meta.dirname, "web-server.c"), "utf8");

const BINARY: ServiceRecipe = {
  heading: "A compiled binary",
  locksLiveVersion: true,
  survivesBrokenBuild: false,
  async build({ machine }, version) {
    writeBuild(machine, { "server.c": SOURCE, "data.txt": `${version}` });
    const isBroken = Number(version === BROKEN_VERSION);
    await machine.outputOf(`cc -DVERSION=${version} -DIS_BROKEN=${isBroken} -o build/server build/server.c`);
  },
  async finish({ machine }) {
    const pid = await machine.propertyOf("app", "MainPID");
    expect(await machine.outputOf(`cat /proc/${pid}/comm`)).toBe("server");
  },
};

test("a binary never mixes two versions, and keeps its version if it is not restarted", async () => {
  const { failures } = await runServiceRecipe(BINARY);
  // A restart closes the port.
  expect(failures.filter((failure) => !/curl: \((7|52|56)\)/.test(failure))).toEqual([]);
});

test("a binary that cannot start fails its deployment, and the site recovers", () =>
  expectRecoveryFromBrokenBuilds(BINARY));
