/** Explains why servers rejected a version or reported a failed hook, with one message for each cause. */
import { CHECK_CHANGED, CHECK_FAILED } from "../../../../kernel/core/model/hook-report.ts";
import { needsApproval } from "../../../../kernel/core/model/record-reasons.ts";
import {
  hookFailuresOf,
  type HookFailure,
  type ServerRejection,
  unexplainedRejectionsOf,
} from "../../../../kernel/client/outcome/failures.ts";
import { pluralise } from "../../../plural.ts";
import type { UploadStatus } from "../upload-state.ts";
import { explainUploadReason, uploadReasonMeaningOf } from "../reason-codes.ts";
import { printable } from "../text-formatting.ts";
import { compareNames, groupBy } from "../format.ts";
import type { ServerNames } from "../server-names.ts";
import { describeApproval } from "../notices/record-messages.ts";
import { comparableOutputOf } from "../../../../kernel/core/model/hook-report.ts";

/**
 * Maximum number of distinct hook outputs to print. Output often contains a host name or time, so it can differ on
 * every server.
 */
const HOOK_OUTPUTS_MAX = 3;
const INDENT = "    ";

/** Returns one message, of one or more lines, for each distinct hook failure and rejection reason. */
export function describeFailureCauses(
  upload: UploadStatus,
  names: ServerNames,
  publicKeys: readonly string[],
  ignored: readonly string[] = [],
): readonly (readonly string[])[] {
  const rejections = unexplainedRejectionsOf(upload).filter(({ reason }) => !ignored.includes(reason));
  // The outcome's own line states the space that a single server is missing.
  const isStated =
    rejections.length === 1 && rejections[0]?.reason === "no_space" && rejections[0].detail !== undefined;
  if (isStated && hookFailuresOf(upload).length === 0 && upload.finished?.ok === false) return [];
  const byReason = [...groupBy(rejections, ({ reason }) => reason)].toSorted(([a], [b]) =>
    compareNames(a, b),
  );
  return [
    ...describeHookFailures(upload, names),
    ...byReason.map(([reason, group]) => describeRejections(reason, group, names, publicKeys)),
    ...(upload.approval === undefined || upload.finished?.ok === true
      ? []
      : [describeApproval(upload.approval.command)]),
  ];
}

function describeRejections(
  reason: string,
  rejections: readonly ServerRejection[],
  names: ServerNames,
  publicKeys: readonly string[],
): readonly string[] {
  // The command that follows is the remedy for a missing approval.
  const explanation = (needsApproval(reason) ? uploadReasonMeaningOf : explainUploadReason)(reason);
  const servers = names.list(rejections.map(({ server }) => server));
  // For these two reason codes, the hook failure message already includes the details.
  const explained = reason === CHECK_FAILED || reason === CHECK_CHANGED ? [] : rejections;
  const details = [...groupBy(explained, ({ detail, file }) => detail ?? file)].flatMap(([detail, group]) =>
    detail === undefined ? [] : `${names.list(group.map(({ server }) => server))}: ${printable(detail)}`,
  );
  const keys = reason === "signature_mismatch" ? publicKeys.map((key) => `Key tried: ${key}`) : [];
  return [
    `Rejected by ${servers} (${printable(reason)})${explanation === null ? "" : `: ${explanation}`}.`,
    ...[...details.toSorted(compareNames).slice(0, HOOK_OUTPUTS_MAX), ...keys].map((line) => INDENT + line),
  ];
}

/** Groups the failures that ended alike. One that only a survey has revealed joins a reported failure of the same hook. */
export function groupHookFailures(failures: readonly HookFailure[]): readonly (readonly HookFailure[])[] {
  const howOf = ({ event, how }: HookFailure): string | null | undefined =>
    how ?? failures.find((each) => each.event === event && each.how !== null)?.how;
  return [...groupBy(failures, (each) => `${each.event} ${howOf(each)}`).values()];
}

/** Describes one such group, as in "check hook failed on web1 (exit code 1)". */
export function describeHookFailure(group: readonly HookFailure[], names: ServerNames): string {
  const listOf = (some: readonly HookFailure[]): string => names.list(some.map(({ server }) => server));
  const reported = group.filter(({ how }) => how !== null);
  const scope = reported.length === 0 || reported.length === group.length ? "" : ` on ${listOf(reported)}`;
  const how = printable(reported[0]?.how ?? "see the server's log");
  return `${group[0]?.event} hook failed on ${listOf(group)} (${how}${scope})`;
}

function describeHookFailures(upload: UploadStatus, names: ServerNames): readonly (readonly string[])[] {
  const failures = hookFailuresOf(upload);
  const sorted = failures.toSorted((a, b) => compareNames(names.of(a.server), names.of(b.server)));
  const listOf = (group: typeof failures): string => names.list(group.map(({ server }) => server));
  return groupHookFailures(sorted).map((group) => {
    const headline = `The ${describeHookFailure(group, names)}`;
    const outputs = [
      ...groupBy(
        group.filter(({ how }) => how !== null),
        ({ output }) => comparableOutputOf(output),
      ),
    ];
    const body = outputs.slice(0, HOOK_OUTPUTS_MAX).flatMap(([, same]) => {
      const lines = (same[0]?.output ?? "").split("\n").filter((line) => line.trim() !== "");
      const label = outputs.length > 1 && lines.length > 0 ? [`  Output on ${listOf(same)}:`] : [];
      return [...label, ...lines.map((line) => INDENT + printable(line.replaceAll("\t", INDENT)))];
    });
    const omitted = outputs.length - HOOK_OUTPUTS_MAX;
    if (omitted > 0) body.push(`  ${pluralise(omitted, "more output")} omitted. Use --plain to see all.`);
    return [`${headline}${body.length === 0 ? "." : ":"}`, ...body];
  });
}
