/** Serves the modification times that a version's files have on this server, for clients that display them. */
import { getEntry, readable } from "../catalog/catalog.ts";
import { directoryAt } from "../config.ts";
import { levelOf } from "../ids.ts";
import type { DiskResult } from "../storage/request.ts";
import type { Request } from "../wire/message.ts";
import { answer } from "./answers.ts";
import { isReadOf } from "./blocks.ts";
import type { Asker } from "./state.ts";
import { type NodeState, type Waiting, disk } from "../node/state.ts";

export function serveTimes(
  node: NodeState,
  asker: Asker,
  { image, path, from }: Extract<Request, { type: "GetTimes" }>,
): void {
  const directory = directoryAt(node.config, path);
  const isThere = levelOf(path) > 0 && readable(getEntry(node.catalog, path)) === image;
  if (directory === undefined || !isThere) return answer(node, asker, { type: "GetTimes", data: null });
  const place = { path, root: directory.root };
  disk(node, { kind: "serve_times", requester: asker, path, image }, { kind: "list_times", place, image, from });
}

export function timesRead(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "serve_times" }>,
  result: DiskResult,
): void {
  const isRead = result.ok && result.value.kind === "bytes" && isReadOf(node, { ...waiting, stage: null });
  answer(node, waiting.requester, { type: "GetTimes", data: isRead ? result.value.bytes : null });
}
