/** Tests that `--cast` files written for earlier releases can still import the modules that those releases offered. */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { build } from "esbuild";
import { expect, test } from "vitest";
import { MOVED_MODULES, redirectLegacyImports } from "../../../../sim/cli/workers/legacy-imports.ts";

/** The imports of the guide and the examples of release 4c84d8d2, as a file in `sim/examples/` writes them. */
const RELEASED_IMPORTS = `
  export { root, unless, unlink, durableReplace, removeTree } from "../../kernel/storage/calls.ts";
  export { temporaryName } from "../../kernel/storage/names.ts";
  export { utf8Decode, utf8Encode } from "../../kernel/text.ts";
  export { below, keyed } from "../../kernel/prng.ts";
  export { contentOf, plantEntry } from "../disk/content.ts";
  export { readWhole } from "../disk/whole-file.ts";
  export { mark } from "../run/own-cast.ts";
  export { deedOf } from "../script/script.ts";
  export { toyCast } from "./toy-cluster.ts";`;

/** Bundles a module in `sim/examples/`, and returns the names that it exports. */
async function exportsOf(contents: string): Promise<readonly string[]> {
  const { metafile } = await build({
    stdin: { contents, resolveDir: resolve("sim/examples") },
    bundle: true,
    write: false,
    metafile: true,
    format: "esm",
    packages: "external",
    logLevel: "silent",
    plugins: [{ name: "redirect", setup: (each) => redirectLegacyImports(each, resolve(".")) }],
  });
  return Object.values(metafile.outputs).flatMap((output) => output.exports);
}

test("a --cast file can still import the module paths and names that the last release documented", async () => {
  expect(await exportsOf(RELEASED_IMPORTS)).toEqual(expect.arrayContaining(["keyed", "mark", "removeTree"]));
});

test.each([...MOVED_MODULES])(
  "a --cast file can still import %s after that module moved to %s",
  async (former, current) => {
    expect([existsSync(former), existsSync(current)]).toEqual([false, true]);
    const [before, after] = await Promise.all(
      [former, current].map((path) => exportsOf(`export * from "../../${path}";`)),
    );
    expect(before).toEqual(expect.arrayContaining([...(after ?? [])]));
  },
);

test("a --cast file that imports a module that never existed fails to build", async () => {
  await expect(exportsOf('export * from "../run/missing.ts";')).rejects.toThrow("Could not resolve");
});
