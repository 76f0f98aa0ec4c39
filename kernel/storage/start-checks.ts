/**
 * Recovery attaches a check to each problem that it reports. The server repeats the check with backoff
 * (`directories/start-problems.ts`), and ends the problem when it succeeds (`run-start-check.ts`).
 */
import type { VPath } from "../ids.ts";
import type { FileName, RootName } from "./call.ts";
import { wordsOfDisk } from "./words.ts";

/** A directory in a directory of images, or in the database if `root` is null. */
export type DirectoryPath = { readonly root: RootName | null; readonly names: readonly FileName[] };

/** A configured directory. `base` is `/KEY`. */
export type Configured = { readonly base: VPath; readonly root: RootName; readonly numLevels: number };

export type StartCheck =
  /** Deletes a leftover. */
  | { readonly kind: "leftover"; readonly directory: DirectoryPath; readonly name: FileName }
  /** The operator has removed a file that the server cannot use. */
  | { readonly kind: "removed"; readonly directory: DirectoryPath; readonly name: FileName }
  /** Directories can be created and exchanged. */
  | { readonly kind: "writable"; readonly root: RootName }
  /** All records and base directories of a key can be read. */
  | ({ readonly kind: "readable" } & Configured)
  /** No state of a key belongs to another `num-levels`. */
  | ({ readonly kind: "levels" } & Configured)
  /** The server's own files in the database can be read. */
  | { readonly kind: "database" };

/** The check for the problem with the text `what`. */
export type CheckedProblem = { readonly what: string; readonly check: StartCheck };

export function describeLeftover(failure: { readonly code: string; readonly detail: string }): string {
  return `cannot delete a leftover file or directory: ${wordsOfDisk(failure)}; the server keeps trying to delete it`;
}
