/** The laws of a download's state: its slots, windows and bitmaps agree with each other and with its requests. */
import type {
  Download,
  DownloadDiskPurpose,
  DownloadRequestPurpose,
} from "../../../kernel/block-scheduling/download-state.ts";
import type { PendingOperation, RequestTag } from "../../../kernel/server/state/node-state.ts";
import { all, findBrokenLaw, type Laws, sum } from "../tables.ts";

type Books = Download & {
  readonly requests: readonly DownloadRequestPurpose[];
  readonly disk: readonly DownloadDiskPurpose[];
};

const [WANTED, REQUESTED, WRITING, STORED] = [0, 1, 2, 3];
const DISK_PHASES: readonly string[] = ["loading", "checking", "readying", "committing"];
const hasBit = (bitmap: Uint8Array, at: number): boolean => ((bitmap[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;

const LAWS: Laws<Books> = {
  "download phase": ({ phase, disk, early }) =>
    !DISK_PHASES.includes(phase.kind) || disk.length > 0 || early !== null,
  "request windows": ({ sources, requests, deltas, scheduler }) =>
    scheduler.peerBlocksInFlight ===
      sum(sources.values(), ({ client, inflight }) => (client ? 0 : inflight)) &&
    all(sources.values(), ({ holder, inflight, window, responseMs }) => {
      if (deltas.kind === "active" && !all(deltas.batches.values(), (each) => each.holder !== holder))
        return true;
      const units = sum(
        requests,
        (each) => each.kind === "blocks" && each.holder === holder && each.creditUnits,
      );
      // A download that yields its index resets its windows, while their requests may still be in flight.
      return inflight <= units && window >= 1 && responseMs > 0;
    }),
  "block slots"({ slots, stored, blocks, phase }) {
    if (slots === null || phase.kind !== "blocks") return true;
    const { kind, counts, cost, open, first, after } = slots;
    let linked = 0;
    for (let slot of first)
      for (; kind[slot] === WANTED && linked <= kind.length; slot = after[slot] ?? -1) linked++;
    return (
      linked === counts[WANTED] &&
      counts.every((total, state) => total === sum(kind, (each) => each === state)) &&
      sum(open, Number) === sum(kind, (each) => each !== STORED) &&
      slots.inFlightBytes ===
        sum(cost.entries(), ([at, bytes]) => (kind[at] === REQUESTED || kind[at] === WRITING) && bytes) &&
      blocks.every((block, at) => hasBit(stored, block) === (kind[at] === STORED))
    );
  },
  "blocks in flight"({ slots, blocks, requests, disk, deltas, phase }) {
    if (slots === null || phase.kind !== "blocks") return true;
    if (deltas.kind === "active" && deltas.batches.size > 0)
      return all(
        deltas.batches,
        ([id, { pending }]) =>
          pending === null || [...requests, ...disk].some((each) => "batch" in each && each.batch === id),
      );
    const requested = new Set(requests.flatMap((each) => (each.kind === "blocks" ? each.blocks : [])));
    const written = new Set(disk.flatMap((each) => ("slots" in each ? each.slots : [])));
    return slots.kind.every((kind, at) =>
      kind === REQUESTED ? requested.has(blocks[at] ?? -1) : kind !== WRITING || written.has(at),
    );
  },
  "local copies": ({ phase, duplicates, deltas, disk }) =>
    phase.kind !== "blocks" ||
    all(
      [...duplicates.running, deltas.kind === "active" ? deltas.basisOp : null],
      (op) => op === null || disk.some((each) => "op" in each && each.op === op),
    ),
  "blocks of neighbours": ({ neighbours }) =>
    neighbours.copies.every(
      (copies, block) =>
        copies === sum(neighbours.all.values(), (each) => !each.isInOtherZone && hasBit(each.have, block)),
    ),
};

/** Returns the name of a law that the download breaks. */
export function auditDownload(
  download: Download,
  calls: readonly RequestTag[],
  waiting: readonly PendingOperation[],
): string | undefined {
  const { stage } = download.pending;
  const requests = calls.flatMap((each) =>
    each.kind === "fetch" && each.stage === stage ? [each.purpose] : [],
  );
  const disk = waiting.flatMap((each) =>
    each.kind === "fetch" && each.stage === stage ? [each.purpose] : [],
  );
  for (const { purpose } of download.early?.held ?? []) disk.push(purpose);
  return findBrokenLaw(LAWS, { ...download, requests, disk });
}
