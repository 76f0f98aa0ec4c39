/** Tests the recognition of web frameworks and of hashed file names. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { detectFramework } from "../../../../../adapters/cli/project/detect-assets.ts";
import { looksHashed } from "../../../../../adapters/client/upload/retain-hint.ts";
import { writeFileTree } from "../../../../support/rig/cluster-rig.ts";

function detect(files: Record<string, string>): string | undefined {
  const project = mkdtempSync(join(tmpdir(), "ciruela-detect-"));
  onTestFinished(() => rmSync(project, { recursive: true }));
  return detectFramework(writeFileTree(project, files), join(project, "out"))?.retain.join(" ");
}

test.each([
  ["assets/index-BxK3_a9Q.js", "assets/**"],
  ["_astro/client.Cx1FBVJX.js", "_astro/**"],
  ["_app/immutable/entry/start.D2kq0vEx.js", "_app/immutable/**"],
  ["_nuxt/CgZ1xPq7.js", "_nuxt/** !_nuxt/builds/latest.json"],
  ["_next/static/chunks/main-0ecb9ccfcb6c9b24.js", "_next/static/**"],
  ["static/js/main.3f2a9c1b.js", "static/**"],
  ["assets/main.js", undefined],
  ["static/js/jquery.min.js", undefined],
])("a build with %s retains %s", (file, patterns) => {
  expect(detect({ [`out/${file}`]: "" })).toBe(patterns);
});

test("package.json decides only if the source has not been built", () => {
  const project = {
    "package.json": `\ufeff${JSON.stringify({ devDependencies: { vite: "7", astro: "5" } })}`,
  };
  expect(detect(project)).toBe("_astro/**");
  expect(detect({ ...project, "out/index.html": "" })).toBeUndefined();
  expect(detect({ "package.json": "{" })).toBeUndefined();
});

test("words, versions and dates are not taken for hashes", () => {
  const plain = [
    "polyfill.js",
    "MyWidget.js",
    "app-20240131.js",
    "jquery-3.7.1.min.js",
    "bootstrap.bundle.js",
    "es5-shim.js",
    "searchtools.js",
    "pygments.css",
    "lazy_load.js",
    "h5player.js",
  ];
  expect(plain.filter(looksHashed)).toEqual([]);
  const hashed = ["index-C-x_9aQz.css", "453.8ab44547.chunk.js", "index-DiwrgTda.js", "main.abcdef12.js"];
  expect(hashed.filter(looksHashed)).toEqual(hashed);
});
