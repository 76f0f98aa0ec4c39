/**
 * The interface through which a command prints everything. There are three formats:
 *
 *   concise (`terminal/`)  when stdout and stderr are both terminals, for the commands that have a `--plain` option
 *   plain (`lines.ts`)     otherwise: data on stdout and the rest on stderr, with a progress display (`bar.ts`) if stderr is a terminal
 *   JSON (`json.ts`)       with `--json`: one object per line on stdout
 */
import type { Report, Subject } from "../../../kernel/report.ts";
import type { SigningKey } from "../../keys/private.ts";
import type { JsonObject, Members } from "./objects.ts";
import type { Reason } from "./reasons.ts";
import { shortId } from "./text.ts";
import type { Operation } from "./terminal/operation.ts";

export type ErrorDetails = Omit<Members<"error">, "reason" | "message">;

/** The part of the concise format that has no counterpart in the other formats. */
export type Terminal = {
  /** The current width. */
  columns(): number;
  /** Names a path, with its cluster if the command addresses several. */
  labelOf(upload: Pick<Subject, "cluster" | "path">): string;
  /** Erases the progress display, before a prompt. */
  clearProgress(): void;
  /** Announces an operation, which also determines the wording of its outcome. */
  begin(operation: Operation): void;
  /** Adds to the result of a command that uploads nothing. The result is printed last, after any warnings. */
  conclude(lines: readonly string[]): void;
  /** Queries the servers for facts that an upload does not report, such as the live version after a failure. Call it before `result`. */
  prepareSummary(): Promise<void>;
};

export type Voice = {
  /** Present only in the concise format. */
  readonly terminal?: Terminal;
  /** Between two reports of progress. */
  readonly progressMs: number;
  /** Public keys of the user, as lines of key files; and warnings about the files that they come from. */
  keys(
    publicKeys: readonly string[],
    warnings: readonly string[],
    signers?: readonly Pick<SigningKey, "publicKey" | "comment">[],
  ): void;
  /** `isSignedAgain` marks the `finished` report of an upload that only renews the signature of a version that servers have. */
  report(report: Report & { readonly isSignedAgain?: true }): void;
  /** What the command was asked for; one of the two is null where it is for programs or for people alone. */
  data(line: string | null, object: JsonObject | null): void;
  /** The same, unchanged. */
  bytes(bytes: Uint8Array, object?: () => JsonObject): void;
  /** Further information; without an object for people alone. */
  note(line: string, object?: JsonObject): void;
  /** Why the command, or a part of it, fails. Messages have one line. */
  trouble(reason: Reason, message: string, more?: ErrorDetails): void;
  /** The same; returns the status. */
  fail(reason: Reason, message: string, status: number, more?: ErrorDetails): number;
  /** A signal ends the command. */
  interrupted(signal: string): void;
  /** Once, after everything else. */
  result(status: number, elapsedMs: number): void;
};

/** An image ID as the format prints it. Every option that selects a version accepts the short form. */
export function displayId(voice: Voice, image: string): string {
  return voice.terminal === undefined ? image : shortId(image);
}

export function withFail(voice: Omit<Voice, "fail">): Voice {
  return {
    ...voice,
    fail(reason, message, status, more) {
      voice.trouble(reason, message, more);
      return status;
    },
  };
}
