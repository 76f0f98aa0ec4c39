/** Holds back the download of a tree until the local file system has shown that it can store the tree's names. */
import type { ReaderFetchState } from "./block-queue.ts";
import { type ReaderState, failRead, startDiskRequest } from "./state.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { DiskResult } from "../../storage/disk-results.ts";

/** Returns true if blocks may be requested. Otherwise starts the check, unless it is already running. */
export function hasCheckedNames(state: ReaderState, index: PackedIndex, fetching: ReaderFetchState): boolean {
  const { wanted } = state.config;
  if (wanted.kind !== "tree" || fetching.nameCheck === "passed") return true;
  if (fetching.nameCheck === "running") return false;
  fetching.nameCheck = "running";
  const { root, name, stage } = wanted;
  startDiskRequest(state, { kind: "check_names" }, { kind: "check_copy", root, name, stage, index });
  return false;
}

export function handleNamesChecked(state: ReaderState, result: DiskResult): void {
  if (!result.ok) {
    const isName = result.code === "index_conflict" || result.code === "index_name_too_long";
    failRead(state, isName ? "unsupported_name" : "local_disk", result.detail);
  } else if (state.fetching !== null) state.fetching.nameCheck = "passed";
}
