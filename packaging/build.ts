/**
 * Builds `dist/`. Each executable is bundled with all its imports into one file in `dist/code/`, which
 * `adapters/process/start.ts` runs with V8's code cache. The only dependency that users install is the native one, which the client can do without.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { cp, mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join, relative, sep } from "node:path";
import { build, type Plugin } from "esbuild";
import {
  CHANGE_REASONS,
  COMMAND_REASONS,
  READ_REASONS,
  SOURCE_REASONS,
  UPLOAD_OUTCOME_TEXTS,
  UPLOAD_REASONS,
} from "../adapters/client/report/reason-codes.ts";
import { buildSbom, licencesOf, readPackageInfo, packagesIn } from "./contents.ts";
import { LIBRARY_GUARD, OLDEST_NODE, PROGRAM_GUARD } from "./node-version-guard.ts";

const ROOT = join(import.meta.dirname, "..");
const DIST = join(ROOT, "dist");
/** Maps each entry point that is run or loaded by its path in `dist/` to the name of its bundle. */
const ENTRIES = {
  "adapters/cli/main": "client",
  "adapters/daemon/main": "server",
  "adapters/disk/storage-thread": "storage-thread",
  "adapters/demo/main": "demo",
} as const;
/** The library is loaded by Node.js itself, because the code cache sets V8 flags for the whole process. */
const LIBRARY = { "adapters/client/api/index": "library" } as const;
/** The demo's cluster, as a module for `examples/`. */
const LOCAL_CLUSTER = { "adapters/demo/local-cluster": "local-cluster" } as const;
const NATIVE = ["koffi"];
/** The files that `ciruela setup` sends to a server. */
const RESOURCES = [
  ...readdirSync(join(ROOT, "adapters/cli/setup"))
    .filter((name) => name.endsWith(".sh"))
    .map((name) => `adapters/cli/setup/${name}`),
  "packaging/ciruela-server.service",
  "packaging/prometheus/alerts.yml",
];

/**
 * Banner of each bundle. It defines the base URL that replaces `import.meta.url`. That is a function, because the library never needs it,
 * and has no `__dirname` once it is part of an application's ES module bundle.
 */
const BUNDLE_BANNER = `"use strict";
${LIBRARY_GUARD}
const distUrl = () => require("node:url").pathToFileURL(require("node:path").dirname(__dirname)).href + "/";`;

/** Returns a relative path with forward slashes, so that a build on Windows gives the same files. */
const relativeUrl = (from: string, to: string): string => relative(from, to).replaceAll(sep, "/");

/** Rewrites `import.meta.url`, so that each module behaves as if `dist/` mirrored the source tree. */
const rewriteImportMeta: Plugin = {
  name: "places",
  setup(builder) {
    builder.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const own = JSON.stringify(relativeUrl(ROOT, path).replace(/\.ts$/, ".js"));
      const text = await readFile(path, "utf8");
      return { contents: text.replace(/\bimport\.meta\.url\b/g, `(distUrl() + ${own})`), loader: "ts" };
    });
  },
};

/**
 * Patches cbor-x, which calls a non-function to detect that code generation is disabled. To build that error's message,
 * V8 reparses the whole bundle, which costs 10 ms in every thread that starts.
 */
const noEval: Plugin = {
  name: "no-eval",
  setup(builder) {
    builder.onLoad({ filter: /cbor-x[\\/]dist[\\/]index-no-eval\.cjs$/ }, async ({ path }) => {
      const text = await readFile(path, "utf8");
      const contents = text.replace("new BlockedFunction ('')", "throw null");
      return contents === text ? { errors: [{ text: `${path} is another one` }] } : { contents };
    });
  },
};

/**
 * Builds the dashboard as one HTML file. Its CSP allows only the hashed inline script and style, and requests to its
 * own server.
 */
async function buildDashboard(): Promise<string> {
  const directory = join(ROOT, "adapters/daemon/dashboard/browser");
  const { outputFiles } = await build({
    entryPoints: [join(directory, "page.ts"), join(directory, "page.css")],
    bundle: true,
    write: false,
    outdir: directory,
    format: "iife",
    platform: "browser",
    target: ["chrome123", "firefox120", "safari17.5"], // The first versions that support light-dark().
    minify: true,
    logLevel: "warning",
    tsconfigRaw: "{}",
  });
  const [script = "", style = ""] = [".js", ".css"].map((end) => {
    return outputFiles.find(({ path }) => path.endsWith(end))?.text.trim() ?? "";
  });
  const hashOf = (text: string): string => `'sha256-${createHash("sha256").update(text).digest("base64")}'`;
  const policy = [
    "default-src 'none'",
    `script-src ${hashOf(script)}`,
    `style-src ${hashOf(style)}`,
    "connect-src 'self'",
    "img-src data:", // Allows the empty icon, which stops browsers from requesting a favicon.
    "base-uri 'none'",
    "form-action 'none'",
  ].join("; ");
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policy}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>ciruela</title>
<link rel="icon" href="data:,">
<style>${style}</style>
<body>
<noscript>The dashboard requires JavaScript. The server's status is also available as JSON at <a href="status/">/status/</a>.</noscript>
<script>${script}</script>
</body>
</html>
`;
}

/** Returns the library's declarations, with the reason codes listed so that editors can complete them. */
async function buildDeclarations(): Promise<string> {
  const tables = [
    UPLOAD_REASONS,
    UPLOAD_OUTCOME_TEXTS,
    SOURCE_REASONS,
    READ_REASONS,
    CHANGE_REASONS,
    COMMAND_REASONS,
  ];
  const codes = [...new Set(tables.flatMap(Object.keys))].toSorted().map((code) => `\n  | "${code}"`);
  const text = await readFile(join(ROOT, "adapters/client/api/declarations.d.ts"), "utf8");
  return text.replace("ReasonCode = string;", `ReasonCode =${codes.join("")}\n  | (string & {});`);
}

const staging = `${DIST}.new`;
await rm(staging, { recursive: true, force: true });
const shared = {
  bundle: true,
  format: "cjs",
  platform: "node",
  target: `node${OLDEST_NODE}`,
  supported: { "dynamic-import": false }, // Compiles `import()` to `require`.
  logLevel: "warning",
  tsconfigRaw: "{}", // Ignores the separate tsconfig of each source directory.
} as const;
const { metafile } = await build({
  ...shared,
  entryPoints: Object.entries({ ...ENTRIES, ...LIBRARY, ...LOCAL_CLUSTER }).map(([entry, code]) => ({
    in: join(ROOT, `${entry}.ts`),
    out: code,
  })),
  outdir: join(staging, "code"),
  sourcemap: true,
  sourcesContent: false,
  external: NATIVE,
  alias: {
    bufferutil: join(ROOT, "adapters/net/websocket/frame-masking.ts"),
    "hash-wasm": "hash-wasm/dist/blake2b.umd.min.js",
  },
  metafile: true,
  banner: { js: BUNDLE_BANNER },
  plugins: [rewriteImportMeta, noEval],
});
await build({
  ...shared,
  entryPoints: [join(ROOT, "adapters/process/start.ts")],
  outfile: join(staging, "start.js"),
});
for (const [entry, code] of Object.entries(ENTRIES)) {
  const isExecutable = entry.endsWith("/main");
  const directory = join(staging, dirname(entry));
  const start = `${relativeUrl(directory, staging)}/start.js`;
  const file = `require.resolve("${relativeUrl(directory, staging)}/code/${code}.js")`;
  await mkdir(directory, { recursive: true });
  const text = isExecutable
    ? `#!/usr/bin/env node\n${PROGRAM_GUARD}\nrequire("${start}").start(${file});\n`
    : `module.exports = require("${start}").load(${file});\n`;
  await writeFile(join(staging, `${entry}.js`), text, { mode: isExecutable ? 0o755 : 0o644 });
}
await writeFile(join(staging, "code/library.d.ts"), await buildDeclarations());
const own = await readPackageInfo(ROOT);
const { version } = own;
await writeFile(join(staging, "package.json"), `${JSON.stringify({ version, type: "commonjs" })}\n`);
await mkdir(join(staging, "adapters/daemon/dashboard"), { recursive: true });
await writeFile(join(staging, "adapters/daemon/dashboard/page.html"), await buildDashboard());
for (const file of RESOURCES) await cp(join(ROOT, file), join(staging, file));
const bundled = await packagesIn(ROOT, Object.keys(metafile.inputs));
const external = await packagesIn(
  ROOT,
  NATIVE.map((name) => `node_modules/${name}`).filter((path) => existsSync(join(ROOT, path))),
);
await writeFile(join(staging, "LICENCES"), await licencesOf(bundled));
await writeFile(join(staging, "sbom.cdx.json"), buildSbom(own, [...bundled, ...external]));
await rm(DIST, { recursive: true, force: true });
await rename(staging, DIST);
