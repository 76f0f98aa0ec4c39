/**
 * Supplies a server that is cut off from its peers with data that the client does not have.
 *
 * A change, a rollback or a deployment with `retain` has only a part of its image. If a server cannot get
 * the rest from its peers, its requests are forwarded to a server that has committed the version. The requester verifies the data.
 *
 * A forwarded request uses our read access, so it must name the path or the image of an upload that the requester has accepted.
 */
import type { Request } from "../../../core/wire/messages/message-types.ts";
import { sendTransferRequest } from "../effects.ts";
import { serverAt } from "../server-records.ts";
import type { Requester, UploaderState, UploadTransfer, UploaderRequestTag } from "../state.ts";
import { refuseRequest, CANT_READ_BLOCK } from "./send-response.ts";

type DataRequest = Extract<Request, { type: "GetIndex" | "GetBlock" }>;

/** Forwards a request that our sources cannot serve, or else responds with `error`. */
export function forwardOrRefuse(
  state: UploaderState,
  requester: Requester,
  request: DataRequest,
  error: string,
): void {
  const { links, config } = state;
  const address = links.conns.get(requester.conn)?.address;
  const transfer = state.transfers.find((each) => each.conns.has(requester.conn) && concerns(request, each));
  if (address === undefined || transfer === undefined || !serverAt(transfer, address).isStranded)
    return refuseRequest(state, requester, error);
  for (const [conn, holder] of links.conns) {
    if (!holder.open || conn === requester.conn || !serverAt(transfer, holder.address).isDone) continue;
    if (sendTransferRequest(state, transfer, conn, request, config.limits.requestMs, requester)) return;
  }
  refuseRequest(state, requester, error);
}

function concerns(request: DataRequest, { job, source }: UploadTransfer): boolean {
  return request.type === "GetBlock"
    ? request.hint?.path === job.path
    : request.image === source.index?.image;
}

/** Fails the forwarded requests among those that will get no response, so that their servers try again. */
export function failForwardedRequests(state: UploaderState, lost: readonly UploaderRequestTag[]): void {
  for (const { requester } of lost)
    if (requester !== undefined) refuseRequest(state, requester, CANT_READ_BLOCK);
}
