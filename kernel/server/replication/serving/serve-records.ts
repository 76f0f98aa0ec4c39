/** Handles a client's `PutRecords` request, which is answered once its records are durable. */
import { directoryFor } from "../../../boundary/config.ts";
import type { Request } from "../../../core/wire/messages/message-types.ts";
import { isDurable, saveErrorOf, retrySaveNow } from "../../records/log-store.ts";
import { handleRecordsVerified, receiveRecords } from "../../records/receive-records.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryLog, RecordsOperation } from "../../state/replication/records.ts";
import type { Requester } from "../../state/replication/serving.ts";
import { sendResponse } from "./send-response.ts";

export function handlePutRecords(
  node: NodeState,
  requester: Requester,
  { path, records }: Extract<Request, { type: "PutRecords" }>,
): void {
  const directory = directoryFor(node.config, path);
  const reason =
    typeof directory === "string"
      ? directory
      : receiveRecords(node, records, { kind: "client", requester, path });
  if (reason !== null) sendResponse(node, requester, { type: "PutRecords", reason });
}

export function finishVerification(
  node: NodeState,
  waiting: Extract<RecordsOperation, { kind: "verify_records" }>,
  holds: readonly boolean[],
): void {
  const { source } = waiting;
  const reason = handleRecordsVerified(node, waiting, holds);
  if (source.kind === "peer") {
    if (source.reconciliation !== null) source.reconciliation.isBusy = false;
  } else if (reason !== null) sendResponse(node, source.requester, { type: "PutRecords", reason });
  else
    for (const directory of node.records.directories.values())
      respondToWaitingClients(node, directory, retrySaveNow(node, directory) ? null : saveErrorOf(directory));
}

/** Responds to the clients whose records are durable, and to all others if the log cannot be written. */
export function respondToWaitingClients(
  node: NodeState,
  directory: DirectoryLog,
  error = saveErrorOf(directory),
): void {
  directory.waiting = directory.waiting.filter(({ requester, buckets }) => {
    const isSaved = isDurable(directory, buckets);
    if (isSaved || error !== null)
      sendResponse(node, requester, { type: "PutRecords", reason: isSaved ? null : error });
    return !isSaved && error === null;
  });
}
