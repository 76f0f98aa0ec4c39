/** Serves the modification times that a version's files have on this server, for clients that display them. */
import { directoryAt } from "../../../boundary/config.ts";
import type { Request } from "../../../core/wire/messages/message-types.ts";
import { imageFor } from "../../state/path-state.ts";
import { sendResponse } from "./send-response.ts";
import { isReadFromImage } from "./serve-blocks.ts";
import type { Requester } from "../../state/replication/serving.ts";
import { type NodeState, type PendingOperation, requestDisk } from "../../state/node-state.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

export function serveTimes(
  node: NodeState,
  requester: Requester,
  { image, path, from }: Extract<Request, { type: "GetTimes" }>,
): void {
  const directory = directoryAt(node.config, path);
  const isLive = imageFor(node, path, "serve") === image;
  if (directory === undefined || !isLive)
    return sendResponse(node, requester, { type: "GetTimes", data: null });
  const place = { path, root: directory.root };
  requestDisk(
    node,
    { kind: "serve_times", requester, path, image },
    { kind: "list_times", place, image, from },
  );
}

export function handleTimesRead(
  node: NodeState,
  waiting: Extract<PendingOperation, { kind: "serve_times" }>,
  result: DiskResult,
): void {
  const isRead =
    result.ok && result.value.kind === "bytes" && isReadFromImage(node, { ...waiting, stage: null });
  sendResponse(node, waiting.requester, { type: "GetTimes", data: isRead ? result.value.bytes : null });
}
