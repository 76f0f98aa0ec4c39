/** The command line of `ciruela mount`, decided. */
import type { VPath } from "../../../kernel/ids.ts";
import type { ClusterOptions } from "../words/options.ts";

export const VERBS = ["status", "commit", "discard", "end"] as const;

export type MountCommand = ClusterOptions & {
  /** Of uploads. */
  readonly redo: number;
  /** Also an upload without files. */
  readonly allowEmpty: boolean;
  readonly wanted: MountWanted;
};
export type MountWanted =
  | {
      readonly kind: "begin";
      readonly path: VPath;
      readonly directory: string;
      readonly way: "pinned" | "follow" | "write";
      readonly cacheBytes: number;
      /** Of one access to a file. */
      readonly accessMs: number;
      readonly isShared: boolean;
      readonly isForeground: boolean;
      /** Changes are uploaded by `ciruela mount commit` alone. */
      readonly isCommitOnly: boolean;
    }
  | OfMount<(typeof VERBS)[number]>
  | { readonly kind: "list" };
type OfMount<Verb> = Verb extends string ? { readonly kind: Verb; readonly directory: string } : never;
