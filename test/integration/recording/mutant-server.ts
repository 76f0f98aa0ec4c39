/**
 * Builds the production server with a mutant (a deliberate bug) in its kernel, by copying `dist/` and rebundling the
 * server.
 */
import { cpSync, symlinkSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { mutate, readMutant } from "../../../sim/cli/mutation/mutant-file.ts";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));

/** Builds the server with the named mutant into `folder`, and returns the path of its entry point. */
export async function buildMutantServer(directory: string, name: string): Promise<string> {
  const mutant = readMutant(name);
  cpSync(join(ROOT, "dist"), directory, { recursive: true });
  symlinkSync(join(ROOT, "node_modules"), join(directory, "node_modules"), "dir");
  await build({
    bundle: true,
    format: "cjs",
    platform: "node",
    target: "node26",
    supported: { "dynamic-import": false },
    tsconfigRaw: "{}",
    entryPoints: [join(ROOT, "adapters/daemon/main.ts")],
    outfile: join(directory, "code/server.js"),
    allowOverwrite: true,
    external: ["koffi"],
    alias: {
      bufferutil: join(ROOT, "adapters/net/websocket/frame-masking.ts"),
      "hash-wasm": "hash-wasm/dist/blake2b.umd.min.js",
    },
    banner: {
      js: `"use strict";\nconst DIST = require("node:url").pathToFileURL(require("node:path").dirname(__dirname)).href + "/";`,
    },
    plugins: [
      {
        name: "planted",
        setup(builder) {
          builder.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
            const relativePath = relative(ROOT, path);
            const text = await readFile(path, "utf8");
            const modulePath = JSON.stringify(relativePath.replace(/\.ts$/, ".js"));
            const source = relativePath === mutant.file ? mutate(text, mutant) : text;
            return {
              contents: source.replace(/\bimport\.meta\.url\b/g, `(DIST + ${modulePath})`),
              loader: "ts",
            };
          });
        },
      },
    ],
  });
  return join(directory, "adapters/daemon/main.js");
}
