import type { Features } from "../../../kernel/features/feature.ts";
import type { ClusterJob, Confirm } from "../../../kernel/client/uploader.ts";

/** Options of every command that uploads: servers, keys, and when enough servers have the image. */
export type ClusterOptions = {
  readonly port: number;
  readonly diskThreads: number;
  /** Digests of the source are kept for the next upload of it, and those of the last one are taken. */
  readonly cache: boolean;
  /** Those that are not disabled. */
  readonly features: Features;
  readonly clusters: readonly ClusterJob[];
  /** Fingerprints of cluster keys, or a file with them. */
  readonly cluster: string | null;
  readonly identityFiles: readonly string[];
  readonly identityVariables: readonly string[];
  /** A file with the only keys whose versions the command builds on. */
  readonly trustedKeys: string | null;
  readonly earlyMs: number;
  /** Of a thousand. */
  readonly earlyShare: number;
  readonly earlyHosts: number;
  readonly deadlineMs: number;
  /** Null: receipts are enough. */
  readonly confirm: Confirm | null;
  /** Null: the default, which depends on the kind of output. */
  readonly progressMs: number | null;
  readonly json: boolean;
};
