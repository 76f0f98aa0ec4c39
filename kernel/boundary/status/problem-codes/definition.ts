/** The form of an entry in the catalogue of problem codes, and the phrases that several messages share. */
import { explainDiskError } from "../../../storage/io/error-messages.ts";
import type { ProblemKind } from "../problem-catalog.ts";
import type { ProblemField, ProblemFields } from "../problem-fields.ts";

/** A message with a specific remedy, which `doctor` prints separately from the cause. `what` has both. */
export type Explanation = { readonly what: string; readonly cause: string; readonly remedy: string };
/** For a plain string, `doctor` adds the general remedy of the problem's kind. */
export type Message = string | Explanation;

/**
 * Something that a problem can explain, at the path or in the directory that its subject names. `status`, `doctor` and the
 * simulator's invariants accept a problem as the cause of nothing else.
 */
export type Symptom =
  | "difference" // This server and a peer have different versions.
  | "dispute" // Neither side of that difference is behind.
  | "record_mismatch" // The disk, the database and the catalog of this server disagree.
  | "unlisted_files" // The server may have files that belong to none of the versions that it lists.
  | "blocked_download" // Downloads do not continue until an operator acts.
  | "delay" // A version may arrive late. That is only a hint, and accounts for no lasting difference.
  | "isolation" // The server will miss the next version.
  | "stale_service" // A listed service does not run the live version.
  | "current_version" // The newest version is at risk, or not fully in use, although the server has it.
  | "drift" // The server's configuration is not the intended one.
  | "failure"; // The cluster needs a repair, so `doctor` fails instead of warning.

/** The kinds of subject under which a code is reported, each with the symptoms that the code then explains. */
export type SymptomsByKind = Readonly<Partial<Record<ProblemKind, readonly Symptom[]>>>;

export type CodeDefinition<Name extends ProblemField> = {
  readonly kinds: readonly ProblemKind[];
  readonly explains: SymptomsByKind;
  readonly fields: readonly Name[];
  readonly render: (fields: Pick<ProblemFields, Name>) => Message;
};

export function define<const Name extends ProblemField = never>(
  explains: SymptomsByKind,
  fields: readonly Name[],
  render: (fields: Pick<ProblemFields, NoInfer<Name>>) => Message,
): CodeDefinition<Name> {
  return { kinds: Object.keys(explains) as ProblemKind[], explains, fields, render };
}

export function withRemedy(cause: string, remedy: string, separator = ": "): Explanation {
  return { what: `${cause}${separator}${remedy}`, cause, remedy };
}

export function textOf(message: Message): string {
  return typeof message === "string" ? message : message.what;
}

/** Describes a disk error between two optional clauses. */
export function diskMessage(
  { error, detail }: Pick<ProblemFields, "error" | "detail">,
  before = "",
  after = "",
): Message {
  const { cause, remedy } = explainDiskError({ code: error, detail });
  return remedy === null ? `${before}${cause}${after}` : withRemedy(before + cause, remedy + after, "; ");
}

/** Joins the first of `count` names, and says how many are omitted. */
export function listWithRest(names: readonly string[], count: number): string {
  return names.join(", ") + (count > names.length ? ` and ${count - names.length} more` : "");
}

/** Formats an RFC 3339 time such as `2026-01-31 12:00 UTC`. */
export function toMinute(time: string): string {
  return `${time.slice(0, 16).replace("T", " ")} UTC`;
}

export const MIB = 2 ** 20;
