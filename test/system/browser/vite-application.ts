/**
 * Builds releases of a small web application with Vite. The entry chunk and the lazy chunk bundle real libraries, so that
 * their sizes and their compressibility are realistic.
 *
 * The release number appears in every source file, so each release has new names for all three of its assets.
 */
import { mkdirSync, readdirSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "vite";
import { writeFileTree } from "../../support/rig/cluster-rig.ts";

/** A release that has this file is meant to fail the `after` hook. */
export const BROKEN_MARKER = "broken";

const NODE_MODULES = fileURLToPath(new URL("../../../node_modules", import.meta.url));
const ENTRY_BYTES_MIN = 200_000;

export type ViteRelease = {
  readonly number: number;
  /** Vite's output directory. */
  readonly directory: string;
  /** The paths of the hashed files, relative to `directory`. */
  readonly assets: readonly string[];
};

/** Builds one release in a new directory under `parent`. */
export async function buildRelease(parent: string, number: number, isBroken = false): Promise<ViteRelease> {
  const root = join(parent, `release-${number}`);
  mkdirSync(root, { recursive: true });
  symlinkSync(NODE_MODULES, join(root, "node_modules"));
  writeFileTree(root, { ...sourcesOf(number), ...(isBroken ? { [`public/${BROKEN_MARKER}`]: "" } : {}) });
  await build({ root, configFile: false, logLevel: "error" });
  const directory = join(root, "dist");
  const assets = readdirSync(join(directory, "assets")).map((name) => `assets/${name}`);
  const entry = assets.find((path) => /^assets\/index-.*\.js$/.test(path));
  if (entry === undefined || statSync(join(directory, entry)).size < ENTRY_BYTES_MIN)
    throw new Error(`Vite built no entry chunk of at least ${ENTRY_BYTES_MIN} bytes: ${assets.join(", ")}`);
  return { number, directory, assets };
}

function sourcesOf(number: number): Readonly<Record<string, string>> {
  const spacingRules = Array.from(
    { length: 100 },
    (_, step) => `.m-${step} { margin: ${step}px }\n.p-${step} { padding: ${step}px }\n`,
  );
  return {
    "index.html": `<!doctype html>
      <html lang="en">
        <head>
          <meta charset="utf-8">
          <title>Orders</title>
          <link rel="icon" href="/icon.svg">
          <script type="module" src="/src/main.js"></script>
        </head>
        <body><h1></h1><button>Report</button><output></output><pre></pre></body>
      </html>`,
    "public/icon.svg":
      '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 2 2"><circle cx="1" cy="1" r="1"/></svg>',
    "src/style.css": `h1::after { content: " (style ${number})" }\n${spacingRules.join("")}`,
    "src/main.js": `
      import "./style.css";
      import * as generators from "fast-check";
      import * as yaml from "yaml";
      window.libraries = { generators, yaml }; // Prevents tree shaking.
      const orders = await generators.sample(generators.record({ quantity: generators.nat(9) }), 3);
      document.querySelector("pre").textContent = yaml.stringify(orders);
      document.querySelector("h1").textContent = "release ${number}";
      document.querySelector("button").onclick = async () => {
        document.querySelector("output").textContent = await import("./report.js").then(
          ({ render }) => render(orders),
          (error) => "failed: " + error.message,
        );
      };`,
    "src/report.js": `
      import { sha256 } from "@noble/hashes/sha2.js";
      import { encode } from "cborg";
      export function render(orders) {
        document.querySelector("pre").textContent = sha256(encode(orders)).join(" ");
        return "report ${number}";
      }`,
  };
}
