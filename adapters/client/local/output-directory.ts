/** Checks the local directory into which a version is downloaded. */
import { existsSync, statSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { IMAGE_NAME_BYTES_MAX } from "../../../kernel/reconciliation/image-name.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { isInRemovedWorkingDirectory } from "./working-directory.ts";
import { pluralise } from "../../plural.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { KIND_EXECUTABLE, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";

/** Returns the reason why the output directory cannot be created, or null if it can be. */
export function validateOutputDirectory(output: string): string | null {
  if (isInRemovedWorkingDirectory(output))
    return "cannot be created: the working directory was removed; change to another directory";
  const target = resolve(output);
  if (Buffer.byteLength(basename(target)) > IMAGE_NAME_BYTES_MAX || basename(target) === "")
    return "is not a valid directory name: choose another name";
  if (existsSync(target)) return "already exists: choose a new directory";
  try {
    return statSync(dirname(target)).isDirectory()
      ? null
      : "cannot be created: its parent is not a directory";
  } catch (error) {
    return `cannot be created: its parent directory cannot be used (${errnoOf(error)}): create it first`;
  }
}

export function warnAboutLostExecutableBits(path: string, index: PackedIndex, reporter: Reporter): void {
  const executables = IS_WINDOWS ? index.kinds.filter((kind) => kind === KIND_EXECUTABLE).length : 0;
  if (executables > 0) {
    const message = `${pluralise(executables, "file is", "files are")} executable on the servers, but Windows has no such bit: deploying this copy to ${path} keeps the bits, but another path needs --executable`;
    printWarning(reporter, { reason: "executable_bits", message });
  }
}
