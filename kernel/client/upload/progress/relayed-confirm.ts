/**
 * Implements `--confirm` for servers to which the client has no connection, by fetching their `/confirmation/PATH/`
 * page through a relay.
 *
 * Older servers do not have that page. Such a server counts as confirmed if it has sent a receipt, which it does after
 * its hooks, and its relayed pages still list the image with no download at the path.
 */
import { type Address, type MachineId, type MonoMs, parentOf } from "../../../core/model/ids.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import {
  listPagePath,
  machineIdFieldOf,
  parseJsonPage,
  stringFieldOf,
} from "../../../boundary/status/status-page-parser.ts";
import {
  confirmationPagePath,
  type PageResponse,
  parseRelayResponse,
  printRelayRequest,
} from "../../../boundary/status/relay.ts";
import { isConnOpen } from "../../../rpc/connections.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import { addressesOfMachine, machineIdentifiedAt } from "../cluster/addresses.ts";
import { isLargeAndActive } from "../cluster/large-cluster.ts";
import { confirmAt } from "./poll-confirmation.ts";
import { confirmerOf } from "./confirmer.ts";
import type { UploadTransfer, UploaderState, OperationOf } from "../state.ts";
import { addressesWhere, ensureServer, serverAt, UNSENT_POLL } from "../server-records.ts";

/**
 * How long to wait for a direct connection to a server before confirming through a relay. There is no wait if a survey
 * has already needed a relay.
 */
const DIRECT_FIRST_MS = 2_000;
const BACKOFF_MS = 500;
const BACKOFF_MS_MAX = 10_000;
const IN_FLIGHT_MAX = 16;

type RelayedConfirmRequest = OperationOf<"relayed_confirm">;

export function pollThroughRelays(state: UploaderState, transfer: UploadTransfer): void {
  if (state.config.confirm === null || transfer.receipts.size === 0) return;
  const { job } = transfer;
  let inFlight = addressesWhere(transfer, ({ relayedPoll }) => relayedPoll?.isInFlight === true).length;
  const needsReceipt = isLargeAndActive(state, transfer);
  for (const server of transfer.surveyed.machines) {
    if (inFlight >= IN_FLIGHT_MAX) return;
    const { address, addresses, machine, relayRoute } = server;
    if (relayRoute === undefined || machine === null || confirmerOf(transfer, machine, addresses) !== null)
      continue;
    const hasReceipt = transfer.receipts.has(machine as MachineId);
    if (needsReceipt && !hasReceipt) continue;
    const record = ensureServer(transfer, address);
    if (isPolledDirectly(state, transfer, server)) {
      if (record.relayedPoll?.attempts === 0) record.relayedPoll = null;
      continue;
    }
    const nextAt = (state.now.mono + (server.relayedBy === undefined ? DIRECT_FIRST_MS : 0)) as MonoMs;
    const poll = (record.relayedPoll ??= { ...UNSENT_POLL, nextAt, isOlderServer: false });
    const hasNewReceipt = poll.attempts > 0 && !poll.hadReceipt && hasReceipt;
    if (poll.isInFlight || (state.now.mono < poll.nextAt && !hasNewReceipt)) continue;
    poll.isInFlight = true;
    poll.hadReceipt = hasReceipt;
    poll.attempts = hasNewReceipt ? 1 : poll.attempts + 1;
    inFlight += 1;
    const { relay, target } = relayRoute;
    const pages = poll.isOlderServer
      ? ["/status/", "/downloading/", listPagePath(parentOf(job.path) ?? job.path)]
      : [confirmationPagePath(job.path)];
    const op = registerOperation(state, { kind: "relayed_confirm", transfer, server, relay, poll, pages });
    const path = printRelayRequest({ ...target, pages, isRetry: poll.attempts > 1 });
    state.effects.push({ kind: "http_get", op, address: relay, path, extendedTimeout: true });
  }
}

export function handleRelayedPollResponse(
  state: UploaderState,
  request: RelayedConfirmRequest,
  body: Uint8Array | null,
): void {
  const { transfer, server, relay, poll, pages } = request;
  poll.isInFlight = false;
  const backoffMs = Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** Math.min(poll.attempts - 1, 16));
  poll.nextAt = (state.now.mono + backoffMs) as MonoMs;
  const responses = parseRelayResponse(parseJsonPage(body), pages.length) ?? [];
  const [first] = responses;
  if (first === undefined || transfer.finished !== null) return;
  const record = ensureServer(transfer, server.address);
  if (first.status === 401 || first.status === 403) record.isUnreadable = true;
  if (first.status === 200) record.isUnreadable = false;
  const image = poll.isOlderServer ? listedImage(request, responses) : confirmedImage(server, first);
  if (first.machine === undefined && first.status === 404 && !poll.isOlderServer) {
    poll.isOlderServer = true;
    poll.nextAt = state.now.mono;
  }
  if (first.machine !== undefined) poll.isOlderServer = false;
  if (image !== transfer.source.index?.image) return;
  if (confirmerOf(transfer, server.machine, server.addresses) === null)
    confirmAt(state, transfer, server.address, server.machine as MachineId, { relayedBy: relay });
}

/** Returns true if `poll-confirmation.ts` is polling this same machine, over an open connection or by its status page. */
function isPolledDirectly(
  { links }: UploaderState,
  transfer: UploadTransfer,
  server: SurveyedServer,
): boolean {
  const machine = server.machine as MachineId;
  const reaches = (address: Address): boolean => {
    const conn = links.dialled.get(address);
    const isConnected = conn !== undefined && isConnOpen(links, conn);
    const { confirmPoll, isConfirmed } = serverAt(transfer, address);
    if (confirmPoll === null || isConfirmed || (!isConnected && confirmPoll.page !== "working")) return false;
    return (machineIdentifiedAt(transfer, address) ?? machine) === machine;
  };
  const machineAddresses = server.isCopy ? [] : addressesOfMachine(transfer, machine);
  return server.isMisrouted !== true && [...server.addresses, ...machineAddresses].some(reaches);
}

function confirmedImage(server: SurveyedServer, { machine, page }: PageResponse): string | null {
  return page !== null && machine === server.machine ? stringFieldOf(page, "image") : null;
}

function listedImage(
  { transfer, server, poll }: RelayedConfirmRequest,
  responses: readonly PageResponse[],
): string | null {
  const [status, downloading, listing] = responses.map(({ page }) => page ?? undefined);
  const { path } = transfer.job;
  if (status === undefined || downloading === undefined || listing === undefined) return null;
  if (!poll.hadReceipt || machineIdFieldOf(status) !== server.machine || Object.hasOwn(downloading, path))
    return null;
  const entry = listing[path.slice(path.lastIndexOf("/") + 1)];
  return stringFieldOf(entry, "image");
}
