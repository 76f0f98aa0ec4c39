/** Runs the Node.js recipe. Every request imports a chunk that only its own version has, and reads a file by name. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { until } from "../../support/rig/child-processes.ts";
import { RecipeSection } from "./recipe-page.ts";
import { writeBuild } from "./scenario.ts";
import {
  BROKEN_VERSION,
  expectRecoveryFromBrokenBuilds,
  runServiceRecipe,
  type ServiceRecipe,
  startServiceRecipe,
} from "./service-recipe.ts";

const HANGING_VERSION = 14_000;
/** Versions that never listen. The broken one fails only after the settling time. */
const FAULTS: Readonly<Record<number, string>> = {
  [BROKEN_VERSION]: `await setTimeout(3_000); await import("missing");`,
  [HANGING_VERSION]: "await setTimeout(3_600_000);",
};

const serverOf = (version: number): string => `
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";

${FAULTS[version] ?? ""}
let requests = 0;
createServer(async (_, response) => {
  await setTimeout(50);
  const chunk = await import("./chunk-${version}.mjs?" + requests++);
  response.end([${version}, chunk.default, readFileSync("data.txt")].join(" "));
}).listen(8000, "127.0.0.1");
`;

const NODE: ServiceRecipe = {
  heading: "Node.js",
  locksLiveVersion: true,
  survivesBrokenBuild: true,
  async prepare({ machine }) {
    const supervisor = readFileSync("examples/application/server/supervise.mjs", "utf8");
    machine.install("/usr/local/bin/supervise.mjs", supervisor);
  },
  build: ({ machine }, version) =>
    writeBuild(machine, {
      "server.mjs": serverOf(version),
      [`chunk-${version}.mjs`]: `export default ${version};`,
      "data.txt": `${version}`,
    }),
};

test("the application example has the recipe's unit", () => {
  const unit = new RecipeSection(NODE.heading).files.get("/etc/systemd/system/app.service") ?? "";
  expect(readFileSync("examples/application/server/app.service", "utf8")).toContain(
    unit.slice(unit.indexOf("[Service]")) || "a unit",
  );
});

test("Node.js fails no request, and keeps its version if it is not reloaded", async () => {
  expect((await runServiceRecipe(NODE)).failures).toEqual([]);
});

test("a Node.js build that cannot start fails its deployment, and the site recovers", () =>
  expectRecoveryFromBrokenBuilds(NODE));

test("a Node.js build that never listens fails its deployment, and its process is killed", async () => {
  const { machine, scenario } = await startServiceRecipe(NODE);
  expect(await scenario.sync(HANGING_VERSION)).toMatchObject({ status: 3 });
  const supervisor = await machine.propertyOf("app", "MainPID");
  const workers = (): Promise<string> =>
    machine.outputOf(`cat /proc/${supervisor}/task/${supervisor}/children`);
  await until("only one worker is left", async () => /^\d+$/.test(await workers()));
  expect(await machine.request()).toBe("1 1 1");
});
