/** Formats the errors of reading an image. */
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import { type FailedRead, isBeingRestored } from "../../../kernel/client/update/read-base.ts";
import { formatReasonText, READ_REASONS, type ReasonText } from "../report/reason-codes.ts";
import { printable } from "../report/text-formatting.ts";
import { ConnectionDiagnostics } from "../connection/diagnostics.ts";

export const READ_ACCESS_DENIED = { ok: false, code: "may_not_read", detail: "" } as const;

/** Read error codes whose message also includes the details of the failure. */
const CODES_WITH_DETAILS: readonly ReadErrorCode[] = [
  "unreachable",
  "deadline",
  "index_invalid",
  "not_as_listed",
  "not_signed",
  "gone",
  "incomplete",
  "local_disk",
  "unsupported_name",
];

/** Formats a read error. `where` is the virtual path, optionally followed by a file within it. */
export function formatReadError(
  where: string,
  { code, detail }: FailedRead,
  diagnostics: ConnectionDiagnostics,
): string {
  return `${where}: ${code}: ${formatReasonText(readErrorTextOf(code, diagnostics, detail))}${CODES_WITH_DETAILS.includes(code) ? ` (${printable(detail)})` : ""}`;
}

const HIDDEN_BY_MOUNT_TEXT: ReasonText = [
  "a mount point on the server hides a file of this version, and servers do not read mounted volumes",
  "move the mount point outside the deployed directory; `ciruela status` shows where it is",
];

const DELETED_FILES_TEXT: ReasonText = [
  "the files of this path are missing from the server's disk, and no other server has supplied them",
  "start a server that has them, or run `ciruela rollback` or `ciruela sync`",
];

export function readErrorTextOf(
  code: ReadErrorCode,
  diagnostics: ConnectionDiagnostics,
  detail = "",
): ReasonText {
  if (code === "incomplete" && detail.endsWith(": other_device")) return HIDDEN_BY_MOUNT_TEXT;
  if (isBeingRestored({ code, detail })) return DELETED_FILES_TEXT;
  const [meaning, remedy] = READ_REASONS[code];
  return [meaning, code === "unreachable" ? diagnostics.unreachableAdvice(remedy) : remedy];
}
