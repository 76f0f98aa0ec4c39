/** The settings of a deployment, as the command line and the library supply them. */
import type { DeploymentOptions, DeploymentContent } from "../../../kernel/client/deployment/request.ts";
import type { UploadMode } from "../../../kernel/client/upload/uploader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { ExclusionOptions } from "../local/source-exclusions.ts";
import type { Reporter } from "../report/reporter.ts";
import type { ReadSettings, UploadSettings, Prompt } from "../settings.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import type { ExecutableOptions } from "../upload/plan-executables.ts";
import type { TestFailure } from "../../../kernel/client/deployment/outcome.ts";

/** `label` is how the record names the source. */
export type PromotionSource = ReadSettings & {
  readonly path: VPath;
  readonly label: string;
  readonly version: string | null;
};

export type DeploymentCommand = UploadSettings &
  DeploymentOptions &
  Partial<ExclusionOptions & ExecutableOptions> & {
    /** Lets the user confirm that an empty source replaces a version with files. */
    readonly prompt?: Prompt | undefined;
    /** True if the client itself wrote the source, so that no ignore file applies. */
    readonly isStaged?: boolean;
    /** Runs the job's own test. */
    readonly runTest?: (timeoutMs: number) => Promise<TestFailure | null>;
    /** Called before a kept version is signed again. */
    readonly onRelease?: () => void;
  } & (
    | Exclude<DeploymentContent, { intent: "promote" }>
    | {
        readonly intent: "promote";
        readonly path: VPath;
        readonly mode: UploadMode;
        readonly origin: PromotionSource;
      }
  );

/** One path of a command, with the settings for its cluster. For the source of a promotion, those are its own. */
export type PlaceContext = {
  readonly command: DeploymentCommand;
  readonly settings: UploadSettings & ReadSettings & { readonly path: VPath };
  readonly where: { readonly cluster: string; readonly path: VPath };
  readonly trust: TrustPolicy;
  readonly reporter: Reporter;
};
