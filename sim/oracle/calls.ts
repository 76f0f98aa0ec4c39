/** What storage programs do to files, call by call. */
import type { FsCall } from "../../kernel/storage/call.ts";
import { equalWords } from "../digest/pieces.ts";
import type { Judge } from "./judge.ts";
import type { Ledger } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Calls = Judge<"performed"> & {
  /** A file of an image on this host has other bytes now. */
  damaged(host: string): void;
};

/** `shared`: the one array that stands for all with these bytes. */
export function createCalls(ledger: Ledger, trees: Trees, shared: (bytes: Uint8Array) => Uint8Array): Calls {
  /** Where in an uploaded file bytes were found last: of one block a thousand servers write the same. */
  const found = new WeakMap<Uint8Array, number>();

  /**
   * Hosts on which files of images were damaged. A download links such a file, and copies it where it needs other times; the
   * commit reads it then and refuses it. What becomes visible is judged in any case.
   */
  const damagedHosts = new Set<string>();

  /** What arrived damaged must not get into an image, nor from there to others. */
  function judgeWrite(
    { host, disk, root }: Site,
    { handle, offset, bytes }: Extract<FsCall, { call: "write" }>,
  ): void {
    if (disk.rootOf(handle) !== root || bytes.length === 0 || damagedHosts.has(host)) return;
    const piece = shared(bytes);
    if (found.get(piece) === offset) return;
    if (!isUploaded(piece, offset))
      throw new Violation(
        "wrong_bytes",
        `${host} wrote ${bytes.length} bytes at offset ${offset} that belong to no uploaded file`,
      );
    found.set(piece, offset);
  }

  function isUploaded(bytes: Uint8Array, offset: number): boolean {
    for (const { content } of ledger.uploads.values()) {
      for (const entry of content.values()) {
        if (entry.kind !== "file") continue;
        if (entry.bytes[offset] !== bytes[0]) continue;
        if (equalWords(entry.bytes.subarray(offset, offset + bytes.length), bytes)) return true;
      }
    }
    return false;
  }

  return {
    damaged: (host) => void damagedHosts.add(host),
    performed(site, call) {
      const outside = site.disk.volumeWrite();
      if (outside !== null)
        throw new Violation("outside_modified", `${site.host} modified a mounted volume: ${outside}`);
      switch (call.call) {
        case "write":
          judgeChange(trees, site, call, damagedHosts.has(site.host));
          return judgeWrite(site, call);
        case "truncate":
        case "set_mode":
        case "set_times":
          return judgeChange(trees, site, call, damagedHosts.has(site.host));
        default:
          return;
      }
    },
  };
}

/** What a path shows, or has shown, belongs to its readers, and through links to other images: it never changes. */
function judgeChange(
  trees: Trees,
  site: Site,
  { call, handle }: Extract<FsCall, { call: "write" | "truncate" | "set_mode" | "set_times" }>,
  isDamaged: boolean,
): void {
  const { host, disk, root } = site;
  if (disk.rootOf(handle) !== root) return;
  const inode = disk.inodeOf(handle);
  if (inode === null || !trees.wasShown(host, inode)) return;
  // The image that it was linked from is deleted: only its new one has it, and gets the mode and times that it has.
  const isAlone = disk.linksOf(handle) === 1;
  if (isAlone && (call === "set_mode" || call === "set_times")) return;
  // A stage whose commit had begun is synced again: each block is written as it is.
  if (isAlone && call === "write" && disk.hasRewritten()) return;
  // A resumed stage may hold the last link to a file that a fault has modified. No path shows that file any more, and the server
  // cannot distinguish it from its own partial download.
  if (isAlone && isDamaged && !trees.isShownNow(site, inode)) return;
  // An image that comes back has later times; no reader finds the trees that have its files as well.
  if (call === "set_times" && !trees.isShownNow(site, inode)) return;
  throw new Violation("image_changed", `${host} called ${call} on a file of a published image`);
}
