/** The real implementations of the file-system port that can run on this system, and the parts of the contract that each lacks. */
import { mkdtempSync, readlinkSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createPortableFileSystem } from "../../../adapters/disk/portable/file-system.ts";
import { IS_LINUX } from "../../../adapters/process/platform.ts";
import type { FileSystem } from "../../../kernel/storage/io/syscall-types.ts";

/** The first three are missing from the portable adapter. The others depend on the operating system. */
export type Capability = "exchange" | "watch" | "lock" | "linux" | "symlinks";

export type World = {
  readonly world: string;
  readonly make: () => Promise<FileSystem>;
  readonly lacks: readonly Capability[];
};

/** This does not use the client's own detection, so that a failure to load the native adapter fails its tests. */
export const HAS_GLIBC = "glibcVersionRuntime" in (process.report.getReport() as { header: object }).header;

/** Windows needs a privilege to create symbolic links, and Wine cannot. */
export const HAS_SYMLINKS = ((): boolean => {
  if (process.platform !== "win32") return true;
  const directory = mkdtempSync(join(tmpdir(), "ciruela-link-"));
  try {
    symlinkSync("target", join(directory, "link"));
    return readlinkSync(join(directory, "link")) === "target";
  } catch {
    return false;
  } finally {
    rmSync(directory, { recursive: true });
  }
})();

const NATIVE: World = {
  world: "real file system",
  make: async () => (await import("../../../adapters/disk/port/file-system.ts")).createFileSystem(),
  lacks: [],
};

const PORTABLE: World = {
  world: "portable adapter",
  make: () => createPortableFileSystem(),
  lacks: [
    "exchange",
    "watch",
    "lock",
    ...(IS_LINUX ? [] : (["linux"] as const)),
    ...(HAS_SYMLINKS ? [] : (["symlinks"] as const)),
  ],
};

export const REAL_WORLDS: readonly World[] = HAS_GLIBC ? [NATIVE, PORTABLE] : [PORTABLE];
