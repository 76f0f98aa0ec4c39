/**
 * The last lines of a command: details first, then the outcome of each upload, with failures last. Errors are collected until the end,
 * because only then is it known whether an error ended the command, and which errors are merely consequences of another.
 */
import { describeKeyRefusal } from "../../../client/report/outcome/describe-cause.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { pluralise } from "../../../plural.ts";
import { EXIT } from "../../session/exit-status.ts";
import type { UploadStatus } from "../../../client/report/upload-state.ts";
import type { ClientErrorCode } from "../../../client/report/reason-codes.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { capitalise, compareNames, groupBy, joinNames } from "../../../client/report/format.ts";
import { ConnectionDiagnostics } from "../../../client/connection/diagnostics.ts";
import { summariseUpload, type UploadContext, type UploadSummary } from "./upload-summary.ts";
import type { ReportOf } from "../../../client/report/report-types.ts";
import { describeInterruptedInterim } from "../../../client/report/notices/upload-messages.ts";

export type CommandError = { readonly reason: string; readonly message: string };
type ConnectionFailure = ReportOf<"unreachable">;

export type CommandOutcome = {
  readonly status: number;
  readonly isInterrupted: boolean;
  /** The paths whose deployment with `retain` was interrupted before its second step. */
  readonly interimPaths?: readonly VPath[];
  /** True if the command would have deployed a version, as opposed to only reading. */
  readonly isDeployment: boolean;
  /** True once a source directory has been scanned. From then on, an upload request may have reached a server. */
  readonly hasScanned: boolean;
  readonly uploads: readonly UploadStatus[];
  readonly errors: readonly CommandError[];
  readonly diagnostics: ConnectionDiagnostics;
  readonly connectionFailures: readonly ConnectionFailure[];
  readonly contextOf: (upload: UploadStatus) => UploadContext;
};

/**
 * Errors that mean the client and a server did not accept each other's keys. Their messages have the form
 * `HOST: explanation`.
 */
const AUTHENTICATION_ERRORS: readonly string[] = [
  "key_not_allowed",
  "other_cluster_key",
  "unknown_cluster",
  "no_tls",
] satisfies ClientErrorCode[];
/** Errors about conflicting deployments, which are printed instead of the failed upload's own summary. */
const CONFLICT_ERRORS: readonly string[] = ["superseded", "arriving", "conflict"] satisfies ClientErrorCode[];

export function summariseCommand(run: CommandOutcome): readonly string[] {
  const { status, isInterrupted, contextOf } = run;
  const errors = mergeErrors(run);
  const hasConflict = hasConflictError(run.errors);
  const succeeded = run.uploads.filter(({ finished, isUndone }) => finished?.ok === true && !isUndone);
  const unsuccessful = run.uploads.filter(({ finished }) => finished?.ok !== true);
  // If the command succeeded, do not report failed uploads: they were earlier attempts that `--redo` retried
  // successfully.
  const failed = (status === EXIT.ok || hasConflict ? [] : unsuccessful).filter((upload) =>
    upload.finished === null ? isInterrupted : !isAuthenticationFailure(upload),
  );
  const summarise = (uploads: readonly UploadStatus[]): readonly UploadSummary[] =>
    uploads
      .toSorted((a, b) => compareNames(`${a.cluster} ${a.path}`, `${b.cluster} ${b.path}`))
      .map((upload) => summariseUpload(upload, contextOf(upload)));
  const [successes, failures] = [summarise(succeeded), summarise(failed)];
  const details = [...successes, ...failures].flatMap((summary) => summary.details);
  const outcomes = [
    ...successes.map(({ outcome }) => outcome),
    ...(status === EXIT.ok ? [] : describeErrors(run, errors)),
    ...failures.map(({ outcome }) => outcome),
  ];
  const { interimPaths = [] } = run;
  outcomes.push(...interimPaths.map((path) => `Interrupted: ${describeInterruptedInterim(path)}.`));
  if (isInterrupted && run.uploads.length + interimPaths.length === 0)
    outcomes.push(
      run.hasScanned
        ? "Interrupted: no server has accepted the upload yet, but one may have received it. Check `ciruela status`."
        : "Interrupted: nothing was uploaded.",
    );
  if (!isInterrupted && succeeded.length > 0 && unsuccessful.length > 0 && status !== EXIT.ok)
    outcomes.push(`Error: ${unsuccessful.length} of ${pluralise(run.uploads.length, "deployment")} failed.`);
  return [
    ...(status === EXIT.ok ? errors.map((message) => `Warning: ${message}`) : []),
    ...describeConnectionFailures(run),
    ...[...new Map(details.map((lines) => [lines.join("\n"), lines])).values()].flat(),
    ...outcomes,
  ];
}

/** An authentication error does not say what was not deployed, so the first one gains that. */
function describeErrors(run: CommandOutcome, messages: readonly string[]): readonly string[] {
  const { uploads, errors, contextOf } = run;
  const denied = uploads.filter(isAuthenticationFailure).map((upload) => contextOf(upload).label);
  const isAllDenied =
    uploads.length === 0 && run.isDeployment && !run.isInterrupted && errors.some(isAuthenticationError);
  if (denied.length === 0 && !isAllDenied) return messages.map((message) => `Error: ${message}`);
  const [first = run.diagnostics.describeAuthFailure(), ...others] = messages;
  const headline = `nothing was deployed${isAllDenied ? "" : ` to ${joinNames(denied)}`}`;
  return [...others, first === null ? `${headline}.` : `${headline}: ${first}`].map(
    (message) => `Error: ${message}`,
  );
}

export function hasConflictError(errors: readonly CommandError[]): boolean {
  return errors.some(({ reason }) => CONFLICT_ERRORS.includes(reason));
}

/** Splits the message of an authentication error. */
export function splitHostError({ message }: CommandError): {
  readonly host: string;
  readonly explanation: string;
} {
  const split = message.indexOf(": ");
  return { host: message.slice(0, split), explanation: message.slice(split + 2) };
}

export function isAuthenticationError({ reason }: CommandError): boolean {
  return AUTHENTICATION_ERRORS.includes(reason);
}

/** @param reference the advice with which other errors refer to a failed authentication, if there was one */
export function followsFromAuthentication(
  { reason, message }: CommandError,
  errors: readonly CommandError[],
  reference: string | null,
): boolean {
  if (reference === null) return false;
  // `edit` and `put-file` report every read error as `remote`, with the code in the message.
  const isReadDenied = reason === "may_not_read" || message.includes(": may_not_read: ");
  return (
    message.includes(reference) || (isReadDenied && errors.some((each) => each.reason === "key_not_allowed"))
  );
}

function isAuthenticationFailure({ finished, accepted, denial }: UploadStatus): boolean {
  return finished?.why === "unreachable" && accepted.length === 0 && denial !== null;
}

/**
 * Merges identical authentication errors from several hosts into one message, and drops the errors that are only
 * consequences of them.
 */
function mergeErrors({ errors, diagnostics, uploads }: CommandOutcome): readonly string[] {
  const isInSummary = uploads.some((upload) => describeKeyRefusal(upload) !== null);
  const refusals = errors
    .filter((error) => isAuthenticationError(error) && !(isInSummary && error.reason === "key_not_allowed"))
    .map(splitHostError);
  const merged = [...groupBy(refusals, ({ explanation }) => explanation)].map(
    ([explanation, group]) =>
      `${joinNames([...new Set(group.map(({ host }) => host))].toSorted())}: ${explanation}`,
  );
  const reference = refusals.length === 0 ? null : diagnostics.authFailureAdvice();
  const others = errors.filter(
    (error) => !isAuthenticationError(error) && !followsFromAuthentication(error, errors, reference),
  );
  return [...merged, ...new Set(others.map(({ message }) => message))];
}

/**
 * Describes the hosts that the client could not connect to, except those already in the server table or in an
 * authentication error.
 */
function describeConnectionFailures({
  uploads,
  connectionFailures,
  diagnostics,
}: CommandOutcome): readonly string[] {
  const listed = new Set<string | null>(
    uploads.flatMap(({ holders, missing }) => [...holders, ...missing].map(({ address }) => address)),
  );
  const failures = connectionFailures.filter(
    ({ host }) => !listed.has(host) && diagnostics.authFailureAdvice(host) === null,
  );
  const describe = ({ host, reason }: ConnectionFailure): string => {
    const advice = diagnostics.withProxyAdvice(
      "check the host name and port, and that ciruela-server is running",
      host,
    );
    return `(${printable(reason)}). ${capitalise(advice)}.`;
  };
  return [...groupBy(failures, describe)].map(([description, group]) => {
    const hosts = joinNames([...new Set(group.map(({ host }) => printable(host)))].toSorted());
    return `Cannot connect to ${hosts} ${description}`;
  });
}
