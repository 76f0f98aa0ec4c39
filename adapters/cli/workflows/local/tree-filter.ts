/**
 * Applies exclusions to the directories of `ciruela patch --put`, which the client walks itself rather than through the
 * kernel's scan. The rules and the warnings are those of `sync`.
 */
import { lstatSync } from "node:fs";
import { join } from "node:path";
import { type ByteString, byteString } from "../../../../kernel/core/base/text.ts";
import { createExclusions, IGNORE_FILE_NAME } from "../../../../kernel/storage/source/exclusions.ts";
import type { Reporter } from "../../output/reporter.ts";
import { quoted } from "../../output/text-formatting.ts";
import type { SourceEntry } from "./sensitive-files.ts";
import {
  createExclusionReporter,
  type ExclusionOptions,
  loadExclusionRules,
  readIgnoreFile,
} from "./source-exclusions.ts";

export class IgnoreFileError extends Error {}

export type TreeFilter = {
  /** Returns the names in a directory that are not excluded. Call it for a directory before its subdirectories. */
  includedNames(directory: Buffer, names: readonly Buffer[]): readonly Buffer[];
  /** Prints the warnings and, in a dry run, the excluded entries. */
  finish(): void;
};
/** The factory and its filters throw `IgnoreFileError` if an ignore file cannot be used. */
export type TreeFilterFactory = (root: Buffer) => TreeFilter;

const SLASH = Buffer.from("/");

export function createTreeFilters(options: ExclusionOptions, reporter: Reporter): TreeFilterFactory {
  const report = createExclusionReporter(options, reporter);
  return (root) => {
    const source = root.toString();
    const rules = loadExclusionRules(source, options);
    if (!rules.ok) throw new IgnoreFileError(rules.detail);
    const exclusions = createExclusions(rules.value);
    const excluded: ByteString[] = [];
    const suspects: SourceEntry[] = [];
    return {
      includedNames(directory, names) {
        const prefix = `${byteString(directory.subarray(root.length))}/` as ByteString;
        if (names.some((name) => byteString(name) === IGNORE_FILE_NAME)) {
          const patterns = readIgnoreFile(join(directory.toString(), IGNORE_FILE_NAME));
          if (!patterns.ok) throw new IgnoreFileError(patterns.detail);
          // The name is listed, so a missing file means that the directory's name is not UTF-8, or a concurrent change.
          if (patterns.value === null)
            throw new IgnoreFileError(
              `${IGNORE_FILE_NAME} cannot be read in ${quoted(directory.toString())}: try again, or rename the directory`,
            );
          exclusions.addFile(prefix, patterns.value);
        }
        const filter = exclusions.filterIn(prefix);
        return names.filter((bytes) => {
          const stats = lstatSync(Buffer.concat([directory, SLASH, bytes]), { throwIfNoEntry: false });
          const [name, isDirectory] = [byteString(bytes), stats?.isDirectory() === true];
          const path = (prefix + name) as ByteString;
          const isExcluded = filter?.(name, isDirectory) === "excluded";
          if (isExcluded) excluded.push(isDirectory ? (`${path}/` as ByteString) : path);
          else if (isDirectory || stats?.isFile() === true)
            suspects.push({ path, size: isDirectory ? null : (stats?.size ?? 0) });
          return !isExcluded;
        });
      },
      finish() {
        const hasFiles = suspects.some(({ size }) => size !== null);
        report({ source, rules: exclusions.rules, excluded, suspects, hasFiles });
      },
    };
  };
}
