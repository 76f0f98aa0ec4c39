/**
 * Builds `no-sync.c`, which disables sync calls. The power-cut test uses it to prove that it can detect lost writes.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** Compiles the preload library into the given directory and returns its path. */
export function buildNoSyncLibrary(directory: string): string {
  const library = join(directory, "no-sync.so");
  const source = fileURLToPath(new URL("no-sync.c", import.meta.url));
  execFileSync("cc", ["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o", library, source]);
  return library;
}
