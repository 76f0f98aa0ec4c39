/**
 * Applies exclusions to the directories of `ciruela patch --put`, which the client walks itself rather than through the
 * kernel's scan. The rules, refusals and warnings are those of `sync`, and the guards decide which of them apply.
 */
import { lstatSync, readlinkSync, type Stats } from "node:fs";
import { join } from "node:path";
import { screeningOf } from "../../../../kernel/client/update/change-guards.ts";
import { type ByteString, byteString } from "../../../../kernel/core/base/text.ts";
import {
  createExclusions,
  IGNORE_FILE_NAME,
  type NameFilter,
} from "../../../../kernel/storage/source/exclusions.ts";
import type { TreeEntry } from "../../../../kernel/storage/source/link-resolution.ts";
import { imageLinkTarget } from "../../../disk/portable/local-paths.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import { quoted } from "../../../client/report/text-formatting.ts";
import { precompose } from "../../../client/local/precompose.ts";
import { type SourceEntry, tableOfEntries } from "../../../client/local/entry-table.ts";
import { isPrivateEntry } from "../../../client/local/permission-exposure.ts";
import {
  createSourceReviewer,
  type ExclusionOptions,
  loadExclusionRules,
  readIgnoreFile,
  type SourceRefusal,
} from "../../../client/local/source-exclusions.ts";
import type { ListedEntry } from "../../../client/local/source-listing.ts";
import { tryOr } from "../../../process/io/os-error.ts";
import type { LocalEntry } from "./local-snapshot.ts";

export class IgnoreFileError extends Error {}

export type TreeFilter = {
  /**
   * Returns the names in a directory that are not excluded, and the test for names that appear later. Call it for a
   * directory before its subdirectories.
   */
  screen(directory: Buffer, names: readonly Buffer[]): Pick<LocalEntry, "names" | "isExcluded">;
  /** Prints the warnings and, in a dry run, the excluded entries. Returns the reason to refuse the directory, if any. */
  finish(): SourceRefusal | null;
};
/**
 * The factory and its filters throw `IgnoreFileError` if an ignore file cannot be used.
 *
 * @param destination the directory's path within the version, or empty for its root
 */
export type TreeFilterFactory = (root: Buffer, destination: ByteString) => TreeFilter;

const SLASH = Buffer.from("/");

export function createTreeFilters(options: ExclusionOptions, reporter: Reporter): TreeFilterFactory {
  const { omitsExcluded, refusesSecrets } = screeningOf("put_tree");
  const review = createSourceReviewer(options, reporter, refusesSecrets);
  return (root, destination) => {
    const source = root.toString();
    const rules = loadExclusionRules(source, options);
    if (!rules.ok) throw new IgnoreFileError(rules.detail);
    const exclusions = createExclusions(rules.value, precompose);
    const excluded: ByteString[] = [];
    const sized: SourceEntry[] = [];
    const entries: ListedEntry[] = [];
    const closed: ByteString[] = [];
    const links: ByteString[] = [];
    const tree = new Map<string, TreeEntry>();
    return {
      screen(directory, names) {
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
        const filter = omitsExcluded ? exclusions.filterIn(prefix) : null;
        const fileOf = (name: Buffer): Buffer => Buffer.concat([directory, SLASH, name]);
        const included = names.filter((bytes) => {
          const file = fileOf(bytes);
          const stats = lstatSync(file, { throwIfNoEntry: false });
          const [name, isDirectory] = [byteString(bytes), stats?.isDirectory() === true];
          const path = (prefix + name) as ByteString;
          if (filter !== null && excludes(filter, bytes, stats)) {
            excluded.push(isDirectory ? (`${path}/` as ByteString) : path);
            return false;
          }
          if (stats !== undefined && isPrivateEntry(stats)) closed.push(path);
          entries.push({ directory: prefix, name, isDirectory });
          if (isDirectory || stats?.isFile() === true) {
            sized.push({ path, size: isDirectory ? null : (stats?.size ?? 0) });
            tree.set(path, { kind: isDirectory ? "directory" : "file" });
          } else if (stats?.isSymbolicLink() === true) {
            links.push(path);
            tree.set(path, { kind: "link", target: readTarget(file) });
          }
          return true;
        });
        return {
          names: included,
          isExcluded:
            filter && ((name) => excludes(filter, name, lstatSync(fileOf(name), { throwIfNoEntry: false }))),
        };
      },
      finish() {
        const hasFiles = sized.some(({ size }) => size !== null);
        const listing = { entries: () => entries, links, lookup: (path: string) => tree.get(path) ?? null };
        return review({
          source,
          prefix: destination,
          rules: exclusions.rules,
          excluded,
          listing,
          closed,
          table: tableOfEntries(sized),
          hasFiles,
        });
      },
    };
  };
}

/** An entry that has vanished has no type, so it counts as excluded if either type would be. */
function excludes(filter: NameFilter, name: Buffer, stats: Stats | undefined): boolean {
  const types = stats === undefined ? [false, true] : [stats.isDirectory()];
  return types.some((isDirectory) => filter(byteString(name), isDirectory) === "excluded");
}

function readTarget(link: Buffer): string {
  // This fails if the link has just changed, which causes a rescan.
  return tryOr("", () => imageLinkTarget(readlinkSync(link, "latin1") as ByteString));
}
