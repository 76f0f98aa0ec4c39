/**
 * Checks that a server never announces more blocks of an image than it has written to disk, and never downloads a
 * stored block again.
 */
import type { DiskRequest, DiskResult } from "../../../../kernel/storage/disk-requests.ts";
import { cborFieldOf, blockNumbersOf, hexFieldOf } from "../../frame-decoder.ts";
import type { Checker } from "../checker.ts";
import { Violation } from "../../violation.ts";
import type { ConnectionFrame } from "../../dispatch.ts";
import { getOrCreate } from "../../tables.ts";

/**
 * Progress of one download: the number of stored blocks, and the blocks announced to each subscriber, by connection.
 */
type StageProgress = {
  count: number;
  readonly announced: Map<number, Set<number>>;
  /** File and offset of each block that was written. */
  readonly written: Set<string>;
};
type HostDownloads = {
  /** Downloads by stage name. `newest` holds the latest download for each path and image. */
  readonly stages: Map<string, StageProgress>;
  readonly newest: Map<string, StageProgress>;
  /** The path and image that each `Follow` message subscribed to, keyed by connection and subscription number. */
  readonly subscriptions: Map<string, string>;
};

export function createAnnouncementChecker(): Checker<"onStart" | "onStep"> {
  const hosts = new Map<string, HostDownloads>();

  return {
    onStart: (host) => void hosts.delete(host),
    onStep({ host, received, sent, finished, mayBeCorrupt, isHostile }) {
      const downloads = getOrCreate(hosts, host, () => ({
        stages: new Map(),
        newest: new Map(),
        subscriptions: new Map(),
      }));
      if (finished !== null) onDiskDone(host, downloads, finished.request, finished.result);
      if (received?.type === "Follow") {
        const [path, image] = [cborFieldOf(received.body, "path"), hexFieldOf(received.body, "id")];
        if (typeof path === "string" && image !== null)
          downloads.subscriptions.set(subscriptionOf(received), `${path} ${image}`);
      }
      if (mayBeCorrupt || isHostile) return;
      for (const frame of sent) if (frame.type === "Have") checkAnnouncement(host, downloads, frame);
    },
  };
}

function onDiskDone(
  host: string,
  { stages, newest }: HostDownloads,
  request: DiskRequest,
  result: DiskResult,
): void {
  if (!("stage" in request) || request.stage === null) return;
  // After a disk error, we no longer know which blocks the stage contains.
  if (!result.ok) return stages.get(request.stage)?.written.clear();
  if (request.kind === "prepare_stage" && result.value.kind === "stage") {
    const count = countSetBits(result.value.stored);
    const written = stages.get(request.stage)?.written ?? new Set<string>();
    if (count < written.size) written.clear(); // the stage was recreated, or part of it is damaged
    const stage: StageProgress = { count, announced: new Map(), written };
    stages.set(request.stage, stage);
    newest.set(`${request.place.path} ${request.image}`, stage);
  }
  const stage = stages.get(request.stage);
  if (stage === undefined) return;
  for (const position of writtenPositions(request)) {
    if (stage.written.has(position))
      throw new Violation("fetched_again", `${host} wrote ${position} of ${request.stage} a second time`);
    stage.written.add(position);
  }
  if (request.kind === "write_block") stage.count += 1;
  if (request.kind === "write_blocks") stage.count += request.hashes.length / 32;
  if (request.kind === "repeat_blocks") for (const count of request.counts) stage.count += count;
  if (result.value.kind === "found") stage.count += countSetBits(result.value.found);
}

function writtenPositions(request: DiskRequest): readonly string[] {
  if (request.kind === "write_block") return [`${request.file} at ${request.offset}`];
  if (request.kind !== "write_blocks") return [];
  return request.files.map((file, at) => `${file} at ${request.offsets[at]}`);
}

const IMAGE_ID_OFFSET = -64; // a key ends with the image ID, which has 64 hex digits

function subscriptionOf({ conn, body }: ConnectionFrame): string {
  return `${conn} ${Number(cborFieldOf(body, "number"))}`;
}

function checkAnnouncement(
  host: string,
  { subscriptions, newest }: HostDownloads,
  frame: ConnectionFrame,
): void {
  const [name, blocks] = [subscriptions.get(subscriptionOf(frame)), blockNumbersOf(frame.body)];
  if (name === undefined || blocks.length === 0) return;
  const byConnection = newest.get(name)?.announced ?? new Map<number, Set<number>>();
  const announced = getOrCreate(byConnection, frame.conn, () => new Set());
  for (const block of blocks) announced.add(block);
  // Block announcements are per image, not per path, so count the image's stored blocks at all paths.
  let count = 0;
  for (const [each, { count: own }] of newest)
    if (each.slice(IMAGE_ID_OFFSET) === name.slice(IMAGE_ID_OFFSET)) count += own;
  if (announced.size > count)
    throw new Violation(
      "told_too_much",
      `${host} announced ${announced.size} blocks of ${name}, but has stored ${count}`,
    );
}

function countSetBits(bytes: Uint8Array): number {
  let count = 0;
  for (const byte of bytes) for (let rest = byte; rest > 0; rest &= rest - 1) count += 1;
  return count;
}
