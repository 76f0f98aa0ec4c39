/** The invariants of the served directories: the catalog and gossip describe exactly the configured ones. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";

export function assertInvariants({ directories, config, catalog }: NodeState, work: OutstandingWork): void {
  const { paths, scans, failures, wanted } = directories;
  const isServed = (key: string): boolean => paths.has(`/${key}` as VPath);
  assert(
    paths.size === config.directories.length && all(config.directories, ({ key }) => isServed(key)),
    "exactly the configured directories are advertised",
  );
  assert(
    all(catalog.bases.keys(), (base) => isServed(keyOf(base))),
    "the catalog has only paths of served directories",
  );
  for (const key of [...scans.keys(), ...failures.keys()])
    assert(
      !isServed(key) && wanted?.some((each) => each.key === key) === true,
      "a directory with an unfinished or failed scan is wanted, and not served yet",
    );
  assert(work.operations("recover", "adopt").length <= 1, "one directory is scanned at a time");
  assert(
    Number(directories.isChecking) === work.operations("check_start").length,
    "a check of a start-up problem has one disk request",
  );
}
