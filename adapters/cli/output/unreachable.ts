/**
 * What to do when no server could be used. A server that was refused for its key does run, so the usual advice would mislead. A
 * process runs one command, so the refusals are those of this run.
 */
import type { ReadingCode } from "../../../kernel/client/reader.ts";
import type { TrustNews } from "../../trust/client-dialler.ts";
import { READING_REASONS, type Words } from "./reasons.ts";

const CAUSES = {
  other_cluster: "has another cluster key than expected",
  no_tls: "does not speak TLS",
  key_not_allowed: "knows none of your keys",
} as const;

const refusals = new Map<string, keyof typeof CAUSES>();

export function noteRefusal(address: string, { kind }: TrustNews): void {
  if (kind !== "new_cluster") refusals.set(address, kind);
}

/** Null where this server was not refused; without an address, where none was. */
export function adviceOnRefusal(address?: string): string | null {
  const [kind] = address === undefined ? refusals.values() : [refusals.get(address)];
  if (kind === undefined) return null;
  return `${address === undefined ? "a" : "the"} server runs, but ${CAUSES[kind]}: an error before this one says what to do`;
}

export function wordsOfReading(code: ReadingCode): Words {
  const [means, todo] = READING_REASONS[code];
  return [means, (code === "unreachable" ? adviceOnRefusal() : null) ?? todo];
}
