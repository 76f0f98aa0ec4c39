/** Checks that the mtimes that a server sends to a client match the files on its disk. */
import type { PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { pathOf } from "../../../../kernel/core/index/accessors.ts";
import type { Subtree } from "../../../world/disk/state/subtree-cache.ts";
import { Violation } from "../violation.ts";

/**
 * @param wasClockStepped true if the server's clock was stepped far back, so a directory's mtime may be older than its files
 * @param isCovered  returns true if a mount hides the file from the server, which then sends 0 for "unknown"
 */
export function checkReportedMtimes(
  client: string,
  host: string,
  index: PackedIndex,
  times: Float64Array,
  { entries }: Subtree,
  wasClockStepped: boolean,
  isCovered: (name: string) => boolean,
): void {
  let latest = 0;
  for (const [entry, reported] of times.entries()) {
    const name = pathOf(index, entry).slice(1);
    const file = entries.get(name);
    if (file?.kind !== "file") continue;
    const modified = Math.round(file.modified * 1_000);
    latest = Math.max(latest, modified);
    if (reported === modified || (reported === 0 && isCovered(name))) continue;
    throw new Violation(
      "wrong_reading",
      `${host} sent ${client} the mtime ${reported} for ${name}, but the real mtime is ${modified}`,
    );
  }
  const [root = 0] = times;
  if (root < latest && !wasClockStepped)
    throw new Violation(
      "wrong_reading",
      `${host} sent ${client} a directory mtime that is older than the directory's files`,
    );
}
