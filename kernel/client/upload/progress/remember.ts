/** Records what a finished transfer has shown, for the client's later reads and uploads. */
import { unqualifiedPeerName } from "../../peer-names.ts";
import { recordDown, recordResponsive, recordWritten } from "../../pool/server-memory.ts";
import { addressesOfMachine } from "../cluster/addresses.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import { isServerDown } from "./majority.ts";

export function rememberTransfer({ config: { memory }, now }: UploaderState, transfer: UploadTransfer): void {
  if (memory === undefined) return;
  for (const server of transfer.surveyed.machines)
    if (isServerDown(transfer, server))
      for (const address of server.addresses) recordDown(memory, address, now.mono);
  for (const machine of memory.downAt.size === 0 ? [] : transfer.receipts.keys())
    for (const address of addressesOfMachine(transfer, machine)) recordResponsive(memory, address);
  const { job, signed, source, condition, discovered } = transfer;
  const [{ index, text }, { content }] = [source, job];
  // A change to a version that expires or is in a rollout needs the server's history page.
  const isPlain = job.canary === undefined && (job.record?.expires ?? job.inheritedExpiry) === undefined;
  if (condition?.outcome?.kind !== "made" || !isPlain || !signed || !index || !text || !content) return;
  const version = { image: index.image, timestamp: signed.timestamp, signatures: signed.signatures };
  const hosts = new Map(Array.from(discovered, ([machine, name]) => [machine, unqualifiedPeerName(name)]));
  recordWritten(memory, job.path, { version, index, text, hosts, content });
}
