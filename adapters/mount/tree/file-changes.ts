/** Updates to a file node that live requests and journal replay share, and the journal record that describes a file. */
import type { ByteString } from "../../../kernel/text.ts";
import type { Change } from "./journal-lines.ts";
import type { FileNode, Local } from "./nodes.ts";
import { isExecutable } from "./modes.ts";
import { addPiece, cutPieces } from "./pieces.ts";

export function lineOfFile(
  { size, mode, base, modifiedNs }: FileNode,
  path: ByteString,
  local: Local | null,
): Change {
  const pieces = local?.pieces.flatMap(({ from, to }) => [from, to]) ?? [];
  const own = base === null ? null : { entry: base.entry, size: base.size };
  return {
    kind: "file",
    path,
    at: modifiedNs,
    executable: isExecutable(mode),
    mode,
    size,
    base: own,
    data: local?.data ?? null,
    pieces,
  };
}

export function putWritten(file: FileNode, from: number, to: number, at: bigint): void {
  if (file.local !== null) addPiece(file.local.pieces, { from, to });
  file.size = Math.max(file.size, to);
  file.modifiedNs = at;
}

export function putSize(file: FileNode, size: number, at: bigint): void {
  if (file.local !== null) cutPieces(file.local.pieces, size);
  if (file.base !== null && file.base.size > size) file.base = { ...file.base, size };
  file.size = size;
  file.modifiedNs = at;
}
