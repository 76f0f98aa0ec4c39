/** Formats the errors and warnings of an upload that every output format shares. */
import { join } from "node:path";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { explainSourceReason } from "../reason-codes.ts";
import { formatClock, printable, quoted } from "../text-formatting.ts";
import { clusterLabelOf } from "../../input/hosts.ts";
import { ConnectionDiagnostics } from "../../connection/diagnostics.ts";
import { formatServerName } from "./server-descriptions.ts";
import type { ReportOf } from "../report-types.ts";

const NAMES_MAX = 3;
/** The end of the error for a closed cluster when the user has no key. */
export const NO_KEY_CAUSE =
  "no private key was found: create one with `ssh-keygen -t ed25519`, or specify one with -i";

export function formatUploadName({ cluster, path }: Readonly<Record<"cluster" | "path", string>>): string {
  return printable(`${clusterLabelOf(cluster)}:${path}`);
}

/** Returns warnings about source files that are skipped, or whose permissions will differ on the servers. */
export function formatSourceWarnings(report: ReportOf<"scanned">): readonly string[] {
  const { source, skipped, closed, closedCount, privileged = [] } = report;
  const warning = (
    what: string,
    names: readonly string[],
    count = names.length,
    more = ", ...",
  ): string[] => {
    const list = names.slice(0, NAMES_MAX).map(quoted).join(", ") + (count > NAMES_MAX ? more : "");
    return count === 0 ? [] : [`warning: ${quoted(source)}: ${what}: ${list}`];
  };
  const why = "because file modes are not copied";
  const privateWarning = `private files will be readable by all users on the servers, ${why}`;
  return [
    ...warning("sockets, pipes and devices are not uploaded", skipped),
    ...warning(privateWarning, closed, closedCount, `, ... (${closedCount} in total)`),
    ...warning(`programs will lose their setuid or setgid bit on the servers, ${why}`, privileged),
  ];
}

/**
 * Warns that the newest signature is dated in the future. Servers accept signatures a few minutes ahead, so either
 * client's clock may be wrong.
 */
export function formatSlowClockWarning(
  { behindMs, isDoubted }: ReportOf<"slow_clock">,
  now: number = Date.now(),
): string {
  const times = `this machine ${formatUtcTime(now)}, signature ${formatUtcTime(now + behindMs)}`;
  const ahead = `the newest signature is at least ${formatClock(behindMs)} ahead of this machine's clock (${times})`;
  if (isDoubted === true)
    return `warning: ${ahead}, and was not made by a key that you trust: this upload is signed with the local time, so that version takes precedence; correct this clock if it is slow`;
  return `warning: ${ahead}: either this clock is slow, or the previous client's clock was fast; synchronise the clocks`;
}

/**
 * Warns of clock skew between this machine and a server, and names the wrong clock if the other servers agree on the
 * time.
 */
export function formatClockSkewWarning(report: ReportOf<"clocks">): string {
  const { host: address, hostname, aheadMs, wall, wrong, agreeing } = report;
  const name = formatServerName({ address, hostname });
  const times = `its clock shows ${formatUtcTime(wall + aheadMs)}, this machine ${formatUtcTime(wall)}`;
  const others = `${agreeing} other server${agreeing === 1 ? " agrees" : "s agree"} with`;
  const remedy = {
    server: `${others} this machine: correct the clock of ${name}`,
    client: `${others} that server: correct the clock of this machine`,
    none: "synchronise the clocks",
  }[wrong ?? "none"];
  return `warning: ${name}: ${times}; ${remedy}`;
}

/** Formats a time in UTC, truncated to whole seconds. */
function formatUtcTime(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

const SOURCE_REFUSALS = ["sensitive_file", "ignore_pattern", "broken_source"] as const;
/** The client could read the source, but must not publish it. The error's detail is a complete message. */
export type SourceRefusalCode = (typeof SOURCE_REFUSALS)[number];

export function isSourceRefusal(code: string): code is SourceRefusalCode {
  return SOURCE_REFUSALS.some((each) => each === code);
}

export function formatSourceError({ source, code, detail }: Omit<ReportOf<"error">, "type">): string {
  // If the source directory itself is missing, its path is probably mistyped, so give different advice than for a file
  // that was removed during the scan.
  if (code === "missing" && detail.startsWith("root:"))
    return `${quoted(source)}: no such directory: check the path`;
  // A version on the servers has no local directory, and its errors include their own advice.
  if (code === "io" && source === "") return printable(detail);
  if (isSourceRefusal(code)) return detail;
  if (code === "ignore_file") return `${quoted(source)}: ${printable(detail)}`;
  if (code === "changed_while_uploaded")
    return `${quoted(join(source, detail))} changed during the upload: try again when nothing is writing to the source`;
  const explanation = explainSourceReason(code) ?? printable(code);
  return `${quoted(source)}: ${explanation} (${printable(code)}: ${printable(detail)})`;
}

/** Formats the note that our change was deployed and another client has since deployed on top of it. */
export function formatDeployedThenReplaced(path: string, winner: string): string {
  return `note: ${printable(path)}: the change was deployed, and another deployment has been made on top of it: the servers now have ${winner}`;
}

export function formatContinuedBuild(path: string, successor: string): string {
  return `note: ${printable(path)}: a later change was made to this build, which is live as part of ${successor}`;
}

/** Formats the error for a change that lost the race against another client's change. */
export function formatSuperseded(path: string, winner: string): string {
  return `${printable(path)}: superseded: another change was deployed first, and the servers now have ${winner}`;
}

export function formatConnectionFailure(
  report: ReportOf<"unreachable">,
  diagnostics: ConnectionDiagnostics,
): string {
  const remedy = diagnostics.unreachableAdvice(
    "check the host name and port, and that ciruela-server is running",
    report.host,
  );
  return `${printable(clusterLabelOf(report.cluster))}: cannot connect to ${printable(report.host)}: ${printable(report.reason)}; ${remedy}`;
}

/** Describes a deployment with `retain` that was interrupted before its second step. */
export function describeInterruptedInterim(path: VPath): string {
  return `no server has switched ${printable(path)} to the new pages, but the new assets may become public; run the command again to finish`;
}
