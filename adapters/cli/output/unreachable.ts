/**
 * What to do when no server could be used. A server that was refused for its key does run, so the usual advice would mislead. A
 * process runs one command, so the refusals are those of this run.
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

/** Why a server that runs tells this user nothing. */
export type Denial = keyof typeof CAUSES;

const refusals = new Map<string, Refused>();
const pinMismatches = new Set<string>();
/** By the last try at each address: a command that lives on may get in again, or the server may stop. */
const lasting = new Map<Address, Refused>();

export function noteTry(address: Address, refused: Refused | null): void {
  if (refused === null) lasting.delete(address);
  else lasting.set(address, refused);
}

export function refusalAt(address: Address | null): Refused | null {
  return address === null ? null : (lasting.get(address) ?? null);
}

/** Null where the last try at no server has ended so. */
export function lastingRefusal(): string | null {
  const [refused] = lasting.values();
  return refused === undefined ? null : `a server ${denialWords(refused)}`;
}

/** Whether the user's keys are the cause, and not those of the server. */
export function isOfUser(denial: Denial | null): boolean {
  return denial === "key_not_allowed" || denial === "may_not_read";
}

/** What goes behind the name of the server. */
export function denialWords(denial: Denial): string {
  return `is running, but ${CAUSES[denial]}`;
}

/** As `--json` names it in errors. */
export function reasonOfDenial(denial: Denial): Reason {
  return denial === "other_cluster" ? "other_cluster_key" : denial;
}

export function noteRefusal(address: string, news: TrustNews): void {
  if (news.kind !== "new_cluster") refusals.set(address, news.kind);
  if ("expected" in news && news.expected === "known") pinMismatches.add(address);
}

/** Whether known_clusters has another key for this very host. A relayed response does not override that. */
export function contradictsPinnedKey(address: Address): boolean {
  return pinMismatches.has(address) && lasting.has(address);
}

/** Null where this server was not refused; without an address, where none was. */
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
