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
  ["_next/static/chunks/main-0ecb9ccfcb6c9b24.js", "_next/static/** _next/data/**"],
  ["static/js/main.3f2a9c1b.js", "static/**"],
  ["assets/main-0ecb9ccfcb6c9b24.min.js", "assets/**"],
  ["assets/main.js", undefined],
  ["static/js/jquery.min.js", undefined],
])("a build with %s retains %s", (file, patterns) => {
  expect(detect({ [`out/${file}`]: "" })).toBe(patterns);
});

test("package.json decides if the source has no assets yet", () => {
  const project = {
    "package.json": `\ufeff${JSON.stringify({ devDependencies: { vite: "7", astro: "5" } })}`,
  };
  expect(detect(project)).toBe("_astro/**");
  expect(detect({ ...project, "out/index.html": "" })).toBe("_astro/**");
  expect(detect({ "package.json": "{" })).toBeUndefined();
});

test.each([
  ["vite", "static/index-BxK3_a9Q.js", "static/**"],
  ["vite", "assets/js/index-BxK3_a9Q.js", "assets/**"],
  ["vite", "assets/index-Dashword.js", "assets/**"],
  ["astro", "bundles/page.BxK3_a9Q.js", "bundles/**"],
  ["astro", "client/_astro/page.BxK3_a9Q.js", "client/_astro/**"],
  ["@sveltejs/kit", "app/immutable/entry/start.BxK3_a9Q.js", "app/immutable/**"],
  ["@sveltejs/kit", "client/_app/immutable/entry/start.BxK3_a9Q.js", "client/_app/immutable/**"],
  ["next", "static/chunks/0q3x~k1.js", "static/**"],
  ["nuxt", "public/_nuxt/CgZ1xPq7.js", "public/_nuxt/** !public/_nuxt/builds/latest.json"],
  ["react-scripts", "static/js/main.31209418.js", "static/**"],
  ["vite", "assets/main.js", ""],
  ["vite", "index-BxK3_a9Q.js", ""],
  ["vite", "node_modules/index-BxK3_a9Q.js", "assets/**"],
  ["vite", "dist/assets/index-BxK3_a9Q.js", "dist/assets/**"],
])("a build of %s with %s retains %j", (dependency, file, patterns) => {
  const manifest = JSON.stringify({ dependencies: { [dependency]: "*" } });
  expect(detect({ "package.json": manifest, [`out/${file}`]: "" })).toBe(patterns);
});

test("excepts the files that the bundler copies unhashed from `public`", () => {
  const files = [
    "out/assets/index-BxK3_a9Q.js",
    "public/assets/a[1].pdf",
    "public/assets/img/a.png",
    "public/b",
  ];
  expect(detect(Object.fromEntries(files.map((file) => [file, ""])))).toBe(
    "assets/** !assets/a\\[1].pdf !assets/img/a.png",
  );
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
