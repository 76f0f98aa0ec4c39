/** Takes snapshots of a host's disk, and stores successive snapshots as a log of changes. */
import type { EntryDurability } from "../../world/disk/crash/durability.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { SnapshotChange } from "./run-recording.ts";

const FIRST_PRINTABLE = 0x20;
const DELETE = 0x7f;

/** Returns a description of every entry on a host's disk, keyed by its full path. */
export function snapshotDisk({
  disk,
}: {
  readonly disk: Pick<Host["disk"], "roots" | "listDurability">;
}): ReadonlyMap<string, string> {
  const out = new Map<string, string>();
  for (const root of disk.roots()) {
    for (const layer of disk.listDurability(root))
      out.set(escapeControlCharacters(`${root}/${layer.path}`), formatDiskEntry(layer));
  }
  return out;
}

/** Formats a disk entry as its durability, kind and size, for example `durable file 200`. */
function formatDiskEntry({ kind, bytes, durability }: EntryDurability): string {
  return kind === "file" ? `${durability} ${kind} ${bytes}` : `${durability} ${kind}`;
}

/** Escapes control characters as `\xNN`, because a file name may contain any byte. */
export function escapeControlCharacters(text: string): string {
  return Array.from(text, (each) => {
    const code = each.charCodeAt(0);
    return code < FIRST_PRINTABLE || code === DELETE ? `\\x${code.toString(16).padStart(2, "0")}` : each;
  }).join("");
}

/** Creates a log that stores each host's snapshots as the differences from its previous snapshot. */
export function createSnapshotLog() {
  const last = new Map<string, ReadonlyMap<string, string>>();
  const changesByHost: Record<string, SnapshotChange[]> = {};
  return {
    set(host: string, entry: number, next: ReadonlyMap<string, string>): void {
      const before = last.get(host) ?? new Map<string, string>();
      const list = (changesByHost[host] ??= []);
      for (const [key, value] of next) if (before.get(key) !== value) list.push([entry, key, value]);
      for (const key of before.keys()) if (!next.has(key)) list.push([entry, key, null]);
      last.set(host, next);
    },
    all: () => changesByHost,
  };
}
