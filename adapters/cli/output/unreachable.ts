/**
 * Records TLS authentication failures for each server, so that error messages can give the right advice. Such a server
 * is running, so the usual advice for an unreachable server would be misleading.
 *
 * A process runs a single command, so the records are global.
 */
import type { ReadingCode } from "../../../kernel/client/reader.ts";
import type { Address } from "../../../kernel/ids.ts";
import type { Refused, TrustNews } from "../../trust/client-dialler.ts";
import { READING_REASONS, type Reason, type Words } from "./reasons.ts";

const CAUSES = {
  other_cluster: "has an unexpected cluster key",
  no_tls: "does not use TLS",
  key_not_allowed: "accepts none of your keys",
  may_not_read: "none of your keys may read this path",
} as const;

/** The reason why a running server cannot be used: it failed our TLS checks, or it denied this user access. */
export type Denial = keyof typeof CAUSES;

const refusals = new Map<string, Refused>();
const pinMismatches = new Set<string>();
/**
 * The authentication failure, if any, of the latest connection attempt to each address. A later attempt replaces or
 * clears the entry.
 */
const lasting = new Map<Address, Refused>();

export function noteTry(address: Address, refused: Refused | null): void {
  if (refused === null) lasting.delete(address);
  else lasting.set(address, refused);
}

export function refusalAt(address: Address | null): Refused | null {
  return address === null ? null : (lasting.get(address) ?? null);
}

/**
 * Describes an authentication failure from any server's latest connection attempt, or returns null if there is none.
 */
export function lastingRefusal(): string | null {
  const [refused] = lasting.values();
  return refused === undefined ? null : `a server ${denialWords(refused)}`;
}

/** Returns true if access failed because of the user's keys rather than the server's. */
export function isOfUser(denial: Denial | null): boolean {
  return denial === "key_not_allowed" || denial === "may_not_read";
}

/** Describes an access failure as a phrase that follows the server's name. */
export function denialWords(denial: Denial): string {
  return `is running, but ${CAUSES[denial]}`;
}

/** Returns the reason code that `--json` errors use for an access failure. */
export function reasonOfDenial(denial: Denial): Reason {
  return denial === "other_cluster" ? "other_cluster_key" : denial;
}

export function noteRefusal(address: string, news: TrustNews): void {
  if (news.kind !== "new_cluster") refusals.set(address, news.kind);
  if ("expected" in news && news.expected === "known") pinMismatches.add(address);
}

/**
 * Returns true if `known_clusters` pins a different key for this exact host. A relayed response does not override the
 * mismatch.
 */
export function contradictsPinnedKey(address: Address): boolean {
  return pinMismatches.has(address) && lasting.has(address);
}

/**
 * Returns advice if authentication failed with this server, or with any server if no address is given. Otherwise
 * returns null.
 */
export function adviceOnRefusal(address?: string): string | null {
  const [kind] = address === undefined ? refusals.values() : [refusals.get(address)];
  if (kind === undefined) return null;
  return `${address === undefined ? "a" : "the"} server is running, but ${CAUSES[kind]}: see the earlier error`;
}

export function wordsOfReading(code: ReadingCode, detail = ""): Words {
  if (code === "incomplete" && detail.endsWith(": other_device")) return COVERED_BY_MOUNT;
  const [means, todo] = READING_REASONS[code];
  return [means, (code === "unreachable" ? adviceOnRefusal() : null) ?? todo];
}

const COVERED_BY_MOUNT: Words = [
  "a mount point on the server hides a file of this version, and servers do not read mounted volumes",
  "move the mount point outside the deployed directory; `ciruela status` shows where it is",
];
