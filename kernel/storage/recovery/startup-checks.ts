/**
 * Recovery attaches a check to each problem that it reports. The server repeats the check with backoff
 * (`directories/clear-startup-problems.ts`), and resolves the problem when the check succeeds (`run-startup-check.ts`).
 */
import { keyOf, type VPath } from "../../core/model/ids.ts";
import { describePath, type FileName, type RootName } from "../io/syscall-types.ts";
import { directoriesBelowRoot } from "../io/on-disk-names.ts";

/** The path of a directory below the configured image directory `root`, or below the database if `root` is null. */
export type DirectoryPath = { readonly root: RootName | null; readonly names: readonly FileName[] };

/** A configured directory. `base` is its virtual path, `/KEY`. */
export type ConfiguredDirectoryRef = {
  readonly base: VPath;
  readonly root: RootName;
  readonly numLevels: number;
};

export type StartCheck =
  /** Retries the deletion of a leftover file or tree. */
  | { readonly kind: "leftover"; readonly directory: DirectoryPath; readonly name: FileName }
  /** Checks that the operator has removed a file that the server cannot use. */
  | { readonly kind: "removed"; readonly directory: DirectoryPath; readonly name: FileName }
  /** Checks that no `after` hook holds the real path of a foreign tree any more (`io/claim-tree.ts`). */
  | { readonly kind: "unpinned"; readonly directory: DirectoryPath; readonly name: FileName }
  /** Checks that directories can be created and exchanged atomically. */
  | { readonly kind: "writable"; readonly root: RootName }
  /** Checks that all records and base directories of a configured directory can be read. */
  | ({ readonly kind: "readable" } & ConfiguredDirectoryRef)
  /** Checks that a configured directory has no state files that were written under a different `num-levels` setting. */
  | ({ readonly kind: "levels" } & ConfiguredDirectoryRef)
  /** Checks that the server's own files in the database can be read. */
  | { readonly kind: "database" };

/** The cause of a startup problem. `label` names the path or directory that it concerns. */
export type StartCause = { readonly label: string } & (
  | { readonly kind: "disk" | "leftover"; readonly code: string; readonly detail: string }
  | { readonly kind: "foreign"; readonly place: string }
);

/**
 * Pairs a startup problem with the check that detects when it is resolved. `what` has the form `LABEL: TEXT`, and identifies
 * the problem across scans. The server shows it only if there is no `cause`.
 */
export type CheckedProblem = {
  readonly what: string;
  readonly check: StartCheck;
  readonly cause?: StartCause;
};

export function foreignTreeProblem(root: RootName, base: VPath, name: FileName): Required<CheckedProblem> {
  const label = `${base}/${describePath(name)}`;
  const place = `${root}${label.slice(keyOf(base).length + 1)}`;
  return {
    what: `${label}: foreign files at ${place}`,
    check: { kind: "removed", directory: { root, names: directoriesBelowRoot(base) }, name },
    cause: { kind: "foreign", label, place },
  };
}
