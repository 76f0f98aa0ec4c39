/** Checks that the architecture guide lists every source directory and every runtime dependency. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { importsOf } from "../tidy.ts";
import { pageOf } from "./markdown.ts";

const PATH = "docs/dev/architecture.md";
const text = readFileSync(PATH, "utf8");
const page = pageOf(PATH, text);

/** The top-level directories that contain the production code. */
const ROOMS = ["kernel", "adapters"];

function packages(): readonly string[] {
  const names = ROOMS.flatMap((room) =>
    readdirSync(room, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts"))
      .flatMap((name) => importsOf(readFileSync(`${room}/${name}`, "utf8"))),
  ).filter((name) => !name.startsWith(".") && !name.startsWith("node:"));
  return [...new Set(names.map((name) => /^(?:@[^/]+\/)?[^/]+/.exec(name)?.[0] ?? name))];
}

test("the architecture guide's dependency table lists every imported package", () => {
  const table = page.sections.get("dependencies") ?? "";
  const listed = Array.from(table.matchAll(/^\| ([^|]+) \|/gm), ([, names = ""]) =>
    names.split(/[ ,]+/),
  ).flat();
  expect(packages()).toContain("koffi");
  expect(packages().filter((name) => !listed.includes(name))).toEqual([]);
});

test("the architecture guide's map lists every source directory", () => {
  const [, map = ""] = /^## Map$([\s\S]*?)^##/m.exec(text) ?? []; // Includes the diagram.

  const folders = ROOMS.flatMap((room) =>
    readdirSync(room, { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => name),
  );
  expect(folders.length).toBeGreaterThan(10);
  expect(folders.filter((name) => !new RegExp(`\\b${name}\\b`).test(map))).toEqual([]);
});
