/** Types for the parsed command line of `ciruela mount`. */
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { ClusterOptions } from "../args/options.ts";

export const MOUNT_SUBCOMMANDS = ["status", "commit", "discard", "end"] as const;

export type MountCommand = ClusterOptions & {
  /** Maximum number of times to reapply the mount's changes on top of a competing version that was deployed first. */
  readonly redo: number;
  /** Allows a commit that leaves the image without any files. */
  readonly allowEmpty: boolean;
  /** The ID of the only image that `ciruela mount commit` may replace, or a prefix of it. */
  readonly oldImage: string | null;
  readonly wanted: MountRequest;
};
export type MountRequest =
  | {
      readonly kind: "begin";
      readonly path: VPath;
      readonly directory: string;
      readonly mode: "pinned" | "follow" | "write";
      readonly cacheBytes: number;
      /** Timeout for a single file access. */
      readonly accessMs: number;
      readonly isShared: boolean;
      readonly isForeground: boolean;
      /** If true, only `ciruela mount commit` uploads changes, and unmounting does not. */
      readonly isCommitOnly: boolean;
    }
  | SubcommandRequest<(typeof MOUNT_SUBCOMMANDS)[number]>
  | { readonly kind: "list" };
type SubcommandRequest<Verb> = Verb extends string
  ? { readonly kind: Verb; readonly directory: string }
  : never;
