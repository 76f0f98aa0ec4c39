/**
 * The types of the project file, `ciruela.yaml`. They are separate from its parser, so that a command that is given a
 * host never loads the YAML library.
 */
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";
import type { ConfirmRequirement } from "../../../kernel/client/upload/uploader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { type BlockSize } from "../input/block-size.ts";

export const PROJECT_FILE_NAME = "ciruela.yaml";
/** Holds the cluster directories of `ciruela setup`, beside the project file. */
export const CLUSTERS_DIRECTORY_NAME = "ciruela-clusters";
export const TARGET_NAME_PATTERN = /^[A-Za-z0-9][\w.-]{0,63}$/;
export const TARGET_NAME_RULE = "use up to 64 letters, digits, dots, hyphens and underscores";

/** The strictest comes first. */
export const AMBIGUITY_RULES = ["refuse", "warn"] as const;
export type AmbiguityRule = (typeof AMBIGUITY_RULES)[number];

/** A named deployment, with the values of the project file. A setting that the file omits is null or empty. */
export type Target = {
  readonly name: string;
  /** Entry points of one cluster. */
  readonly hosts: readonly string[];
  /** Fingerprints of the cluster key, separated by spaces. */
  readonly cluster: string | null;
  /** A private key file. The path starts with `~/`, is absolute, or is relative to the project directory. */
  readonly identity: string | null;
  /** The directory to deploy, relative to the project directory. */
  readonly source: string | null;
  readonly destination: VPath | null;
  readonly exclude: readonly string[];
  readonly executable: readonly string[];
  readonly retain: readonly string[];
  /** In milliseconds. */
  readonly "retain-for": number | null;
  readonly "block-size": BlockSize | null;
  readonly confirm: ConfirmRequirement | null;
  /** The default steps of `sync` and `promote`. Empty for `all`. */
  readonly canary: readonly CanaryStep[] | null;
  readonly proxy: string | null;
  /** The environment that records name. */
  readonly environment: string | null;
  /** False if a deployment does not record the Git commit. */
  readonly git: boolean | null;
  /** The behaviour of an ambiguous command outside a terminal. Null means `warn`. */
  readonly "on-ambiguity": AmbiguityRule | null;
};

/** The target that a command uses. Its paths are relative to the working directory, or absolute. */
export type SelectedTarget = Target & {
  /** The destination in the file, even if `--dir` or `--all` overrides it. */
  readonly ownDestination?: VPath | null;
  /** Set if this is only the default target, and the working directory is in the part of these others. */
  readonly nearerTargets?: readonly Target[];
  /** The project file. */
  readonly file: string;
  /** The directory that contains the project file. */
  readonly directory: string;
};
