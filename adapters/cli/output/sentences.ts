/**
 * Formats the progress and result messages of the plain-text output.
 *
 * Scripts match some lines that 0.6.12 printed, so these must keep their form (see `docs/compatibility.md`):
 * `Ciruela VERSION: read N private keys`, `Done ID. Indexed ...`, `Progress of`, `Upload to`,
 * `Upload error: network error:`, `fetched from` (the servers that have the image), `rejected by` and `N servers left`.
 */
import { join } from "node:path";
import { failedEvent } from "../../../kernel/hook-report.ts";
import type { Report, ServerName } from "../../../kernel/report.ts";
import { labelOf } from "../words/entry-points.ts";
import { type Facts, outstandingOf, type UploadFacts } from "./facts.ts";
import { WHY_WORDS, wordsOf, wordsOfSource } from "./reasons.ts";
import { missingSentence, nameOfServer } from "./servers.ts";
import { formatBytes, formatClock, formatElapsed, formatPart, printable, quoted } from "./text.ts";
import { adviceOnRefusal } from "./unreachable.ts";

const NAMES_MAX = 3;
/**
 * Rejection code for a path with another upload in progress. With `--append-weak`, the client waits for that upload to
 * end.
 */
export const ARRIVES = "already_uploading_different_version";

export const NO_KEY_WARNING =
  "warning: no private key was found, so servers will reject the upload: create one with `ssh-keygen -t ed25519`, or specify one with -i";

export function nameOf({ cluster, path }: { readonly cluster: string; readonly path: string }): string {
  return printable(`${labelOf(cluster)}:${path}`);
}

export function keySentences(
  version: string,
  publicKeys: readonly string[],
  warnings: readonly string[],
): readonly string[] {
  const count = `${publicKeys.length} private key${publicKeys.length === 1 ? "" : "s"}`;
  return [
    ...warnings.map((warning) => `warning: ${printable(warning)}`),
    ...(publicKeys.length === 0 ? [NO_KEY_WARNING] : []),
    `Ciruela ${version}: read ${count}, listing public:`,
    ...publicKeys.map((key) => `  ${key}`),
  ];
}

export function scannedSentence(report: Extract<Report, { type: "scanned" }>, elapsedMs: number): string {
  const { image, directories, files, links, bytes } = report;
  const counts = `${directories} dirs, ${files} files, ${links} symlinks`;
  return `Done ${image.slice(0, 8)}. Indexed ${counts} (${formatBytes(bytes)}) in ${formatElapsed(elapsedMs)}.`;
}

/** Returns warnings about source files that are skipped, or whose permissions will differ on the servers. */
export function sourceWarnings(report: Extract<Report, { type: "scanned" }>): readonly string[] {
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
  const open = `private files will be readable by all users on the servers, ${why}`;
  return [
    ...warning("sockets, pipes and devices are not uploaded", skipped),
    ...warning(open, closed, closedCount, `, ... (${closedCount} in total)`),
    ...warning(`programs will lose their setuid or setgid bit on the servers, ${why}`, privileged),
  ];
}

export function scanSentence({ source, bytes, bytesTotal }: Extract<Report, { type: "scan" }>): string {
  return `Indexing ${quoted(source)}: ${formatPart(bytes, bytesTotal)}`;
}

/** Formats one line that explains why a server rejected or aborted an upload, and what to do about it. */
export function rejectedSentence(
  report: Extract<Report, { type: "rejected" | "aborted" }>,
  publicKeys: readonly string[],
): string {
  const verb = report.type === "rejected" ? "rejected by" : "aborted by";
  const host =
    report.type === "rejected"
      ? report.host
      : nameOfServer({
          address: report.address ?? null,
          hostname: report.hostname ?? (report.address ? null : report.host),
        });
  const reason = printable(report.reason);
  const isAwaited = report.type === "rejected" && !report.fatal && report.reason === ARRIVES;
  const words = isAwaited
    ? "waiting for another upload to this path to finish"
    : report.type === "aborted" && report.detail !== undefined
      ? printable(report.detail)
      : wordsOf(report.reason);
  const file = report.type === "aborted" && report.file !== undefined ? ` (${report.file})` : "";
  const keys = publicKeys.length === 0 ? "none" : publicKeys.join(", ");
  const tried = report.reason === "signature_mismatch" ? `; public keys tried: ${keys}` : "";
  return `${nameOf(report)}: ${verb} ${printable(host)}: ${reason}${file}${words === null ? "" : `: ${words}`}${tried}`;
}

/** Formats the status and output of a failed hook, line by line. Returns no lines if no hook failed. */
export function hookSentences(report: Extract<Report, { type: "received" | "aborted" }>): readonly string[] {
  const { hooks, host, address = null, hostname = null } = report;
  const event = hooks ? failedEvent(hooks) : null;
  if (!hooks || event === null) return [];
  const name = nameOfServer({ address, hostname: hostname ?? (address === null ? host : null) });
  const lines = hooks.output.split("\n").filter((line) => line.trim() !== "");
  return [
    `${nameOf(report)}: \`${event}\` on ${name}: ${printable(hooks.how)}`,
    ...lines.map((line) => `    ${printable(line)}`),
  ];
}

/**
 * Returns the servers that reported no passed check hook, provided that others did. A restart makes a server forget its
 * check result.
 */
export function uncheckedServers({ holders, hooks }: UploadFacts): readonly ServerName[] {
  const isChecked = ({ machine }: (typeof holders)[number]): boolean =>
    machine !== null && hooks.get(machine)?.check === "passed";
  const others = holders.filter((each) => !isChecked(each));
  return others.length === holders.length ? [] : others;
}

export function uncheckedSentence(upload: UploadFacts): string | null {
  const others = uncheckedServers(upload);
  if (others.length === 0) return null;
  return `note: ${nameOf(upload)}: ${listOf(others.map(nameOfServer), ", ...")} ran no check hook, or ran it before a restart`;
}

/**
 * Warns that the newest signature is dated in the future. Servers accept signatures a few minutes ahead, so either
 * client's clock may be wrong.
 */
export function slowClockSentence(
  { behindMs, isDoubted }: Extract<Report, { type: "slow_clock" }>,
  now: number = Date.now(),
): string {
  const times = `this machine ${timeOf(now)}, signature ${timeOf(now + behindMs)}`;
  const ahead = `the newest signature is at least ${formatClock(behindMs)} ahead of this machine's clock (${times})`;
  if (isDoubted === true)
    return `warning: ${ahead}, and was not made by a key that you trust: this upload is signed with the local time, so that version takes precedence; correct this clock if it is slow`;
  return `warning: ${ahead}: either this clock is slow, or the previous client's clock was fast; synchronise the clocks`;
}

/**
 * Warns of clock skew between this machine and a server, and names the wrong clock if the other servers agree on the
 * time.
 */
export function clocksSentence(report: Extract<Report, { type: "clocks" }>): string {
  const { host: address, hostname, aheadMs, wall, wrong, agreeing } = report;
  const name = nameOfServer({ address, hostname });
  const times = `its clock shows ${timeOf(wall + aheadMs)}, this machine ${timeOf(wall)}`;
  const others = `${agreeing} other server${agreeing === 1 ? " agrees" : "s agree"} with`;
  const remedy = {
    server: `${others} this machine: correct the clock of ${name}`,
    client: `${others} that server: correct the clock of this machine`,
    none: "synchronise the clocks",
  }[wrong ?? "none"];
  return `warning: ${name}: ${times}; ${remedy}`;
}

/** Formats a time in UTC, truncated to whole seconds. */
function timeOf(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

const MISSING_MAX = 10;

/** Lists each server that is missing the image, with the reason. Printed when an upload ends or is interrupted. */
export function missingSentences(upload: UploadFacts): readonly string[] {
  const missing = outstandingOf(upload);
  const isRefused = isRefusedByAll(upload);
  const more = missing.slice(MISSING_MAX).map(nameOfServer);
  return [
    ...missing.slice(0, MISSING_MAX).map((server) => missingSentence(server, isRefused)),
    ...(more.length > 0
      ? [`missing: ${more.length} more servers, which --json lists: ${more.join(", ")}`]
      : []),
  ];
}

/** Returns true if the upload has failed and every server that responded rejected or aborted it. */
function isRefusedByAll(upload: UploadFacts): boolean {
  const { finished, accepted, rejected, aborted, missing } = upload;
  if (finished === null || finished.ok || holdersOf(upload).length > 0 || upload.whole.size > 0) return false;
  const hasGivenUp = (host: string): boolean =>
    rejected.has(host) || missing.some(({ address, refusal }) => address === host && refusal !== null);
  return rejected.size + aborted.size > 0 && accepted.every(hasGivenUp);
}

/** Returns the names of the servers that have the image. */
function holdersOf({ holders, received }: UploadFacts): readonly string[] {
  return holders.length === 0 ? received : holders.map(nameOfServer);
}

/** Returns the names of the servers from which the client still expects a receipt. */
function expectedOf({ missing, waitingFor }: UploadFacts): readonly string[] {
  const open = missing.filter(({ refusal }) => refusal === null);
  return missing.length === 0 ? waitingFor : open.map(nameOfServer);
}

export function unreachableSentence(report: Extract<Report, { type: "unreachable" }>): string {
  const remedy =
    adviceOnRefusal(report.host) ?? "check the host name and port, and that ciruela-server is running";
  return `${printable(labelOf(report.cluster))}: cannot connect to ${printable(report.host)}: ${printable(report.reason)}; ${remedy}`;
}

export function sourceSentence({
  source,
  code,
  detail,
}: Omit<Extract<Report, { type: "error" }>, "type">): string {
  // A missing root is probably a typo, so it gets different advice from an entry that was removed during the scan.
  if (code === "missing" && detail.startsWith("root:"))
    return `${quoted(source)}: no such directory: check the path`;
  if (code === "changed_while_uploaded")
    return `${quoted(join(source, detail))} changed during the upload: try again when nothing is writing to the source`;
  const words = wordsOfSource(code) ?? printable(code);
  return `${quoted(source)}: ${words} (${printable(code)}: ${printable(detail)})`;
}

/**
 * Formats the only line that an upload prints on stdout. Scripts match it, so it says "servers" even for a single
 * server.
 */
export function safeLine({ servers, image }: Extract<Report, { type: "safe" }>): string {
  return `safe to disconnect: ${servers} servers hold all blocks of ${image}`;
}

export function progressSentence(upload: UploadFacts): string {
  const { bytes, bytesTotal, held, bytesPerSecond, remainingMs } = upload;
  const rate = bytesPerSecond > 0 ? `, ${formatBytes(bytesPerSecond)}/s` : "";
  const rest = remainingMs === null ? "" : `, ${formatClock(remainingMs)} left`;
  const amount = ` (${formatPart(bytes, bytesTotal)} sent${rate}${rest})`;
  // Prefer the percentage that the servers have, because they reuse old files and the bytes sent understate the
  // progress.
  const share =
    held === null ? `${shareOf(bytes, bytesTotal)}%` : `${held}% of the new data is on the servers`;
  return `Progress of ${nameOf(upload)}: ${share}${amount}${failuresOf(upload)}${waitingOf(upload)}${fewerFor(upload)}`;
}

/** Returns a whole percentage, capped at 100 because the same block may be sent to several servers. */
export function shareOf(bytes: number, total: number): number {
  return total === 0 ? 100 : Math.min(100, Math.floor((bytes / total) * 100));
}

export function finishedSentence(upload: UploadFacts): string {
  const { finished, received } = upload;
  if (finished === null) return progressSentence(upload);
  const time = ` in ${formatElapsed(finished.elapsedMs)}`;
  if (!finished.ok) {
    const { why } = finished;
    const words = why === "received" ? WHY_WORDS.rejected : WHY_WORDS[why];
    // Scripts written for 0.6.12 match "network error", so it is printed even for some failures unrelated to the
    // network.
    const where = ["source", "hook", "may_not_read", "canary_left"].includes(why) ? "" : "network error: ";
    const holders = holdersOf(upload);
    // The known-server count omits servers that rejected the upload immediately, so raise it to match the servers
    // listed below.
    const all = Math.max(finished.known, holders.length + upload.missing.length);
    const left = isRefusedByAll(upload) ? "" : waitingOf(upload);
    return `Upload error: ${where}${words}. Overall progress: ${nameOf(upload)}: fetched from ${hostsOf(holders, all)}${confirmedBy(upload)}${failuresOf(upload)}${left}${time}${fewerFor(upload)}`;
  }
  if (received.length === 0) {
    // With `--append-weak`, an upload succeeds without deploying anything if the path already has a version.
    return `Upload to ${nameOf(upload)}: skipped, the destination keeps its image${failuresOf(upload)}${time}`;
  }
  return `Upload to ${nameOf(upload)}: fetched from ${hostsOf(holdersOf(upload), finished.known)}${confirmedBy(upload)}${failuresOf(upload)}${time}`;
}

/**
 * Explains a failed upload in one sentence. A failed hook takes precedence over the rejections that it caused on other
 * servers.
 */
export function failureSentence({
  finished,
  hooks,
  holders,
  missing,
  rejected,
  aborted,
}: UploadFacts): string {
  for (const [machine, report] of hooks) {
    const event = failedEvent(report);
    if (event === null) continue;
    const server = [...holders, ...missing].find((each) => each.machine === machine);
    const last = report.output.trimEnd().split("\n").slice(-2).join("; ");
    const said = last === "" ? "" : `: ${printable(last)}`;
    const where = server === undefined ? "a server" : nameOfServer(server);
    return `\`${event}\` on ${where}: ${printable(report.how)}${said}`;
  }
  const [reason] = [...rejected.values(), ...aborted.values()];
  const words = reason === undefined ? null : (wordsOf(reason) ?? reason);
  return words === null ? WHY_WORDS[finished?.why ?? "rejected"] : printable(words);
}

/** Describes the state of each upload when a signal interrupts the client. */
export function interruptedSentences(facts: Facts, signal: string): readonly string[] {
  const uploads = [...facts.uploads.values()];
  // The request may be sent as soon as the scan ends, and it is enough to deploy an image whose blocks the servers
  // already have.
  const unanswered =
    "no server has accepted the upload yet, but one may have received it: see `ciruela status`";
  if (uploads.length === 0)
    return [`${signal}: ${facts.sizes.size === 0 ? "nothing was uploaded" : unanswered}`];
  return uploads.map((upload) => {
    const about = `${signal}: ${nameOf(upload)}:`;
    const { received, finished } = upload;
    if (finished?.ok === true)
      return `${about} the upload has succeeded, fetched from ${hostsOf(holdersOf(upload), finished.known)}`;
    if (received.length > 0) {
      const one = received.length === 1;
      const verbs = one ? ["has", "replicates"] : ["have", "replicate"];
      return `${about} ${hostsOf(holdersOf(upload), received.length)} ${verbs[0]} all blocks of ${upload.image} and ${verbs[1]} them to the other servers`;
    }
    // These servers have all blocks, but are still running hooks or waiting for the canary servers.
    const whole = [...upload.whole].filter((address) => !upload.rejected.has(address));
    if (whole.length > 0) {
      const has = `${hostsOf(whole, whole.length)} ${whole.length === 1 ? "has" : "have"} all blocks of ${upload.image}`;
      return `${about} ${has}, and the deployment continues without this client; to cancel it, run \`ciruela release stop -d ${upload.path} HOST\``;
    }
    return upload.accepted.length > 0
      ? `${about} no server has confirmed yet that it has all blocks of ${upload.image}: see \`ciruela status\`, or run the command again`
      : `${about} ${unanswered}`;
  });
}

function confirmedBy({ servers, relayed }: UploadFacts): string {
  const relays = [...new Set(relayed.values())].join(", ");
  const how = relayed.size === 0 ? "" : ` (${relayed.size} relayed by ${relays})`;
  return servers === 0 ? "" : `, confirmed by ${servers} hosts${how}`;
}

function failuresOf({ rejected, aborted }: UploadFacts): string {
  return [
    ...[...rejected].map(([host, reason]) => `, rejected by ${printable(host)}: ${printable(reason)}`),
    ...[...aborted].map(([host, reason]) => `, aborted by ${printable(host)}: ${printable(reason)}`),
  ].join("");
}

function waitingOf(upload: UploadFacts): string {
  const names = expectedOf(upload);
  return names.length === 0 ? "" : `, ${names.length} servers left: ${listOf(names, "[...]")}`;
}

/**
 * Suggests lowering the `--early-*` thresholds for a stuck upload. By default, a three-server cluster needs all three
 * servers.
 */
function fewerFor({ finished, waitingFor, unmet, bytesPerSecond }: UploadFacts): string {
  const isStuck =
    finished === null ? bytesPerSecond === 0 && waitingFor.length > 0 : finished.why === "deadline";
  const options = unmet.map((rule) => `--early-${rule}`).join(" and ");
  return isStuck && unmet.length > 0 ? `; to succeed with fewer servers, lower ${options}` : "";
}

function hostsOf(names: readonly string[], known: number): string {
  const hosts =
    names.length > 0 && names.length <= NAMES_MAX ? names.map(printable).join(", ") : `${names.length} hosts`;
  return known > names.length ? `${hosts} (out of ${known} hosts)` : hosts;
}

function listOf(names: readonly string[], more: string): string {
  return names.slice(0, NAMES_MAX).map(printable).join(", ") + (names.length > NAMES_MAX ? more : "");
}

/** Formats the note that our change was deployed and another client has since deployed on top of it. */
export function followedSentence(path: string, winner: string): string {
  return `note: ${printable(path)}: the change was deployed, and another deployment has been made on top of it: the servers now have ${winner}`;
}

/** Formats the error for a change that lost the race against another client's change. */
export function supersededSentence(path: string, winner: string): string {
  return `${printable(path)}: superseded: another change was deployed first, and the servers now have ${winner}`;
}
