/** What the disk answers. It goes to the room that has asked. */
import { downloadInto } from "../downloads/state.ts";
import { problem } from "../problems/state.ts";
import { changesListed, marked, marksRead } from "../hooks/running.ts";
import { besideLookedAt, treeLookedAt } from "../hooks/written.ts";
import type { NodeState } from "./state.ts";
import { isRefusal } from "../fetch/download.ts";
import type { OpId } from "../ids.ts";
import { diskAnswered, fetchOuts } from "../downloads/downloads.ts";
import { askDialects, wordsOfNoText } from "../peers/dialect.ts";
import { collected, removed } from "../chores/removals.ts";
import { indexRead } from "../serving/indexes.ts";
import { blocksRead, indexLoaded } from "../serving/blocks.ts";
import { sumsRead } from "../serving/sums.ts";
import { timesRead } from "../serving/times.ts";
import { adopted, begin } from "../directories/reload.ts";
import { recovered, restored } from "../directories/start.ts";
import { makeRoom, versionKept } from "../history/history.ts";
import { judgeNext, stored } from "../publish/publish.ts";
import { grant } from "../chores/grants.ts";
import { cleaned } from "../chores/cleaning.ts";
import { heirAnswered, spareTrimmed } from "../chores/spares.ts";
import { recheckAnswered, scrubAnswered } from "../repairs/repairs.ts";
import type { DiskResult } from "../storage/request.ts";
import { wordsOfDisk } from "../storage/words.ts";
import { takeWaiting } from "../operations.ts";

/** What a missing index or a peer's wrong bytes come back as; all else is what an operator has to know of. */
const NOT_OF_THE_DISK: readonly string[] = ["index_missing", "index_invalid", "block_hash_mismatch"];

const NO_ROOM = { ok: false, code: "no_space", detail: "the reserve would not stay free" } as const;

export function diskAnswer(node: NodeState, op: OpId, result: DiskResult): void {
  const waiting = takeWaiting(node.life.operations, op);
  if (waiting === null) return;
  if (!result.ok && result.code === "no_space") makeRoom(node, null);
  switch (waiting.kind) {
    case "recover":
      recovered(node, result);
      return begin(node);
    case "adopt":
      return adopted(node, waiting.directory, result);
    case "store":
      return stored(node, waiting.ticket, result);
    case "fetch": {
      const download = downloadInto(node.downloads, waiting.path, waiting.stage);
      if (download === undefined) return;
      heirAnswered(node, download, result);
      const granted =
        result.ok && result.value.kind === "stage" ? grant(node, download, result.value) : "now";
      if (granted === "never") return fetchOuts(node, [{ kind: "aborted", download, reason: NO_ROOM.code }]);
      if (granted === "later") return diskAnswered(node, download, waiting.purpose, NO_ROOM);
      const isOver = !result.ok && isRefusal(download, waiting.purpose, result.code);
      if (!result.ok && result.code === "index_not_text") {
        askDialects(node);
        if (isOver)
          problem(node, `download ${waiting.path}`, wordsOfNoText(node, waiting.path, result.detail));
      } else if (!result.ok && !NOT_OF_THE_DISK.includes(result.code)) {
        const next = isOver
          ? "the download is given up, and tried again later"
          : "then the download goes on automatically";
        problem(node, `download ${waiting.path}`, `${wordsOfDisk(result)}; ${next}`);
      } else if (result.ok && waiting.purpose.kind === "commit")
        problem(node, `download ${waiting.path}`, null);
      diskAnswered(node, download, waiting.purpose, result);
      if (waiting.purpose.kind === "commit") judgeNext(node, waiting.path);
      return;
    }
    case "hook_marks":
      return marksRead(node, waiting, result);
    case "hook_changes":
      return changesListed(node, waiting, result);
    case "hook_written":
      return treeLookedAt(node, waiting, result);
    case "written_beside":
      return besideLookedAt(node, waiting, result);
    case "hook_marked":
      return marked(node, waiting, result);
    case "serve_index":
      return indexRead(node, waiting, result);
    case "serve_load": {
      const index = result.ok && result.value.kind === "index" ? result.value.index : null;
      return indexLoaded(node, waiting.image, index);
    }
    case "serve_blocks":
      return blocksRead(node, waiting, result);
    case "serve_sums":
      return sumsRead(node, waiting, result);
    case "serve_times":
      return timesRead(node, waiting, result);
    case "restore":
      return restored(node, waiting, result);
    case "scrub":
      return scrubAnswered(node, waiting.path, result);
    case "recheck":
      return recheckAnswered(node, waiting, result);
    case "list_index_folders":
    case "list_indexes":
    case "drop_index":
      return collected(node, waiting, result);
    case "remove":
      return removed(node, waiting, result);
    case "cleanup":
      return cleaned(node, waiting, result);
    case "trim_spare":
      return spareTrimmed(node, waiting, result);
    case "keep_version":
      versionKept(node, waiting, result);
      return endWhenSaved(node);
    case "save":
      return endWhenSaved(node);
    default:
      return;
  }
}

function endWhenSaved({ life, out }: NodeState): void {
  const isSaving = [...life.operations.waiting.values()].some(
    ({ kind }) => kind === "save" || kind === "keep_version",
  );
  if (life.phase === "stopping" && !isSaving) out.push({ kind: "stopped" });
}
