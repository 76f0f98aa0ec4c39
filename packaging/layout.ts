/**
 * Installs the executables with a private copy of Node.js, in the layout that the Debian package and the container
 * image share:
 *
 *   usr/bin/ciruela, ciruela-server -> usr/lib/ciruela/dist/...   run by usr/lib/ciruela/node
 *
 * Run `npm run build` first.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, extname, join } from "node:path";
import { addNodeToSbom } from "./contents.ts";
import { neededLibrariesOf } from "./elf.ts";

export const INSTALL_DIRECTORY = "/usr/lib/ciruela";
const PROGRAMS = { ciruela: "dist/adapters/cli/main.js", "ciruela-server": "dist/adapters/daemon/main.js" };
const DEMO = "dist/adapters/demo/main.js";
/** The files of the native package that are needed at run time, as opposed to its sources for all platforms. */
const NEEDED = new Set(["", ".js", ".cjs", ".json", ".txt", ".node"]);
const NOT_NEEDED = /\/(doc|vendor|lib|musl_\w+)$|\/(cnoke\.cjs|trampolines\.cjs|CMakeLists\.txt)$/;
/**
 * The shared libraries that a standalone Node.js may need. Any other dependency means that the binary is not
 * self-contained.
 */
const SYSTEM_LIBRARIES: Readonly<Record<string, string>> = {
  "libstdc++.so.6": "libstdc++6",
  "libgcc_s.so.1": "libgcc-s1",
  "libatomic.so.1": "libatomic1",
  "ld-linux-x86-64.so.2": "libc6",
  "ld-linux-aarch64.so.1": "libc6",
  "libc.so.6": "libc6",
  "libm.so.6": "libc6",
  "libdl.so.2": "libc6",
  "libpthread.so.0": "libc6",
};

/** Returns the Debian packages that provide an executable's shared libraries. */
export function librariesOf(program: string): readonly string[] {
  const packages = neededLibrariesOf(readFileSync(program)).map((name) => {
    const found = SYSTEM_LIBRARIES[name];
    if (found === undefined)
      throw new Error(
        `${program} depends on ${name}, so it cannot be packaged: unpack a Node release from nodejs.org, and put its bin directory first in PATH`,
      );
    return found;
  });
  return [...new Set(packages)].toSorted((a, b) => (a < b ? -1 : 1));
}

/** Returns false for the files of `dist/` that only a checkout needs: the code cache and the source maps. */
export function isDistributed(file: string): boolean {
  return !/^dist\/cache(\/|$)|\.map$/.test(file);
}

/**
 * Installs everything under `root`. `node` is the binary to bundle, and must be for this machine's CPU architecture.
 */
export function layOut(root: string, node: string): void {
  const home = join(root, INSTALL_DIRECTORY);
  const bin = join(root, "usr/bin");
  for (const directory of [home, bin]) mkdirSync(directory, { recursive: true });
  cpSync(node, join(home, "node"), { dereference: true });
  chmodSync(join(home, "node"), 0o755);
  cpSync("dist", join(home, "dist"), {
    recursive: true,
    filter: isDistributed,
  });
  const sbomFile = join(home, "dist/sbom.cdx.json");
  const version = execFileSync(node, ["--print", "process.versions.node"], { encoding: "utf8" }).trim();
  writeFileSync(sbomFile, addNodeToSbom(readFileSync(sbomFile, "utf8"), version));
  for (const each of ["koffi", `@koromix/koffi-linux-${process.arch}`])
    cpSync(join("node_modules", each), join(home, "node_modules", each), {
      recursive: true,
      filter: (file) => NEEDED.has(extname(file)) && !NOT_NEEDED.test(file),
    });
  for (const file of [...Object.values(PROGRAMS), DEMO]) {
    const program = join(home, file);
    writeFileSync(program, readFileSync(program, "utf8").replace(/^#!.*/, `#!${INSTALL_DIRECTORY}/node`));
  }
  for (const [name, file] of Object.entries(PROGRAMS))
    symlinkSync(join("../lib/ciruela", file), join(bin, name));
}

/** Returns the licence texts of everything that `layOut` copies. */
export function licences(node: string): string {
  const files = [
    ["Ciruela", "LICENSE"],
    ["Packages in its programs", "dist/LICENCES"],
    ["koffi", "node_modules/koffi/LICENSE.txt"],
    ["node-addon-api, in koffi", "node_modules/koffi/vendor/node-addon-api/LICENSE.md"],
    ["node-api-headers, in koffi", "node_modules/koffi/vendor/node-api-headers/LICENSE"],
    ["Node.js", licenceOf(node)],
  ] as const;
  return files
    .map(([component, file]) => `${component}\n\n${readFileSync(file, "utf8").trim()}\n`)
    .join(`\n${"-".repeat(80)}\n\n`);
}

/** Finds the licence of Node.js, either in an unpacked release or where Debian's package installs it. */
function licenceOf(node: string): string {
  const candidates = [
    join(dirname(node), "../LICENSE"),
    "/usr/share/doc/nodejs/LICENSE",
    "/usr/share/doc/nodejs/copyright",
  ];
  for (const candidate of candidates) {
    try {
      if (/Node\.js/.test(readFileSync(candidate, "utf8"))) return candidate;
    } catch {
      // Try the next candidate path.
    }
  }
  throw new Error(`cannot find Node's licence at ${candidates.join(" or ")}`);
}
