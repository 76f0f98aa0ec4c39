/** Updates to a file node that live requests and journal replay share, and the journal record that describes a file. */
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import type { JournalRecord } from "../journal/journal-format.ts";
import type { FileNode, LocalData } from "../nodes.ts";
import { isExecutable } from "../file-modes.ts";
import { addDataRange, truncateDataRanges } from "../byte-ranges.ts";

export function journalRecordOfFile(
  { size, mode, base, modifiedNs }: FileNode,
  path: ByteString,
  local: LocalData | null,
): JournalRecord {
  const pieces = local?.pieces.flatMap(({ from, to }) => [from, to]) ?? [];
  const baseRef = base === null ? null : { entry: base.entry, size: base.size };
  return {
    kind: "file",
    path,
    at: modifiedNs,
    executable: isExecutable(mode),
    mode,
    size,
    base: baseRef,
    data: local?.data ?? null,
    pieces,
  };
}

export function applyWrite(file: FileNode, from: number, to: number, at: bigint): void {
  if (file.local !== null) addDataRange(file.local.pieces, { from, to });
  file.size = Math.max(file.size, to);
  file.modifiedNs = at;
}

export function applyResize(file: FileNode, size: number, at: bigint): void {
  if (file.local !== null) truncateDataRanges(file.local.pieces, size);
  if (file.base !== null && file.base.size > size) file.base = { ...file.base, size };
  file.size = size;
  file.modifiedNs = at;
}
