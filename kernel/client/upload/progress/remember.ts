/** Connects the uploader to what the client remembers between its runs (`client/pool/server-memory.ts`). */
import type { Address } from "../../../core/model/ids.ts";
import { unqualifiedPeerName } from "../../peer-names.ts";
import {
  recordDown,
  recordResponsive,
  recordWritten,
  recordUnresponsive,
  isKnownDown,
} from "../../pool/server-memory.ts";
import { addressesOfMachine, hasDialFailed } from "../cluster/addresses.ts";
import { connectTo } from "../effects.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import { isServerDown } from "./majority.ts";

export function rememberTransfer(
  { config: { memory }, links, now }: UploaderState,
  transfer: UploadTransfer,
): void {
  if (memory === undefined) return;
  for (const server of transfer.surveyed.machines)
    for (const address of isServerDown(transfer, server) && !server.refusesKeys ? server.addresses : []) {
      // The survey may have relied on this entry, which must still expire.
      if (!isKnownDown(memory, address, now.mono)) recordDown(memory, address, now.mono);
      if (!links.failures.has(address)) recordUnresponsive(memory, address, now.mono);
    }
  for (const machine of memory.downAt.size === 0 ? [] : transfer.receipts.keys())
    for (const address of addressesOfMachine(transfer, machine)) recordResponsive(memory, address);
  const { job, signed, source, condition, discovered } = transfer;
  const [{ index, text }, { content }] = [source, job];
  // A change to a version that expires or is in a rollout needs the server's history page.
  const isPlain = job.canary === undefined && (job.record?.expires ?? job.inheritedExpiry) === undefined;
  if (condition?.outcome?.kind !== "made" || !isPlain || !signed || !index || !text || !content) return;
  if (condition.outcome.replacedBy !== null) return;
  const version = { image: index.image, timestamp: signed.timestamp, signatures: signed.signatures };
  const hosts = new Map(Array.from(discovered, ([machine, name]) => [machine, unqualifiedPeerName(name)]));
  recordWritten(memory, job.path, {
    version,
    signedAt: transfer.startedAt,
    index,
    text,
    hosts,
    content,
    root: job.origin?.root,
  });
}

/** Dials the servers that an earlier upload has found to be down, so that this one waits for any that has returned. */
export function probeDownServers(state: UploaderState, transfer: UploadTransfer): void {
  const { memory } = state.config;
  if (transfer.condition === null || memory === undefined || memory.downAt.size === 0) return;
  for (const machine of transfer.discovered.keys())
    for (const address of addressesOfMachine(transfer, machine))
      if (isKnownDown(memory, address, state.now.mono) && !hasDialFailed(state, address))
        connectTo(state, address);
}

/** A frozen or disconnected server refuses no connection, so it stays down until one opens. */
export function isStillDown(state: UploaderState, address: Address): boolean {
  const { memory } = state.config;
  if (memory === undefined || !isKnownDown(memory, address, state.now.mono)) return false;
  return hasDialFailed(state, address) || memory.unresponsiveAt.has(address);
}
