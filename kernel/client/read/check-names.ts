/** Holds back the download of a tree until the local file system has shown that it can store the tree's names. */
import type { Effect } from "../../boundary/effect.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import type { DiskResult } from "../../storage/disk-requests.ts";
import type { ReaderFetchState } from "./block-queue.ts";
import { endRead, type ReaderState, type VerifiedIndex } from "./state.ts";

/** Returns true if blocks may be requested. Otherwise starts the check, unless it is already running. */
export function hasCheckedNames(
  state: ReaderState,
  { index }: VerifiedIndex,
  fetching: ReaderFetchState,
  out: Effect[],
): boolean {
  const { wanted } = state.config;
  if (wanted.kind !== "tree" || fetching.nameCheck === "passed") return true;
  if (fetching.nameCheck === "running") return false;
  fetching.nameCheck = "running";
  const { root, name, stage } = wanted;
  const op = registerOperation(state, { kind: "check_names" });
  out.push({ kind: "disk", op, request: { kind: "check_copy", root, name, stage, index } });
  return false;
}

export function handleNamesChecked(state: ReaderState, result: DiskResult, out: Effect[]): void {
  if (!result.ok) {
    const isName = result.code === "index_conflict" || result.code === "index_name_too_long";
    return endRead(
      state,
      { ok: false, code: isName ? "unsupported_name" : "local_disk", detail: result.detail },
      out,
    );
  }
  if (state.fetching !== null) state.fetching.nameCheck = "passed";
}
