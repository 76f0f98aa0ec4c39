/** Checks that the architecture guide lists every source directory and every runtime dependency. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { importsOf } from "../conventions.ts";
import { parseMarkdown } from "./markdown-parser.ts";

const PATH = "docs/dev/architecture.md";
const text = readFileSync(PATH, "utf8");
const page = parseMarkdown(PATH, text);

/** The top-level directories that contain the production code. */
const SOURCE_ROOTS = ["kernel", "adapters"];

function importedPackages(): readonly string[] {
  const names = SOURCE_ROOTS.flatMap((root) =>
    readdirSync(root, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts"))
      .flatMap((name) => importsOf(readFileSync(`${root}/${name}`, "utf8"))),
  ).filter((name) => !name.startsWith(".") && !name.startsWith("node:"));
  return [...new Set(names.map((name) => /^(?:@[^/]+\/)?[^/]+/.exec(name)?.[0] ?? name))];
}

test("the architecture guide's dependency table lists every imported package", () => {
  const table = page.sections.get("dependencies") ?? "";
  const listed = Array.from(table.matchAll(/^\| ([^|]+) \|/gm), ([, names = ""]) =>
    names.split(/[ ,]+/),
  ).flat();
  expect(importedPackages()).toContain("koffi");
  expect(importedPackages().filter((name) => !listed.includes(name))).toEqual([]);
});

test("the architecture guide's map lists every source directory", () => {
  const [, map = ""] = /^## Map$([\s\S]*?)^##/m.exec(text) ?? []; // Includes the diagram.

  const directories = SOURCE_ROOTS.flatMap((root) =>
    readdirSync(root, { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => name),
  );
  expect(directories.length).toBeGreaterThan(10);
  expect(directories.filter((name) => !new RegExp(`\\b${name}\\b`).test(map))).toEqual([]);
});
