/** Checks that the mtimes that a server sends to a client match the files on its disk. */
import type { PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { pathOf } from "../../../../kernel/core/index/accessors.ts";
import { Violation } from "../../violation.ts";
import { type CheckedServer, relativeDiskPath, treeAt } from "../storage/published-trees.ts";

/** @param wasClockStepped true if the server's clock was stepped, so a directory's mtime may be older than its files */
export function checkReportedMtimes(
  client: string,
  server: CheckedServer,
  path: string,
  { index, times }: { readonly index: PackedIndex; readonly times: Float64Array },
  wasClockStepped: boolean,
): void {
  const wrong = (detail: string): Violation =>
    new Violation("wrong_reading", `${server.host} sent ${client} ${detail}`);
  const entries = treeAt(server, path)?.entries;
  let latest = 0;
  for (const [entry, reported] of times.entries()) {
    const name = pathOf(index, entry).slice(1);
    const file = entries?.get(name);
    if (file?.kind !== "file") continue;
    const modified = Math.round(file.modified * 1_000);
    latest = Math.max(latest, modified);
    // If a mount hides the file from the server, it sends 0 for "unknown".
    const isCoveredBy = (point: string): boolean =>
      `/${relativeDiskPath(server, path)}/${name}/`.startsWith(`${point}/`);
    if (reported === modified || (reported === 0 && server.disk.mountPoints(server.root).some(isCoveredBy)))
      continue;
    throw wrong(`the mtime ${reported} for ${name}, but the real mtime is ${modified}`);
  }
  const [root = 0] = times;
  if (root < latest && !wasClockStepped)
    throw wrong("a directory mtime that is older than the directory's files");
}
