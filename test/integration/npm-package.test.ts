/**
 * Checks the published npm package: its documentation is self-contained, and its only dependency is the prebuilt native
 * module.
 *
 * @module-tag full
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { expect, test } from "vitest";

/**
 * Returns the paths that a page refers to, either as relative links or as inline code such as `docs/NAME.md` or
 * `NAME.md` (a sibling page).
 */
function findReferencedPaths(page: string, text: string): readonly string[] {
  const links = Array.from(text.matchAll(/\]\((?!\w+:|#)([^)#\s]+)/g), ([, to = ""]) =>
    join(dirname(page), to),
  );
  const names = Array.from(
    text.matchAll(/`((?:docs|packaging)\/[\w./-]+|\w[\w-]*\.md)`/g),
    ([, name = ""]) => (name.includes("/") || name === "README.md" ? name : join(dirname(page), name)),
  );
  return [...links, ...names].map(normalize);
}

test("the npm package contains every file that its documentation refers to", () => {
  const packOutput = execFileSync("npm", ["pack", "--dry-run", "--json", "--ignore-scripts"], {
    encoding: "utf8",
  });
  const [{ files }] = JSON.parse(packOutput) as [{ files: readonly { readonly path: string }[] }];
  const isPacked = (name: string) =>
    files.some(({ path }) => `${path}/`.startsWith(`${name.replace(/\/$/, "")}/`));
  const pages = files.map(({ path }) => path).filter((path) => path.endsWith(".md"));
  expect(pages).toContain("docs/reference/endpoints.md");
  const missing = pages.flatMap((page) =>
    findReferencedPaths(page, readFileSync(page, "utf8")).flatMap((reference) =>
      isPacked(reference) ? [] : `${page}: ${reference}`,
    ),
  );
  expect(missing).toEqual([]);
  expect(findReferencedPaths("docs/a.md", "[b](b.md#c) `docs/d.md` `e.md` [f](https://g)")).toEqual([
    "docs/b.md",
    "docs/d.md",
    "docs/e.md",
  ]);
});

test("installing the npm package requires no compilation", () => {
  const manifest = JSON.parse(readFileSync("package.json", "utf8")) as { optionalDependencies: object };
  expect(manifest).not.toHaveProperty("dependencies");
  expect(Object.keys(manifest.optionalDependencies)).toEqual(["koffi"]); // koffi ships prebuilt binaries as separate packages.
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8")) as {
    packages: Readonly<Record<string, { readonly hasInstallScript?: true; readonly optional?: true }>>;
  };
  const scripts = Object.entries(packages).filter(([, each]) => each.hasInstallScript && !each.optional);
  expect(scripts.map(([path]) => path)).toEqual(["node_modules/esbuild"]);
});
