/**
 * The interface through which a command prints everything. There are three formats:
 *
 *   concise (`terminal/`)  with `--concise` or when stdout and stderr are both terminals, for the commands that have a `--plain` option
 *   plain (`plain/line-reporter.ts`)     otherwise: data on stdout and the rest on stderr, with a progress display (`plain/progress-bar-reporter.ts`) if stderr is a terminal
 *   JSON (`json/json-reporter.ts`)       with `--json`: one object per line on stdout
 */
import type { SigningFacts } from "../../../kernel/client/outcome/upload-record.ts";
import type { UploaderReport, UploadSubject } from "../../../kernel/boundary/upload-events.ts";
import type { BuildIds } from "../../../kernel/client/deployment/build-ids.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { type JsonObject, type JsonFields, jsonObject } from "./json-schema.ts";
import type { ClientErrorCode } from "./reason-codes.ts";
import type { OutputState } from "./upload-state.ts";
import { shortId } from "./text-formatting.ts";
import type { ReleaseOperation } from "./operation-messages.ts";
import type { WARNING_REASONS } from "./warning-codes.ts";

export type Warning = JsonFields<"warning"> & {
  readonly reason: keyof typeof WARNING_REASONS | ClientErrorCode;
};
export type ErrorDetails = Omit<JsonFields<"error">, "reason" | "message">;

/** Methods that only the concise terminal format supports. */
export type TerminalReporterMethods = {
  /** The builds of the images that the command has seen. This format names a version by the ID of its build. */
  readonly builds: BuildIds;
  /** Returns the current width of the terminal. */
  columns(): number;
  /** Returns the display name of a path, prefixed with its cluster if the command addresses several clusters. */
  labelOf(upload: Pick<UploadSubject, "cluster" | "path">): string;
  /** Erases the progress display. Call this before prompting the user. */
  clearProgress(): void;
  /** Announces a rollback, stop or redeployment, which also determines the wording of the final message. */
  begin(operation: ReleaseOperation): void;
  /**
   * Adds lines to the final message of a command that uploads nothing. That message is printed last, after any
   * warnings.
   */
  conclude(lines: readonly string[]): void;
  /** Looks up the servers' host names. Call it before `result`. */
  prepareSummary(): Promise<void>;
};

export type Reporter = {
  /** Extra methods of the concise terminal reporter. Undefined for the plain and JSON reporters. */
  readonly terminal?: TerminalReporterMethods;
  /** The uploads reported so far, to which `surveyFailedUploads` adds the final state of the servers. */
  readonly uploads?: OutputState["uploads"];
  readonly interimPaths?: OutputState["interimPaths"];
  /** Sets the last line that the plain format prints if the command succeeds. */
  readonly concludePlain?: (line: string) => void;
  /** The interval between progress reports. */
  readonly progressMs: number;
  /** Prints the user's public keys, given in key file format, and any warnings about the files that they came from. */
  keys(
    publicKeys: readonly string[],
    warnings: readonly string[],
    signers?: readonly Pick<SigningKey, "publicKey" | "comment">[],
  ): void;
  /**
   * Handles a report from the kernel. `isSignedAgain` marks the final report of an upload that only re-signs an
   * existing version.
   */
  report(report: UploaderReport & SigningFacts): void;
  /**
   * Prints the command's primary output: `line` in text mode, or `object` in JSON mode. A null argument prints nothing
   * in that mode.
   */
  data(line: string | null, object: JsonObject | null): void;
  /** Writes raw bytes to stdout. In JSON mode, prints the given object instead. */
  bytes(bytes: Uint8Array, object?: () => JsonObject): void;
  /** Prints an informational message. In JSON mode, prints only the object, if one is given. */
  note(line: string, object?: JsonObject): void;
  /** Reports that the command, or a part of it, has failed. The message must be a single line. */
  error(reason: ClientErrorCode, message: string, details?: ErrorDetails): void;
  /** Reports an error and returns `status`, so that the caller can return it as the exit status. */
  fail(reason: ClientErrorCode, message: string, status: number, details?: ErrorDetails): number;
  /** Reports that a signal has interrupted the command. */
  interrupted(signal: string): void;
  /** Prints the final result. Must be called exactly once, after all other output. */
  result(status: number, elapsedMs: number): void;
};

/**
 * Returns an image ID for display. The concise format abbreviates it, and prints the ID of its build instead. Every
 * option that selects a version accepts both.
 */
export function displayId(reporter: Reporter, image: string): string {
  return reporter.terminal === undefined ? image : shortId(image);
}

/** Prints a warning. The text formats start its line with `label`, and JSON has the message alone. */
export function printWarning(
  reporter: Reporter,
  warning: Warning,
  label: "warning" | "note" = "warning",
): void {
  reporter.note(`${label}: ${warning.message}`, jsonObject("warning", warning));
}

/** Completes a reporter by adding the `fail` method. */
export function withFail(reporter: Omit<Reporter, "fail">): Reporter {
  return {
    ...reporter,
    fail(reason, message, status, details) {
      reporter.error(reason, message, details);
      return status;
    },
  };
}
