/** Checks that no client command except `mount` can reach the native bindings without first testing for them. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { importsOf, resolveImport } from "./conventions.ts";

const COMMANDS = "adapters/cli/commands";
/** These files import native code lazily, and only after `hasNativeBindings` has returned true. */
const GUARDED_IMPORTS: Readonly<Record<string, RegExp>> = {
  "adapters/process/native-bindings.ts": /\/libc\.ts$/,
  "adapters/disk/select-file-system.ts": /\/port\/file-system\.ts$/,
  "adapters/crypto/primitives/blake2b.ts": /^koffi$/,
  "adapters/cli/commands/mount.ts": /\/mount\/(?!options)/,
};

/** Returns a chain of imports from `file` to koffi, or null if there is none. */
function findChainToKoffi(file: string, visited = new Set<string>()): string | null {
  if (visited.has(file) || !file.startsWith("adapters/")) return null;
  visited.add(file);
  const text = readFileSync(file, "utf8").replace(/^(?:import|export) type [^;]*;/gm, "");
  for (const name of importsOf(text)) {
    if (GUARDED_IMPORTS[file]?.test(name) === true) continue;
    const rest = name.startsWith(".")
      ? findChainToKoffi(resolveImport(file, name), visited)
      : name === "koffi"
        ? name
        : null;
    if (rest !== null) return `${file} > ${rest}`;
  }
  return null;
}

test("the client and its storage threads load koffi only where the native bindings work", () => {
  const commands = readdirSync(COMMANDS).map((name) => `${COMMANDS}/${name}`);
  const visited = new Set<string>();
  const entries = [...commands, "adapters/cli/main.ts", "adapters/disk/storage-thread.ts"];
  expect(entries.flatMap((entry) => findChainToKoffi(entry, visited) ?? [])).toEqual([]);
  expect(findChainToKoffi("adapters/cli/mount/start-mount.ts")).toMatch(/koffi$/);
});
