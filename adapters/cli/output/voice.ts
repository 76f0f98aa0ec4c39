/**
 * All that a command tells. People get lines (`lines.ts`), at a terminal above a picture (`bar.ts`): data on stdout, the rest on
 * stderr. With `--json` programs get one object per line on stdout (`json.ts`).
 */
import type { Report } from "../../../kernel/report.ts";
import type { JsonObject, Members } from "./objects.ts";
import type { Reason } from "./reasons.ts";

export type ErrorDetails = Omit<Members<"error">, "reason" | "message">;

export type Voice = {
  /** Between two reports of progress. */
  readonly progressMs: number;
  /** Public keys of the user, as lines of key files; and warnings about the files that they come from. */
  keys(publicKeys: readonly string[], warnings: readonly string[]): void;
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

export function withFail(voice: Omit<Voice, "fail">): Voice {
  return {
    ...voice,
    fail(reason, message, status, more) {
      voice.trouble(reason, message, more);
      return status;
    },
  };
}
