/**
 * Checks that a server never announces more blocks of an image than it has written to disk, and never downloads a
 * stored block again.
 */
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import { toHex } from "../../kernel/text.ts";
import { memberOf, type Plain, readFrame } from "./frames.ts";
import type { Judge } from "./judge.ts";
import { Violation } from "./violation.ts";

export type Announced = Judge<"started" | "stepped">;

/**
 * Progress of one download: the number of stored blocks, and the blocks announced to each subscriber, by connection.
 */
type Stage = {
  count: number;
  readonly announced: Map<number, Set<number>>;
  /** File and offset of each block that was written. */
  readonly written: Set<string>;
};
type Known = {
  readonly requests: Map<number, DiskRequest>;
  /** Downloads by stage name. `newest` holds the latest download for each path and image. */
  readonly stages: Map<string, Stage>;
  readonly newest: Map<string, Stage>;
  /** The path and image of each `Follow` subscription, keyed by connection and subscription number. */
  readonly subscriptions: Map<string, string>;
};

export function createAnnounced(): Announced {
  const hosts = new Map<string, Known>();

  function knownOf(host: string): Known {
    const found = hosts.get(host);
    if (found !== undefined) return found;
    const made = { requests: new Map(), stages: new Map(), newest: new Map(), subscriptions: new Map() };
    hosts.set(host, made);
    return made;
  }

  return {
    started: (host) => void hosts.delete(host),
    stepped({ host, event, effects, mayBeCorrupt: isDoubted, isHostile }) {
      const doubt = isDoubted || isHostile;
      const known = knownOf(host);
      if (event.kind === "disk_done") {
        const request = known.requests.get(event.op);
        known.requests.delete(event.op);
        if (request !== undefined) diskDone(host, known, request, event.result);
      }
      if (event.kind === "frame") follows(known, event.conn, event.bytes);
      for (const effect of effects) {
        if (effect.kind === "disk") known.requests.set(effect.op, effect.request);
        if (effect.kind === "send_frame" && !doubt) announces(host, known, effect.conn, effect.bytes);
      }
    },
  };
}

function diskDone(host: string, { stages, newest }: Known, request: DiskRequest, result: DiskResult): void {
  if (!("stage" in request) || request.stage === null) return;
  // After a disk error, we no longer know which blocks the stage contains.
  if (!result.ok) return stages.get(request.stage)?.written.clear();
  if (request.kind === "prepare_stage" && result.value.kind === "stage") {
    const count = bitsIn(result.value.stored);
    const written = stages.get(request.stage)?.written ?? new Set<string>();
    if (count < written.size) written.clear(); // the stage was recreated, or part of it is damaged
    const stage: Stage = { count, announced: new Map(), written };
    stages.set(request.stage, stage);
    newest.set(`${request.place.path} ${request.image}`, stage);
  }
  const stage = stages.get(request.stage);
  if (stage === undefined) return;
  for (const place of placesIn(request)) {
    if (stage.written.has(place))
      throw new Violation("fetched_again", `${host} wrote ${place} of ${request.stage} a second time`);
    stage.written.add(place);
  }
  if (request.kind === "write_block") stage.count += 1;
  if (request.kind === "write_blocks") stage.count += request.hashes.length / 32;
  if (request.kind === "repeat_blocks") for (const count of request.counts) stage.count += count;
  if (result.value.kind === "found") stage.count += bitsIn(result.value.found);
}

function placesIn(request: DiskRequest): readonly string[] {
  if (request.kind === "write_block") return [`${request.file} at ${request.offset}`];
  if (request.kind !== "write_blocks") return [];
  return request.files.map((file, at) => `${file} at ${request.offsets[at]}`);
}

function follows({ subscriptions: followed }: Known, conn: number, bytes: Uint8Array): void {
  const frame = bytes.length < FOLLOW_BYTES_MAX ? readFrame(bytes) : null;
  if (frame?.type !== "Follow") return;
  const [number, path, image] = ["number", "path", "id"].map((name) => memberOf(frame.body, name));
  if (typeof path === "string" && image instanceof Uint8Array)
    followed.set(`${conn} ${Number(number)}`, `${path} ${toHex(image)}`);
}

const FOLLOW_BYTES_MAX = 4_096;
const IMAGE_AT = -64; // a key ends with the image ID, which has 64 hex digits

function announces(host: string, { subscriptions: followed, newest }: Known, conn: number, bytes: Uint8Array): void {
  const frame = bytes.length < FOLLOW_BYTES_MAX ? readFrame(bytes) : null;
  if (frame?.type !== "Have") return;
  const name = followed.get(`${conn} ${Number(memberOf(frame.body, "number"))}`);
  const blocks = numbersIn(memberOf(frame.body, "blocks"));
  const stage = name === undefined ? undefined : newest.get(name);
  if (name === undefined || blocks.length === 0) return;
  const told = stage?.announced.get(conn) ?? new Set<number>();
  stage?.announced.set(conn, told);
  for (const block of blocks) told.add(block);
  // A subscriber is notified of an image's blocks regardless of their path, so count the stored blocks at all paths.
  let count = 0;
  for (const [each, { count: own }] of newest)
    if (each.slice(IMAGE_AT) === name.slice(IMAGE_AT)) count += own;
  if (told.size > count)
    throw new Violation(
      "told_too_much",
      `${host} announced ${told.size} blocks of ${name}, but has stored ${count}`,
    );
}

function numbersIn(blocks: Plain): readonly number[] {
  if (!(blocks instanceof Uint8Array)) return [];
  const view = new DataView(blocks.buffer, blocks.byteOffset, blocks.length);
  return Array.from({ length: blocks.length / 4 }, (_, at) => view.getUint32(4 * at));
}

function bitsIn(bytes: Uint8Array): number {
  let count = 0;
  for (const byte of bytes) for (let rest = byte; rest > 0; rest &= rest - 1) count += 1;
  return count;
}
