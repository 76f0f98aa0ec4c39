/** Keeps the decisions of release commands in the kernel, and the manual's table of guards equal to the kernel's. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { GUARDS } from "../../kernel/client/deployment/guards.ts";

test("only the adapter that runs the uploader handles its jobs", () => {
  const files = readdirSync("adapters", { recursive: true, encoding: "utf8" }).filter(
    (name) => name.endsWith(".ts") && /\bUploadJob\b/.test(readFileSync(`adapters/${name}`, "utf8")),
  );
  expect(files).toEqual(["client/upload/run-upload.ts"]);
});

test.each(Object.keys(GUARDS.deploy))("the manual states the guard %s for every intent", (guard) => {
  const cells = Object.values(GUARDS).map((rules) => rules[guard]);
  expect(readFileSync("docs/guarantees.md", "utf8")).toContain(`(${guard}) | ${cells.join(" | ")} |`);
});
