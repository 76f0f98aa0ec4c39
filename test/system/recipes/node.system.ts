/** Runs the Node.js recipe. Every request imports a chunk that only its own version has, and reads a file by name. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { runRecipe, writeBuild } from "./scenario.ts";

const serverOf = (version: number, host: string, port: number): string => `
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";

let requests = 0;
createServer(async (_, response) => {
  await setTimeout(50);
  const chunk = await import("./chunk-${version}.mjs?" + requests++);
  response.end([${version}, chunk.default, readFileSync("data.txt")].join(" "));
}).listen(${port}, "${host}");
`;

test("Node.js fails no request, and keeps its version if it is not reloaded", async () => {
  const { failures } = await runRecipe("127.0.221", {
    heading: "Node.js",
    name: "app",
    locksLiveVersion: true,
    build: ({ machine }, version) =>
      writeBuild(machine, {
        "server.mjs": serverOf(version, machine.host, machine.port),
        [`chunk-${version}.mjs`]: `export default ${version};`,
        "data.txt": `${version}`,
      }),
    start({ machine }) {
      const supervisor = readFileSync("examples/application/server/supervise.mjs", "utf8");
      machine.install("/usr/local/bin/supervise.mjs", supervisor);
      machine.startUnit("app", "root"); // This Node.js may be installed in root's home directory.
    },
    request: ({ machine }) => machine.request(),
  });
  expect(failures).toEqual([]);
});
