/**
 * Checks every file-system call of a storage routine: only uploaded bytes are written, published files never change,
 * and mounted volumes stay untouched.
 */
import type { FsCall } from "../../../../kernel/storage/io/syscall-types.ts";
import { equalBytesFast } from "../../../world/determinism/byte-interning.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "./published-trees.ts";
import { Violation } from "../../violation.ts";

export type FileWriteChecker = Checker<"onFsCall"> & {
  /** Records that a fault has corrupted an image file on this host. */
  damaged(host: string): void;
};

/** Creates the checker of file-system writes. `intern` maps equal byte arrays to the same object. */
export function createFileWriteChecker(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  intern: (bytes: Uint8Array) => Uint8Array,
): FileWriteChecker {
  /**
   * Caches the file offset at which each piece last matched an upload, because up to a thousand servers write the same
   * block.
   */
  const matchedOffsets = new WeakMap<Uint8Array, number>();

  /**
   * Hosts on which a fault has corrupted image files. A download may link such a file, and copy it if it needs a
   * different mtime, so these hosts are exempt from the write check. The commit then reads the file and rejects it.
   * Published trees are still checked.
   */
  const damagedHosts = new Set<string>();

  /** Fails if the written bytes belong to no uploaded file. Data corrupted in transit must never reach an image. */
  function checkWrittenBytes(
    { host, disk, root }: CheckedServer,
    { handle, offset, bytes }: Extract<FsCall, { call: "write" }>,
  ): void {
    if (disk.rootOf(handle) !== root || bytes.length === 0 || damagedHosts.has(host)) return;
    const piece = intern(bytes);
    if (matchedOffsets.get(piece) === offset) return;
    if (!isUploaded(piece, offset))
      throw new Violation(
        "wrong_bytes",
        `${host} wrote ${bytes.length} bytes at offset ${offset} that belong to no uploaded file`,
      );
    matchedOffsets.set(piece, offset);
  }

  function isUploaded(bytes: Uint8Array, offset: number): boolean {
    for (const { content } of ledger.uploads.values()) {
      for (const entry of content.values()) {
        if (entry.kind !== "file") continue;
        if (entry.bytes[offset] !== bytes[0]) continue;
        if (equalBytesFast(entry.bytes.subarray(offset, offset + bytes.length), bytes)) return true;
      }
    }
    return false;
  }

  return {
    damaged: (host) => void damagedHosts.add(host),
    onFsCall(server, call) {
      const outside = server.disk.volumeWrite();
      if (outside !== null)
        throw new Violation("outside_modified", `${server.host} modified a mounted volume: ${outside}`);
      if (
        call.call === "write" ||
        call.call === "truncate" ||
        call.call === "set_mode" ||
        call.call === "set_times"
      )
        checkImmutability(trees, server, call, damagedHosts.has(server.host));
      if (call.call === "write") checkWrittenBytes(server, call);
    },
  };
}

/**
 * Fails if a call modifies a file that is or was published. Readers may have it open, and other images may share it by
 * hard link.
 */
function checkImmutability(
  trees: PublishedTreeChecker,
  server: CheckedServer,
  { call, handle }: Extract<FsCall, { call: "write" | "truncate" | "set_mode" | "set_times" }>,
  isDamaged: boolean,
): void {
  const { host, disk, root } = server;
  if (disk.rootOf(handle) !== root) return;
  const inode = disk.inodeOf(handle);
  if (inode === null || !trees.wasPublished(host, inode)) return;
  // If only one hard link remains, the old image that shared this file has been deleted, so the server may set the
  // file's mode and times.
  const isLastLink = disk.linksOf(handle) === 1;
  if (isLastLink && (call === "set_mode" || call === "set_times")) return;
  // A stage whose commit was interrupted is synced again, which rewrites each block with the same bytes.
  if (isLastLink && call === "write" && disk.hasRewritten()) return;
  // After a restart, a stage may hold the only link to a file that a fault has modified. The server may write to it,
  // because it is no longer published and looks like a partial download.
  if (isLastLink && isDamaged && !trees.isPublished(server, inode)) return;
  // Restoring a retained image updates its mtimes. This is harmless while no published tree shares the file.
  if (call === "set_times" && !trees.isPublished(server, inode)) return;
  throw new Violation("image_changed", `${host} called ${call} on a file of a published image`);
}
