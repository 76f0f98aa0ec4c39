/** The invariants of the served directories: the catalog and gossip describe exactly the configured ones. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { isRescanning } from "../../state/maintenance/directories.ts";

export function assertInvariants(
  { directories, config, catalog, downloads, retention }: NodeState,
  work: OutstandingWork,
): void {
  const { paths, states, wanted } = directories;
  const isServed = (key: string): boolean => paths.has(`/${key}` as VPath);
  assert(
    paths.size === config.directories.length && all(config.directories, ({ key }) => isServed(key)),
    "exactly the configured directories are advertised",
  );
  assert(
    all(catalog.bases.keys(), (base) => isServed(keyOf(base))),
    "the catalog has only paths of served directories",
  );
  for (const [key, { kind }] of states)
    assert(
      kind === "partly_read" || kind === "rescanning"
        ? isServed(key)
        : !isServed(key) && wanted?.some((each) => each.key === key) === true,
      "a directory is served from the end of its first scan, and wanted until then",
    );
  assert(
    all(
      [...downloads.running.keys(), ...retention.running.keys()],
      (path) => !isRescanning(directories, keyOf(path)),
    ),
    "no path changes during the rescan of its directory",
  );
  assert(work.operations("recover", "adopt").length <= 1, "one directory is scanned at a time");
  assert(
    Number(directories.isChecking) === work.operations("check_start").length,
    "a check of a start-up problem has one disk request",
  );
}
