/** The settings of the client's operations. The command line derives them from its options, and the library from its arguments. */
import type { ClusterJob, UploaderConfig } from "../../kernel/client/upload/uploader.ts";
import type { Features } from "../../kernel/core/features/feature.ts";
import type { DeploymentFields } from "../../kernel/core/model/record.ts";
import type { ClusterAccess } from "./connection/cluster-access.ts";
import type { SelectedTarget } from "./project/target.ts";
import { type BlockSize } from "./input/block-size.ts";

type CommonSettings = {
  readonly access: ClusterAccess;
  /** The protocol extensions that have not been disabled. */
  readonly features: Features;
  readonly deadlineMs: number;
  readonly identityFiles: readonly string[];
  readonly identityVariables: readonly string[];
  /** A file of public keys, or null. If it is set, only versions that one of these keys has signed are read or changed. */
  readonly trustedKeys: string | null;
  /** The target of the project file that supplied the hosts, if any. */
  readonly project?: SelectedTarget | undefined;
};

/** The settings of an operation that only reads. Its hosts all belong to one cluster. */
export type ReadSettings = CommonSettings & { readonly entryPoints: readonly string[] };

export type UploadSettings = CommonSettings &
  Pick<UploaderConfig, "earlyMs" | "earlyShare" | "earlyHosts" | "confirm"> & {
    readonly clusters: readonly ClusterJob[];
    readonly diskThreads: number;
    /** If true, reuse the block hashes that the previous upload of this source directory cached, and cache the new hashes. */
    readonly cache?: boolean;
    /** If true, deploy the targets of relative links that leave a source. It is absent if the command has no such option. */
    readonly copyOutsideLinks?: boolean;
    /** The block size of scanned sources. A change to files keeps that of its base. */
    readonly blockSize?: BlockSize | null;
    /** If true, a conditional change proceeds without the guarantee when no majority of the voters is available. */
    readonly withoutMajority?: boolean;
    /** The record of each upload that has none of its own. */
    readonly record?: DeploymentFields | undefined;
  };

/** Asks the user a yes-or-no question. It is absent if there is no user to answer. */
export type Prompt = (question: string) => Promise<boolean>;
/** Shows numbered choices, and returns the position of the user's choice, or null for none. It is absent if there is no user. */
export type ChoicePrompt = (question: string, choices: readonly string[]) => Promise<number | null>;
