/**
 * Implements `--confirm`: polls each server for its index of the path until that equals the uploaded index, byte for
 * byte. A server that supports `index-differences` verifies its own index and sends only the image ID.
 *
 * We poll the servers that:
 *
 * - a peer reports as configured for the path, in a response to the upload or to a poll
 * - have sent a receipt, directly or through a peer
 * - were offered the upload
 * - are in a peer list but have never been seen, because they may be configured for the path
 *
 * `relayed-confirm.ts` polls the servers that the client cannot reach directly.
 */
import type { Effect } from "../../effect.ts";
import type { Address, ConnId, MachineId, MonoMs, Now } from "../../ids.ts";
import { ask, connectionTo, isOpen, speaks } from "../../rpc/links.ts";
import { isIndexOf } from "./known-image.ts";
import { isUndecided } from "../settle.ts";
import type { Surveyed } from "../survey.ts";
import { MAY_NOT_READ } from "../../security.ts";
import { equalBytes } from "../../text.ts";
import type { Response } from "../../wire/message.ts";
import { confirmerOf, recordConfirmation } from "./confirmations.ts";
import { copiesOf, seenAt } from "./surveys.ts";
import { addressesOf } from "./addresses.ts";
import { discoverHosts, lookUp, sharedNames } from "./names.ts";
import { type Confirm, report, subjectOf, type Transfer, type UploaderState } from "./state.ts";

const AGAIN_MS = 2_000;
const AGAIN_MS_MAX = 30_000; // matches the longest reconnection backoff
const QUESTIONS_MAX = 8; // each response may be an index of several megabytes
/**
 * Number of surveys that try to read a confirming server's status pages before we give up, since a proxy may block
 * them.
 */
const SURVEYS_MIN = 3;

/**
 * Polls servers for confirmation: immediately after their receipt, and otherwise periodically, because a receipt can be
 * lost.
 */
export function confirm(state: UploaderState, transfer: Transfer, now: Now, out: Effect[]): void {
  if (state.config.confirm === null || transfer.receipts.size === 0) return;
  const { confirmPolls: questions, receipts: done, doneAt } = transfer;
  for (const name of transfer.discovered.values()) lookUp(state, transfer.cluster, name, out);
  let open = [...questions.values()].filter((question) => question.open && now.mono < question.until).length;
  for (const [server, own] of serversOf(transfer)) {
    const reported = done.has(server as MachineId) || own.some((address) => doneAt.has(address));
    for (const address of own) {
      if (open >= QUESTIONS_MAX) return;
      if (transfer.confirmed.has(address)) continue;
      const before = questions.get(address) ?? {
        open: false,
        until: againAt(now, 1),
        reported: false,
        tries: 0,
      };
      questions.set(address, before);
      const isNews = reported && !before.reported;
      if (now.mono < before.until && (before.open || !isNews)) continue;
      const conn = connectionTo(state.links, address, now.mono, out);
      if (conn === null || !isOpen(state.links, conn)) continue;
      const until = (now.mono + state.config.limits.requestMs * 3) as MonoMs;
      const tag = { kind: "confirm", at: state.transfers.indexOf(transfer), conn } as const;
      if (
        !ask(
          state.links,
          conn,
          { type: "GetIndexAt", path: transfer.job.path, idOnly: true },
          until,
          tag,
          out,
        )
      )
        continue;
      questions.set(address, { open: true, until, reported, tries: isNews ? 1 : before.tries + 1 });
      open += 1;
    }
  }
}

/**
 * Returns the time of the next poll. It backs off exponentially, because each response may be an index of several
 * megabytes.
 */
function againAt(now: Now, tries: number): MonoMs {
  return (now.mono + Math.min(AGAIN_MS_MAX, AGAIN_MS * 2 ** Math.min(tries - 1, 16))) as MonoMs;
}

export function confirmed(
  state: UploaderState,
  transfer: Transfer,
  conn: ConnId,
  message: Response,
  now: Now,
  out: Effect[],
): void {
  const address = state.links.conns.get(conn)?.address;
  const subject = subjectOf(transfer);
  if (address === undefined || subject === null) return;
  const question = transfer.confirmPolls.get(address);
  if (question !== undefined) Object.assign(question, { open: false, until: againAt(now, question.tries) });
  const responder = message.type === "GetIndexAt" ? (message.details?.machine ?? null) : null;
  if (responder !== null && !isMember(transfer, address, responder)) {
    transfer.cluster.book.machineAt.set(address, responder);
    return;
  }
  if (message.type === "Error" && message.text === MAY_NOT_READ) transfer.unreadable.add(address);
  if (message.type !== "GetIndexAt") return;
  transfer.unreadable.delete(address);
  discoverHosts(transfer, address, message.hosts, message.details);
  const { text } = transfer.source;
  if (message.data === null || message.isOwing === true) return;
  const isId = text === null || speaks(state.links, conn, "index-differences");
  if (isId ? !isIndexOf(message.data, subject.image) : !equalBytes(message.data, text)) return;
  const isNews = responder === null || confirmerOf(transfer, responder, []) === null;
  recordConfirmation(transfer, address, responder);
  if (isNews)
    report(out, { type: "confirmed", host: address, servers: serversConfirmed(transfer), ...subject });
}

/** Returns false for a server of another cluster, which a private address may lead to from the client's network. */
function isMember(
  { cluster, job, discovered, accepted }: Transfer,
  address: Address,
  machine: MachineId,
): boolean {
  const isSurveyed = cluster.surveys.seen.get(job.path)?.byMachine.has(machine) === true;
  return isSurveyed || discovered.has(machine) || cluster.initial.has(address) || accepted.has(address);
}

/**
 * Returns true if the required servers have confirmed the image, and no server has a conflicting upload that may
 * replace it.
 */
export function isConfirmed(transfer: Transfer, wanted: Confirm): boolean {
  const open = [...serversOf(transfer)].filter(([server, own]) => !says(transfer, server, own));
  if (wanted === "all")
    return transfer.confirmed.size > 0 && open.length === 0 && !transfer.hasTooManyServers && areAllSeen(transfer);
  if (serversConfirmed(transfer) < wanted) return false;
  return !open.some(([, own]) => own.some((address) => mayYetHold(transfer, address)));
}

/**
 * Returns true if every machine in the servers' peer lists has confirmed the image, including any that no peer has ever
 * seen.
 */
function areAllSeen(transfer: Transfer): boolean {
  const { seen, completedCount: looks } = transfer.cluster.surveys;
  const machines = seen.get(transfer.job.path)?.machines ?? [];
  const isAccountedFor = ({ machine, addresses, answered }: Surveyed): boolean =>
    confirmerOf(transfer, machine, addresses) !== null && (answered || looks >= SURVEYS_MIN);
  return machines.length > 0 && machines.every(isAccountedFor);
}

/** Returns true if so many servers deny this user read access to the path that confirmation cannot succeed. */
export function isUnconfirmable(transfer: Transfer, wanted: Confirm): boolean {
  const { unreadable } = transfer;
  if (unreadable.size === 0) return false;
  const isClosed = (own: readonly Address[]): boolean => own.some((address) => unreadable.has(address));
  return (
    wanted === "all" || [...serversOf(transfer).values()].filter((own) => !isClosed(own)).length < wanted
  );
}

/** Returns true if every server has either confirmed the image, rejected it permanently or aborted its download. */
export function isSettled(transfer: Transfer): boolean {
  const { aborted, rejected, confirmed: who } = transfer;
  const refuses = (address: Address) =>
    rejected.get(address)?.fatal === true && !mayYetHold(transfer, address);
  const hasLeft = (server: string, own: readonly Address[]) =>
    aborted.has(server as MachineId) || own.some(refuses);
  return (
    who.size > 0 &&
    [...serversOf(transfer)].every(([server, own]) => says(transfer, server, own) || hasLeft(server, own))
  );
}

/**
 * Returns true if some server has permanently rejected or aborted the upload, and has not confirmed the image since.
 */
export function isLost(transfer: Transfer): boolean {
  const { aborted, rejected } = transfer;
  const holding = [...serversOf(transfer)].filter(([server, own]) => says(transfer, server, own));
  const machines = new Set(holding.map(([server]) => server));
  const addresses = new Set(holding.flatMap(([, own]) => own));
  return (
    [...aborted.keys()].some((machine) => !machines.has(machine)) ||
    [...rejected].some(([address, { fatal }]) => fatal && !addresses.has(address))
  );
}

/** Returns true if a server rejected the upload because of a conflict that we may still win through anti-entropy. */
function mayYetHold({ rejected }: Transfer, address: Address): boolean {
  return isUndecided(rejected.get(address)?.reason ?? "");
}

export function serversConfirmed(transfer: Transfer): number {
  return new Set(
    [...serversOf(transfer)].flatMap(([server, own]) => confirmerFor(transfer, server, own) ?? []),
  ).size;
}

function says(transfer: Transfer, server: string, own: readonly Address[]): boolean {
  return confirmerFor(transfer, server, own) !== null;
}

/**
 * Returns the identity whose confirmation counts for a server, or null if it has not confirmed.
 *
 * @param server a key of `serversOf`: a machine ID or an address
 */
function confirmerFor(transfer: Transfer, server: string, own: readonly Address[]): string | null {
  if (transfer.discovered.has(server as MachineId)) return confirmerOf(transfer, server, own);
  // A server that we know only by address may have confirmed at another address, through a port forward.
  const seen = seenAt(transfer, server as Address);
  const elsewhere = seen === null || seen.isCopy ? null : confirmerOf(transfer, seen.machine, []);
  return elsewhere ?? confirmerOf(transfer, null, own);
}

/**
 * Returns the servers that must be polled, with their addresses.
 *
 * Discovered servers are keyed by machine ID; one whose name does not resolve has no address and cannot be polled.
 * Other servers that accepted the upload, or may still adopt it, are keyed by address. So are servers with a duplicate
 * machine ID, and the unidentified addresses of a shared name, so that one server cannot confirm on behalf of another.
 */
function serversOf(transfer: Transfer): ReadonlyMap<string, readonly Address[]> {
  const { cluster, discovered, machineAt, accepted, rejected } = transfer;
  const servers = new Map<string, Address[]>();
  const shared = sharedNames(transfer);
  for (const [machine, name] of discovered)
    servers.set(machine, [
      ...(shared.has(name) ? addressesOf(transfer, machine) : (cluster.candidates.get(name) ?? [])),
    ]);
  for (const [address, machine] of machineAt) servers.get(machine)?.push(address);
  for (const [machine, seen] of cluster.surveys.seen.get(transfer.job.path)?.byMachine ?? []) {
    const own = servers.get(machine);
    if (seen.answered && own?.includes(seen.address) === false) own.push(seen.address);
  }
  const named = new Set([...servers.values()].flat());
  const others = [
    ...accepted,
    ...[...rejected.keys()].filter((address) => mayYetHold(transfer, address)),
    ...[...shared].flatMap((name) => cluster.candidates.get(name) ?? []),
  ];
  for (const address of others) if (!named.has(address)) servers.set(address, [address]);
  if (shared.size > 0)
    for (const [machine, name] of discovered)
      if (shared.has(name) && servers.get(machine)?.length === 0) servers.delete(machine);
  for (const { machine, address, addresses } of copiesOf(transfer)) {
    for (const [server, own] of servers)
      if (server === machine || own.some((each) => addresses.includes(each))) servers.delete(server);
    servers.set(address, [...addresses]);
  }
  return servers;
}
