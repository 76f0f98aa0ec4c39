/**
 * Keeps `--cast` files that were written for earlier releases working after modules have moved or exports have been
 * renamed. The tables cover every module that the guide or the examples of a release imported.
 */
import { basename, join, relative, resolve } from "node:path";
import type { PluginBuild } from "esbuild";

/** Maps the former path of a module to its current path. Both are relative to the project root. */
export const MOVED_MODULES: ReadonlyMap<string, string> = new Map([
  ["kernel/effect.ts", "kernel/boundary/effect.ts"],
  ["kernel/event.ts", "kernel/boundary/event.ts"],
  ["kernel/ids.ts", "kernel/core/model/ids.ts"],
  ["kernel/log-events.ts", "kernel/boundary/log-events.ts"],
  ["kernel/prng.ts", "kernel/core/base/prng.ts"],
  ["kernel/storage/call.ts", "kernel/storage/io/syscall-types.ts"],
  ["kernel/storage/calls.ts", "kernel/storage/io/syscalls.ts"],
  ["kernel/storage/names.ts", "kernel/storage/io/on-disk-names.ts"],
  ["kernel/storage/request.ts", "kernel/storage/disk-requests.ts"],
  ["kernel/text.ts", "kernel/core/base/text.ts"],
  ["sim/disk/content.ts", "sim/world/disk/content/generated-trees.ts"],
  ["sim/disk/whole-file.ts", "sim/world/disk/calls/whole-file.ts"],
  ["sim/run/own-cast.ts", "sim/runner/protocols/custom-protocol.ts"],
  ["sim/run/own-promises.ts", "sim/runner/protocols/custom-invariants.ts"],
  ["sim/run/participants.ts", "sim/runner/protocols/protocol-interface.ts"],
  ["sim/script/script.ts", "sim/scenarios/script/script.ts"],
  ["sim/world/host-types.ts", "sim/world/hosts/host-types.ts"],
]);

/**
 * Extra exports for each old module path, beyond those of the module that replaced it. Each is an export clause and the
 * module to re-export it from.
 */
const FORMER_EXPORTS: Readonly<Record<string, readonly [clause: string, module: string]>> = {
  "kernel/prng.ts": [
    "keyedPrng as keyed, prngKeyOf as keyOf, derivePrng as streamOf, nextUint32 as next, randomBelow as below, sampleMatching as sampleOf",
    "kernel/core/base/prng.ts",
  ],
  "kernel/storage/calls.ts": ["removeTree", "kernel/storage/io/remove-tree.ts"],
  "kernel/text.ts": ["copyOfBytes as ownBytes", "kernel/core/base/text.ts"],
  "sim/script/script.ts": ["actionOfVerb as deedOf", "sim/scenarios/script/script.ts"],
  "sim/disk/content.ts": ["writeGeneratedTree as plantTree", "sim/world/disk/content/generated-trees.ts"],
};

const NAMESPACE = "moved-module";

/**
 * Makes esbuild resolve an import of a moved module's old path to a generated module that re-exports from the new path.
 */
export function redirectLegacyImports(build: PluginBuild, projectRoot: string): void {
  // Each import that matches costs a round trip from the esbuild process, so select by file name first.
  const names = Array.from(MOVED_MODULES.keys(), (path) => basename(path, ".ts"));
  const filter = new RegExp(`^([./].*)?/(${names.join("|")})\\.ts$`);
  build.onResolve({ filter }, ({ path, resolveDir }) => {
    const former = relative(projectRoot, resolve(resolveDir, path));
    return MOVED_MODULES.has(former) ? { path: former, namespace: NAMESPACE } : null;
  });
  build.onLoad({ filter: /./, namespace: NAMESPACE }, ({ path }) => {
    const quote = (module: string): string => JSON.stringify(join(projectRoot, module));
    const extra = FORMER_EXPORTS[path];
    const lines = [`export * from ${quote(MOVED_MODULES.get(path) ?? path)};`];
    if (extra !== undefined) lines.push(`export { ${extra[0]} } from ${quote(extra[1])};`);
    return { contents: lines.join("\n"), resolveDir: projectRoot };
  });
}
