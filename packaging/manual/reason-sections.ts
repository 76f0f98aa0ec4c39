/** Generates the sections of `docs/reference/reasons.md` from the tables of explanations that the client prints. */
import { isDeepStrictEqual } from "node:util";
import {
  CHANGE_REASONS,
  COMMAND_REASONS,
  READ_REASONS,
  SOURCE_REASONS,
  UPLOAD_REASONS,
  VOTERS_REASONS,
  type RetryAdvice,
  type UPLOAD_OUTCOME_TEXTS,
  type ReasonText,
} from "../../adapters/client/report/reason-codes.ts";
import { WARNING_REASONS } from "../../adapters/client/report/warning-codes.ts";
import type { DISK_ERROR_EXPLANATIONS } from "../../kernel/storage/io/error-messages.ts";
import { blocks, code, type MarkdownRow, mergeEqualRows, paragraph, sentence, table } from "./markdown.ts";

type Reasons = Readonly<Record<string, ReasonText>>;
type Outcome = keyof typeof UPLOAD_OUTCOME_TEXTS | "unfinished";

/** Retry advice for each upload outcome, as reported in the `reason` field of the final JSON object. */
const OUTCOME_RETRY_ADVICE: Readonly<Partial<Record<Outcome, RetryAdvice>>> = {
  rejected: "by the codes in `rejected` and `aborted`",
  deadline: "yes",
  unreachable: "yes",
  source: "yes",
  canary_left: "yes",
  no_majority: "yes",
  unfinished: "yes",
};

/**
 * Descriptions of the upload outcomes. The client's own texts are frozen phrases from 0.6.12, which are too terse for
 * the reference.
 */
const OUTCOMES: Readonly<Record<Outcome, string>> = {
  received: "Enough servers have the version.",
  rejected: "Servers rejected the version or aborted its download.",
  deadline: "The deadline passed.",
  unreachable: "No server could be reached.",
  source: "Some blocks are no longer in the source directory, and no server has them.",
  hook: "The servers activated the version, but the `after` hook failed on some of them.",
  may_not_read:
    "Servers have the version, but at least one cannot confirm it, because it refuses your keys or denies them read access to the directory.",
  no_majority: "Too few servers were available for a vote before the deadline, so nothing was changed.",
  canary_left: "The rollout is waiting for a canary server that has left the cluster.",
  unfinished: "The command exited before the upload finished.",
};

/** Rejections that only pass on a disk code, which `docs/reference/problems.md` explains in more detail. */
const DISK_REJECTIONS: readonly (keyof typeof DISK_ERROR_EXPLANATIONS)[] = [
  "images_of_other_levels",
  "index_conflict",
  "index_name_too_long",
  "io",
  "is_a_link",
  "not_a_directory",
  "not_permitted",
  "other_device",
  "read_only",
  "stage_incomplete",
  "stage_unsynced",
  "too_many_open",
];

/** Abort reasons for which the client has no explanation, so that it prints only the code. */
const UNEXPLAINED_ABORTS: Reasons = {
  cant_fetch_index: [
    "no client or server supplied the version's index in time",
    "deploy again, and keep the client running until it reports that it is safe to disconnect",
  ],
};

const HEAD = ["Code", "Meaning", "What to do"];

export function reasonSections(): Readonly<Record<string, string>> {
  return {
    "server rejections": errorTableExcept(
      { ...UPLOAD_REASONS, ...UNEXPLAINED_ABORTS },
      DISK_REJECTIONS,
      "[disk codes](problems.md#disk-codes), which a retry does not fix",
    ),
    "source errors": errorTable(SOURCE_REASONS),
    "read errors": errorTable(READ_REASONS),
    "patch errors": errorTableExceptReads(CHANGE_REASONS),
    "voter errors": errorTableExceptReads(VOTERS_REASONS),
    "command errors": errorTable(COMMAND_REASONS),
    warnings: table(HEAD, Object.entries<ReasonText>(WARNING_REASONS).map(explanationRow)),
    "upload outcomes": blocks([
      table(
        ["Code", "Meaning"],
        Object.entries(OUTCOMES).map(([name, meaning]) => [code(name), meaning]),
      ),
      ...retryNote(Object.entries(OUTCOME_RETRY_ADVICE)),
    ]),
  };
}

function errorTable(reasons: Reasons): string {
  const entries = Object.entries(reasons);
  return blocks([
    table(HEAD, mergeEqualRows(entries.map(explanationRow))),
    ...retryNote(entries.map(([name, [, , advice]]) => [name, advice])),
  ]);
}

/** Names the codes in `omitted` below the table, with the link `home` to their explanations. */
function errorTableExcept(reasons: Reasons, omitted: readonly string[], home: string): string {
  const own = Object.fromEntries(Object.entries(reasons).filter(([name]) => !omitted.includes(name)));
  return blocks([
    errorTable(own),
    paragraph(`The other codes are ${home}: ${omitted.map(code).join(", ")}.`),
  ]);
}

function errorTableExceptReads(reasons: Reasons): string {
  const repeated = Object.entries<ReasonText>(READ_REASONS).filter(([name, text]) =>
    isDeepStrictEqual(reasons[name], text),
  );
  return errorTableExcept(
    reasons,
    repeated.map(([name]) => name),
    "[read errors](#read-errors)",
  );
}

function explanationRow([name, [meaning, remedy]]: readonly [string, ReasonText]): MarkdownRow {
  return [code(name), sentence(meaning), sentence(remedy)];
}

/** Returns a paragraph that names the codes after which a retry may succeed, if there are any. */
function retryNote(codes: readonly (readonly [name: string, advice: ReasonText[2]])[]): readonly string[] {
  const names = codes.flatMap(([name, advice]) => {
    if (advice === undefined) return [];
    return advice === "yes" ? code(name) : `${code(name)} (${advice.replace(/^by /, "depending on ")})`;
  });
  return names.length === 0 ? [] : [paragraph(`A later retry may succeed after ${names.join(", ")}.`)];
}
