/**
 * The servers of a cluster: which of them are asked to take a transfer, and what they answer. Names that servers tell
 * are tried before the entry points.
 */
import { escapeBytes } from "../../index/escape.ts";
import { fileWithoutText } from "../../index/text-names.ts";
import type { Effect } from "../../effect.ts";
import type { Address, ConnId, ImageId, MachineId, MonoMs, Now } from "../../ids.ts";
import { shuffle } from "../../prng.ts";
import type { ServerName } from "../../report.ts";
import { ask, closed, connectionTo, mayDial, send, speaks } from "../../rpc/links.ts";
import { INDEX_SENT_BYTES_MAX } from "../../wire/limits.ts";
import { machineAtAddress, nameOf } from "./addresses.ts";
import { saysBehind } from "./behind.ts";
import { FUTURE } from "./clocks.ts";
import { DIRECT_OFFERS_MAX, directOfferTargets } from "./direct-offers.ts";
import { waitingFor } from "./verdict.ts";
import type { Notification, Request, Response } from "../../wire/message.ts";
import { discover, discoverHosts, lookUp, qualifiedName } from "./names.ts";
import { connectionsFor, dialled, divide, knows } from "./sharing.ts";
import { report, subjectOf, type Transfer, type UploaderState } from "./state.ts";

/** Answers an upload may be refused with and try elsewhere. */
const ELSEWHERE = ["no_config"];
/** Another version has taken the place of ours, which is so on each server sooner or later. */
const OVERTAKEN = ["superseded_by_newer", "older_than_present", "taken_back", "canary_failed"];
/** The server does not take this signature, whatever it has. */
const OF_SIGNATURE = ["signature_mismatch", "already_removed", "dir_is_append_only", FUTURE];
/** What an append that may be left alone meets: an image, or one that may never be whole. */
const EXISTS = "already_exists";
const ARRIVES = "already_uploading_different_version";
const OCCUPIED_MS = 5_000;
/** Of a server whose release does not know how to wait. */
const NO_CANARY = "canary_unknown";

/** Keeps some servers at work on a transfer: those that its servers name first, then the entry points. */
export function connect(state: UploaderState, transfer: Transfer, now: Now, out: Effect[]): void {
  const { cluster } = transfer;
  for (const name of cluster.candidates.keys()) lookUp(state, cluster, name, out);
  const connections = connectionsFor(state, transfer);
  if (transfer.conns.size >= connections) return;
  let left = connections - dialled(state, transfer).length;
  if (left <= 0) return;
  // Of a thousand servers most often none is left to be asked: only those are put into an order.
  const isFree = (address: Address): boolean =>
    !transfer.rejected.has(address) &&
    !state.links.dialled.has(address) &&
    mayDial(state.links, address, now.mono);
  const named: Address[] = [];
  for (const addresses of cluster.candidates.values())
    for (const address of addresses ?? []) if (isFree(address)) named.push(address);
  const initial = [...cluster.initial].filter(isFree);
  for (const address of new Set([...shuffle(state.prng, named), ...shuffle(state.prng, initial)])) {
    if (left === 0) break;
    if (connectionTo(state.links, address, now.mono, out) !== null) left -= 1;
  }
}

export function announce(state: UploaderState, transfer: Transfer, now: Now, out: Effect[]): void {
  const connections = connectionsFor(state, transfer);
  for (const address of directOfferTargets(transfer)) {
    if (transfer.conns.size >= connections + DIRECT_OFFERS_MAX) break;
    transfer.cluster.named.add(address); // notifications count only from known addresses
    const conn = connectionTo(state.links, address, now.mono, out);
    if (conn !== null) offer(state, transfer, { conn, oldImage: null }, now, out);
  }
  if (transfer.conns.size >= connections) return;
  for (const conn of dialled(state, transfer)) {
    if (transfer.conns.size >= connections) return;
    offer(state, transfer, { conn, oldImage: transfer.job.oldImage }, now, out);
  }
}

/** Sends the upload request, if the connection is open and does not carry the transfer yet. */
function offer(
  state: UploaderState,
  transfer: Transfer,
  { conn, oldImage }: { readonly conn: ConnId; readonly oldImage: ImageId | null },
  now: Now,
  out: Effect[],
): void {
  const { job, signed, source } = transfer;
  const image = source.index?.image;
  if (signed === null || image === undefined) return;
  const line = state.links.conns.get(conn);
  if (transfer.conns.has(conn) || line?.open !== true) return;
  if (now.mono < (transfer.occupied.get(line.address) ?? 0)) return;
  // 0.6.12 does not compare timestamps: a late retry would replace the newer upload.
  if (transfer.overtakenAt !== null && transfer.occupied.has(line.address)) return;
  const upload = { path: job.path, image, ...signed };
  if (signed.canary !== undefined && !speaks(state.links, conn, "canary")) {
    refuseCanary(transfer, line.address, out);
    return;
  }
  const request: Request =
    job.mode === "replace" ? { type: "ReplaceDir", oldImage, ...upload } : { type: "AppendDir", ...upload };
  send(state.links, conn, { kind: "notification", notification: { type: "PublishImage", image } }, out);
  const until = (now.mono + state.config.limits.requestMs * 3) as MonoMs;
  if (
    ask(
      state.links,
      conn,
      request,
      until,
      { kind: "upload", at: state.transfers.indexOf(transfer), conn },
      out,
    )
  ) {
    transfer.conns.set(conn, "asked");
    transfer.announced = true;
    divide(state, transfer, out); // before the index, so that the server knows its part when it requests the first blocks
    const { text } = source;
    if (text !== null && text.length <= INDEX_SENT_BYTES_MAX && speaks(state.links, conn, "follow"))
      send(state.links, conn, { kind: "notification", notification: { type: "Index", image, text } }, out);
  }
}

/** The server would take the version at once, and so would all that hear of it there. */
function refuseCanary(transfer: Transfer, host: Address, out: Effect[]): void {
  const subject = subjectOf(transfer);
  transfer.rejected.set(host, { reason: NO_CANARY, fatal: true });
  if (subject !== null) report(out, { type: "rejected", host, reason: NO_CANARY, fatal: true, ...subject });
}

/** 0.6.12 cannot cancel a download, so it rejects the stop of a release until its download of that release has ended. */
function stopsRelease({ job }: Transfer): boolean {
  return job.signedAt !== undefined && job.oldImage === null;
}

export function response(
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
  if (message.type === "Error") {
    transfer.conns.delete(conn);
    transfer.rejected.set(address, { reason: message.text, fatal: true });
    return report(out, { type: "rejected", host: address, reason: message.text, fatal: true, ...subject });
  }
  if (message.type !== "AppendDir" && message.type !== "ReplaceDir") return;
  discoverHosts(transfer, address, message.hosts, message.details);
  const isWeak = transfer.job.mode === "append_weak";
  if (message.reason === ARRIVES && (isWeak || stopsRelease(transfer))) {
    // The server is busy with another image. Retry until it has committed that image or given it up.
    if (!transfer.occupied.has(address))
      report(out, { type: "rejected", host: address, reason: ARRIVES, fatal: false, ...subject });
    transfer.occupied.set(address, (now.mono + OCCUPIED_MS) as MonoMs);
    transfer.conns.delete(conn);
    return;
  }
  transfer.occupied.delete(address);
  const weak = isWeak && message.reason === EXISTS;
  if (message.accepted || weak) {
    transfer.conns.set(conn, "accepted");
    transfer.accepted.add(address);
    if (weak) {
      transfer.doneAt.add(address);
      transfer.leftAsItIs = true;
    }
    return report(out, { type: "accepted", host: address, ...subject });
  }
  const reason = message.reason ?? "unknown";
  const isBehind = saysBehind(transfer, reason);
  const fatal = !ELSEWHERE.includes(reason) && !isBehind;
  if (OVERTAKEN.includes(reason)) transfer.overtakenAt ??= now.mono;
  if (reason === FUTURE && transfer.clocks === "alike") transfer.clocks = "wanted";
  transfer.conns.delete(conn);
  transfer.rejected.set(address, { reason, fatal });
  if (!isBehind) report(out, { type: "rejected", host: address, reason, fatal, ...subject });
}

export function notification(
  state: UploaderState,
  conn: ConnId,
  message: Notification,
  now: Now,
  out: Effect[],
): void {
  if (message.type !== "ReceivedImage" && message.type !== "AbortedImage") return;
  const address = state.links.conns.get(conn)?.address;
  for (const transfer of state.transfers) {
    const subject = subjectOf(transfer);
    if (subject === null || transfer.job.path !== message.path || address === undefined) continue;
    if (!knows(transfer, address)) continue;
    if (message.image !== subject.image) {
      // Another client's image is no receipt for ours, but a weak append can get its answer now.
      if (transfer.job.mode === "append_weak") transfer.occupied.clear();
      continue;
    }
    // A server that has not answered yet gives up an earlier upload of another client: the same image, signed before.
    if (message.type === "AbortedImage" && !message.forwarded && transfer.conns.get(conn) === "asked")
      continue;
    const { machine, hostname: host } = message;
    if (!discover(transfer, machine, qualifiedName(transfer.cluster, address, host))) continue;
    if (!message.forwarded) transfer.machineAt.set(address, machine);
    if (message.type === "AbortedImage") {
      const detail = message.detail === undefined ? {} : { detail: message.detail };
      if (OVERTAKEN.includes(message.reason)) transfer.overtakenAt ??= now.mono;
      if (!transfer.aborted.has(machine))
        report(out, {
          type: "aborted",
          host,
          machine,
          ...placeOf(transfer, machine),
          ...reasonOf(transfer, message.reason),
          ...detail,
          hooks: message.hooks ?? null,
          ...subject,
        });
      transfer.aborted.set(machine, message.reason);
      if (!message.forwarded) {
        transfer.conns.delete(conn);
        transfer.rejected.set(address, { reason: message.reason, fatal: true, ...detail });
      }
      continue;
    }
    if (!message.forwarded) {
      transfer.doneAt.add(address);
      transfer.rejected.delete(address); // it was busy, or gave it up, and has it of another server since
    }
    if (message.hooks?.after === "failed") transfer.troubled.add(machine);
    if (transfer.done.has(machine)) {
      if (message.hooks !== undefined)
        report(out, { type: "hooks", machine, hooks: message.hooks, ...subject });
      continue;
    }
    transfer.done.set(machine, host);
    transfer.aborted.delete(machine);
    if (message.forwarded) forgetRefusal(transfer, machine);
    report(out, {
      type: "received",
      host,
      machine,
      ...placeOf(transfer, machine),
      forwarded: message.forwarded,
      waitingFor: waitingFor(transfer),
      hooks: message.hooks ?? null,
      ...subject,
    });
    transfer.safe = true;
    report(out, { type: "safe", servers: transfer.done.size, ...subject });
  }
}

/**
 * Another server reports that a server has the image after all. The report may be older than a version that has overtaken ours there,
 * and says nothing of our signature.
 */
function forgetRefusal(transfer: Transfer, machine: MachineId): void {
  const { rejected } = transfer;
  for (const [address, { reason }] of rejected) {
    if (OVERTAKEN.includes(reason) || OF_SIGNATURE.includes(reason)) continue;
    if (machineAtAddress(transfer, address) === machine) rejected.delete(address);
  }
}

/** A server tells a code alone: which of its files has a name that is not UTF-8, the client sees for itself. */
function reasonOf({ source }: Transfer, reason: string): { readonly reason: string; readonly file?: string } {
  const file = reason === "index_not_text" && source.index !== null ? fileWithoutText(source.index) : null;
  return file === null ? { reason } : { reason, file: escapeBytes(file) };
}

/** `host` is the name that the receipt has, which may be that of a peer list. */
function placeOf(transfer: Transfer, machine: MachineId): Pick<ServerName, "address" | "hostname"> {
  const { address, hostname } = nameOf(transfer, machine);
  return { address, hostname };
}

export function connClosed(state: UploaderState, conn: ConnId, now: Now, out: Effect[]): void {
  const address = state.links.conns.get(conn)?.address;
  const wasOpen = state.links.conns.get(conn)?.open === true;
  closed(state.links, conn, now.mono);
  for (const transfer of state.transfers) {
    if (!transfer.conns.delete(conn) && wasOpen) continue;
    if (!wasOpen && transfer.signed !== null && address !== undefined) reportFailed(transfer, address, out);
  }
}

/** The source is signed: reports servers that could not be reached before. */
export function reportFailures(state: UploaderState, transfer: Transfer, out: Effect[]): void {
  for (const address of transfer.cluster.initial)
    if (state.links.failures.has(address)) reportFailed(transfer, address, out);
}

function reportFailed({ cluster }: Transfer, host: Address, out: Effect[]): void {
  if (!cluster.initial.has(host)) return;
  report(out, { type: "unreachable", cluster: cluster.job.name, host, reason: "no connection" });
}
