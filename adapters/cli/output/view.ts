/** What an uploading command reports to its user: as lines, as a picture at a terminal, or as JSON objects. */
import type { Report } from "../../../kernel/report.ts";
import type { Members } from "./objects.ts";
import type { Reason, WARNING_REASONS } from "./reasons.ts";

export type ErrorDetails = Omit<Members<"error">, "reason" | "message">;

export type View = {
  /** Public keys of the user, as lines of key files; and warnings about the files that they come from. */
  keys(publicKeys: readonly string[], warnings: readonly string[]): void;
  report(report: Report): void;
  /** Why the command ends without an upload, or in the middle of one. Messages have one line. */
  trouble(code: Reason, message: string, more?: ErrorDetails): void;
  /** Further information; with `--json` only warnings are printed. */
  note(
    code:
      | keyof typeof WARNING_REASONS
      | "unchanged"
      | "text_kept"
      | "arriving"
      | "redo"
      | "edits"
      | "difference"
      | "canary"
      | "clusters"
      | "rollback"
      | "release",
    message: string,
    more?: Omit<Members<"warning">, "reason" | "message">,
  ): void;
  /** A signal ends the command. */
  interrupted(signal: string): void;
  /** Once, after everything else. */
  result(result: Result): void;
};

export type Result = {
  readonly status: number;
  readonly elapsedMs: number;
};
