/**
 * The record that a transfer keeps for each server address.
 *
 * Records are keyed by address, because an older server does not identify itself, and one machine may have several
 * addresses. Receipts and aborts may be forwarded and name only a machine, so the transfer keeps those by machine ID.
 *
 * The fields are independent: a server may accept an upload, then abort it, and later fetch the image from a peer.
 */
import type { ReportedProblem } from "../../boundary/status/reported-problem.ts";
import type { Address, MachineId, MonoMs } from "../../core/model/ids.ts";
import type { OutstandingServer } from "../../boundary/upload-events.ts";

export type ServerRecord = {
  isAccepted: boolean;
  rejection: Rejection | null;
  /** If the server was busy downloading another image, the time at which we send it the upload request again. */
  busyUntil: MonoMs | null;
  /** True if the server itself has reported that it has the image. */
  isDone: boolean;
  /** The machine behind the address, learnt from the server's own receipt or abort, or from a survey. */
  machine: MachineId | null;
  isConfirmed: boolean;
  /** The last machine that confirmed at this address. Older servers do not identify themselves. */
  confirmer: MachineId | null;
  /** True if the server is in closed mode and refuses to confirm, because none of the user's keys may read the path. */
  isUnreadable: boolean;
  confirmPoll: ConfirmPoll | null;
  relayedPoll: RelayedPoll | null;
  /** The result of the latest `/downloading/` poll. */
  downloadPoll: DownloadPoll | null;
  /** True once the server has reported that its download has no source, or has needed a direct offer. */
  isStranded: boolean;
  /** The download progress from 0 to 1, counting only the blocks that the server has to fetch. */
  progress: number | null;
};

/** `problem` is the explanation from a server that aborted the download. */
export type Rejection = {
  readonly reason: string;
  readonly fatal: boolean;
  readonly problem?: ReportedProblem;
};

/** The `--confirm` requests to one server. */
type Poll = {
  isInFlight: boolean;
  /** The time of the next request. For a direct request that is in flight, its deadline. */
  nextAt: MonoMs;
  /** The number of requests sent to the server. The count is reset when the server's receipt arrives. */
  attempts: number;
  /** True if the server's latest receipt had already arrived when we sent the last request. */
  hadReceipt: boolean;
};

export type ConfirmPoll = Poll & {
  /** The outcome of the last request for the server's `/confirmation/` page. After a failure, we poll over a connection. */
  page: "untried" | "working" | "failed";
};

export type RelayedPoll = Poll & {
  /** True if the server is too old to have the `/confirmation/` page. */
  isOlderServer: boolean;
};

export type DownloadPoll = {
  /** The number of consecutive polls without a valid response. */
  readonly failures: number;
  /** The state of the server's download of our image, or null if it has none. */
  readonly download: Pick<OutstandingServer, "cause" | "waitsFor"> | null;
};

export const UNSENT_POLL = { isInFlight: false, attempts: 0, hadReceipt: false } as const;

const EMPTY_RECORD: Readonly<ServerRecord> = {
  isAccepted: false,
  rejection: null,
  busyUntil: null,
  isDone: false,
  machine: null,
  isConfirmed: false,
  confirmer: null,
  isUnreadable: false,
  confirmPoll: null,
  relayedPoll: null,
  downloadPoll: null,
  isStranded: false,
  progress: null,
};

type RecordTable = { readonly servers: Map<Address, ServerRecord> };

/** Returns the record of an address for reading. It is empty if nothing is known about the address. */
export function serverAt({ servers }: RecordTable, address: Address): Readonly<ServerRecord> {
  return servers.get(address) ?? EMPTY_RECORD;
}

/** Returns the record of an address for writing, and creates it if necessary. */
export function ensureServer({ servers }: RecordTable, address: Address): ServerRecord {
  const server = servers.get(address) ?? { ...EMPTY_RECORD };
  servers.set(address, server);
  return server;
}

/** Records an acceptance or a rejection. Reports list servers in the order of these responses. */
export function recordResponse(table: RecordTable, address: Address, response: "accepted" | Rejection): void {
  const server = ensureServer(table, address);
  const isNew = !server.isAccepted && (response === "accepted" || server.rejection === null);
  if (isNew && table.servers.delete(address)) table.servers.set(address, server);
  if (response === "accepted") server.isAccepted = true;
  else server.rejection = response;
}

export function addressesWhere({ servers }: RecordTable, test: (server: ServerRecord) => boolean): Address[] {
  const addresses: Address[] = [];
  for (const [address, server] of servers) if (test(server)) addresses.push(address);
  return addresses;
}

export function acceptedAddresses(table: RecordTable): readonly Address[] {
  return addressesWhere(table, ({ isAccepted }) => isAccepted);
}

export function countConfirmedAddresses(table: RecordTable): number {
  return addressesWhere(table, ({ isConfirmed }) => isConfirmed).length;
}

export function rejectionsOf(table: RecordTable): readonly (Rejection & { readonly address: Address })[] {
  const rejections = [];
  for (const [address, { rejection }] of table.servers)
    if (rejection !== null) rejections.push({ ...rejection, address });
  return rejections;
}

export function isRejectedAt(table: RecordTable, address: Address): boolean {
  return serverAt(table, address).rejection !== null;
}

/** Returns true if the server at this address has accepted, rejected or confirmed the upload. */
export function isContactedAt(table: RecordTable, address: Address): boolean {
  const { isAccepted, rejection, isConfirmed } = serverAt(table, address);
  return isAccepted || rejection !== null || isConfirmed;
}
