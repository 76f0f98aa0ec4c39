/**
 * Records TLS authentication failures for each server, so that error messages can give the right advice. Such a server
 * is running, so the usual advice for an unreachable server would be misleading.
 *
 * A process runs a single command, so the records are global.
 */
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { TrustFailure, TrustNotice } from "../../net/tls/client-dialler.ts";
import { READ_REASONS, type ClientErrorCode, type ReasonText } from "../report/reason-codes.ts";
import { withProxyAdvice } from "../../cli/output/notices/proxy-advice.ts";

const DENIAL_DESCRIPTIONS = {
  other_cluster: "has an unexpected cluster key",
  no_tls: "does not use TLS",
  key_not_allowed: "accepts none of your keys",
  may_not_read: "none of your keys may read this path",
} as const;

/** The reason why a running server cannot be used: it failed our TLS checks, or it denied this user access. */
export type AccessDenial = keyof typeof DENIAL_DESCRIPTIONS;

const authFailures = new Map<string, TrustFailure>();
const pinMismatches = new Set<string>();
/**
 * The authentication failure, if any, of the latest connection attempt to each address. A later attempt replaces or
 * clears the entry.
 */
const latestAuthFailures = new Map<Address, TrustFailure>();

export function recordConnectionAttempt(address: Address, failure: TrustFailure | null): void {
  if (failure === null) latestAuthFailures.delete(address);
  else latestAuthFailures.set(address, failure);
}

export function authFailureAt(address: Address | null): TrustFailure | null {
  return address === null ? null : (latestAuthFailures.get(address) ?? null);
}

/**
 * Describes an authentication failure from any server's latest connection attempt, or returns null if there is none.
 */
export function describeLatestAuthFailure(): string | null {
  const [failure] = latestAuthFailures.values();
  return failure === undefined ? null : `a server ${describeDenial(failure)}`;
}

/** Returns true if access failed because of the user's keys rather than the server's. */
export function isCausedByUserKey(denial: AccessDenial | null): boolean {
  return denial === "key_not_allowed" || denial === "may_not_read";
}

/** Describes an access failure as a phrase that follows the server's name. */
export function describeDenial(denial: AccessDenial): string {
  return `is running, but ${DENIAL_DESCRIPTIONS[denial]}`;
}

/** Returns the reason code that `--json` errors use for an access failure. */
export function reasonOfDenial(denial: AccessDenial): ClientErrorCode {
  return denial === "other_cluster" ? "other_cluster_key" : denial;
}

export function recordAuthFailure(address: string, notice: TrustNotice): void {
  if (notice.kind !== "new_cluster" && notice.kind !== "outdated_fingerprint")
    authFailures.set(address, notice.kind);
  if ("expected" in notice && notice.expected === "known") pinMismatches.add(address);
}

/**
 * Returns true if `known_clusters` pins a different key for this exact host. A relayed response does not override the
 * mismatch.
 */
export function contradictsPinnedKey(address: Address): boolean {
  return pinMismatches.has(address) && latestAuthFailures.has(address);
}

/** Describes why authentication failed with this server, or with any server if no address is given, or returns null. */
export function describeAuthFailure(address?: string): string | null {
  const [kind] = address === undefined ? authFailures.values() : [authFailures.get(address)];
  if (kind === undefined) return null;
  return `${address === undefined ? "a" : "the"} server ${describeDenial(kind)}`;
}

/** Like `describeAuthFailure`, but also refers to the error that has the remedy. */
export function authFailureAdvice(address?: string): string | null {
  const failure = describeAuthFailure(address);
  return failure === null ? null : `${failure}: see the earlier error`;
}

/** Returns the advice for a server, or a whole cluster, that did not respond. `advice` applies if no cause is known. */
export function unreachableAdvice(advice: string, address?: string): string {
  return authFailureAdvice(address) ?? withProxyAdvice(advice, address);
}

export function readErrorTextOf(code: ReadErrorCode, detail = ""): ReasonText {
  if (code === "incomplete" && detail.endsWith(": other_device")) return HIDDEN_BY_MOUNT_TEXT;
  const [meaning, remedy] = READ_REASONS[code];
  return [meaning, code === "unreachable" ? unreachableAdvice(remedy) : remedy];
}

const HIDDEN_BY_MOUNT_TEXT: ReasonText = [
  "a mount point on the server hides a file of this version, and servers do not read mounted volumes",
  "move the mount point outside the deployed directory; `ciruela status` shows where it is",
];
