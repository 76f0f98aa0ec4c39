/**
 * Builds the events with which the disk, the signature verifier, hooks and remote peers respond to the server under
 * test.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Digest, UnixMs } from "../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";
import { DISK_ERROR_EXPLANATIONS } from "../../../kernel/storage/io/error-messages.ts";
import { encodeFrame } from "../../../kernel/core/wire/messages/frame-codec.ts";
import { EMPTY_HOOK_STATE } from "../../../kernel/core/wire/files/hook-file.ts";
import type { Request, Response } from "../../../kernel/core/wire/messages/message-types.ts";
import type { Listing } from "../../../kernel/core/wire/signed-state.ts";
import { digestOfListing } from "../../../kernel/core/wire/files/state-file.ts";
import {
  addressOf,
  fullBlocksResponse,
  indexOf,
  LAST_RUN,
  pathOf,
  stageWithMissingBlocks,
  stateOf,
  START_WALL_MS,
} from "../../unit/kernel/node-rig.ts";
import type { DiskResult, DiskValue, FoundImage } from "../../../kernel/storage/disk-results.ts";
import { type Fields, applyOptions, requireKnownName } from "./notation.ts";
import type { StoryHarness } from "./server-harness.ts";
import type { DecodedEffect } from "./topics.ts";
import { repairRecordsOf } from "../../../kernel/server/releases/hooks/repair-hooks.ts";

type Image = Parameters<typeof stateOf>[0];
export type Version = { readonly image: Image; readonly timestamp: number };

const EMPTY_BYTES_RESULT = { kind: "bytes", bytes: new Uint8Array() };
/** File generations that the simulated disk returns for every tree of a large image. */
const FILE_GENERATIONS = { ages: Uint8Array.of(200, 200), stamps: Float64Array.of(1) };

/**
 * Default results of the disk requests that need no special handling. A story can override their fields as options of
 * `done`.
 */
const DEFAULT_DISK_RESULTS: Readonly<Record<string, Fields>> = {
  recover: { kind: "recovered", ...LAST_RUN, problems: [], complete: true },
  list_index_folders: { kind: "folders", folders: [] },
  list_indexes: { kind: "images", images: [] },
  find_written: { kind: "written", files: [], others: [] },
  trim_spare: { kind: "trimmed", stamps: Float64Array.of(2) },
  count_reclaimable: { kind: "reclaimable", bytes: 0, inodes: 0 },
  scrub_blocks: { kind: "scrubbed", wrong: null },
  list_changes: EMPTY_BYTES_RESULT,
  read_index: EMPTY_BYTES_RESULT,
  join_index: EMPTY_BYTES_RESULT,
  read_block: EMPTY_BYTES_RESULT,
  read_blocks: EMPTY_BYTES_RESULT,
};

/**
 * Returns the event that completes `request` successfully.
 * @param found The images on disk, which an `adopt` request returns.
 */
export function successEvent(
  scene: StoryHarness,
  request: DecodedEffect,
  options: Fields,
  found: readonly FoundImage[],
): Event {
  const { effect } = request;
  switch (effect.kind) {
    case "disk":
      return {
        kind: "disk_done",
        op: effect.op,
        result: { ok: true, value: diskValue(scene, request, options, found) as DiskValue },
      };
    case "verify":
      return {
        kind: "verified",
        op: effect.op,
        holds: effect.checks.map(() => true),
        ...applyOptions({}, options),
      };
    case "run_hook":
      return {
        kind: "hook_done",
        op: effect.op,
        end: { kind: "ok", how: "", output: "" },
        ...applyOptions({}, options),
      };
    case "systemctl": {
      const { substitute, ...status } = applyOptions({ ...RUNNING_UNIT, substitute: false }, options);
      const hasStatus = effect.command === "show" && !substitute;
      const result = { kind: "ok", how: "", output: "", ...(hasStatus && { status }) } as const;
      return { kind: "systemctl_done", op: effect.op, result };
    }
    case "digest":
      return { kind: "digested", op: effect.op, digest: digestOf(options) };
    case "dial":
      return {
        kind: "conn_open",
        conn: effect.conn,
        address: effect.address,
        side: "dialled",
        ...applyOptions({ offer: undefined }, options),
      };
    default:
      return respond(request, responseTo(request.fields as Request, options));
  }
}

/** The default response to `systemctl show`. */
const RUNNING_UNIT = {
  state: "active",
  subState: "",
  result: "success",
  isOneshot: false,
  invocation: "first",
  restarts: 0,
  uptimeMs: 3_600_000,
  startLimit: { burst: 5, intervalMs: 10_000 },
};

/** Every disk error code. The `Record` type makes the compiler reject an incomplete list. */
const DISK_ERROR_CODES: Record<Extract<DiskResult, { ok: false }>["code"], unknown> = {
  ...DISK_ERROR_EXPLANATIONS,
  block_hash_mismatch: null,
  copy_unreserved: null,
  tree_in_use: null,
  tree_pinned: null,
  exchange_unsupported: null,
  exists: null,
  ignore_file: null,
  ignore_pattern: null,
  sensitive_file: null,
  index_invalid: null,
  index_missing: null,
  index_not_text: null,
  index_too_large: null,
  is_a_directory: null,
  is_special: null,
  locked: null,
  older_than_present: null,
  queue_full: null,
  source_changed: null,
  state_changed: null,
  unsupported: null,
};

/**
 * Returns the event that fails `request`. A disk request fails with `code` and `detail`. A hook ends as `failed` if
 * `code` says so, and otherwise as `refused`. An RPC gets `code` as its error text.
 */
export function failureEvent(request: DecodedEffect, code: string, detail: string): Event {
  const { effect } = request;
  switch (effect.kind) {
    case "disk":
      requireKnownName("disk error code", code, Object.keys(DISK_ERROR_CODES));
      return { kind: "disk_done", op: effect.op, result: { ok: false, code, detail } as DiskResult };
    case "verify":
      return { kind: "verified", op: effect.op, holds: effect.checks.map(() => false) };
    case "run_hook":
      return {
        kind: "hook_done",
        op: effect.op,
        end: { kind: code === "failed" ? code : "refused", how: "exit code 1", output: "line 3" },
      };
    case "systemctl": {
      const denial = code === "denied" && ({ isDenied: true } as const);
      const result = { kind: "refused", how: "exit code 1", output: detail, ...denial } as const;
      return { kind: "systemctl_done", op: effect.op, result };
    }
    case "dial":
      return { kind: "conn_closed", conn: effect.conn, why: "silent" };
    default:
      return respond(request, { type: "Error", text: code });
  }
}

/**
 * Responds to the oldest status page request, which fails unless its target is in `peers`. With `long=false`, the
 * peer's large responses are lost.
 */
export function statusPageEvent(scene: StoryHarness, peers: ReadonlyMap<unknown, unknown>): Event {
  const { op, address, path } = scene.take("http_get").effect as Extract<Effect, { kind: "http_get" }>;
  const machine = [...peers.keys()].find((each) => addressOf(Number(`0x${String(each)}`)) === address);
  const defaults = { machine_id: machine, run: machine, long: true, ahead: 0 };
  const { long, ahead, run, ...page } = applyOptions(defaults, (peers.get(machine) ?? {}) as Fields);
  if (machine === undefined || (!long && (path === "/metrics" || path === "/base-dirs/")))
    return { kind: "http_got", op, body: null };
  const body = new TextEncoder().encode(JSON.stringify({ ...page, run: run ?? undefined }));
  return { kind: "http_got", op, body, date: (START_WALL_MS + scene.rig.now().mono + ahead) as UnixMs };
}

const digests = new Map<string, Digest>();

/**
 * Returns the digest of a listing. It is cached because peers gossip it in every round, and hashing is slower than a
 * server step.
 */
export function digestOf(versions: Fields): Digest {
  const key = JSON.stringify(versions);
  if (!digests.has(key)) digests.set(key, digestOfListing(listingOf(versions)));
  return digests.get(key)!;
}

/** Builds a listing from options such as `a=A@0 b=B@1`. `v1..300=A@0` expands to 300 names. */
function listingOf(versions: Fields): Listing {
  return Object.entries(versions as Record<string, Version>).flatMap(([name, { image, timestamp }]) => {
    const [stem = "", count] = name.split("1..");
    const names =
      count === undefined ? [stem] : Array.from({ length: Number(count) }, (_, at) => `${stem}${at + 1}`);
    return names.map((each) => [each, stateOf(image, timestamp)] as const);
  });
}

function diskValue(
  scene: StoryHarness,
  { topic, fields }: DecodedEffect,
  options: Fields,
  found: readonly FoundImage[],
): Fields {
  const image = fields["image"] as Image;
  const generations = fields["inherited"] === undefined ? undefined : FILE_GENERATIONS;
  switch (topic) {
    case "adopt": {
      const key = String(fields["key"]);
      const given = applyOptions(
        { kept: [] as (Version & Fields)[], problems: [], unread: false, complete: true, checks: undefined },
        options,
      );
      const retained = given.kept.map((each) => ({
        path: pathOf("a"),
        isTakenBack: false,
        ...each,
        state: stateOf(each.image, each.timestamp),
      }));
      const unread = given.unread ? [{ key, what: `/${key}: io (open_directory: EIO)` }] : [];
      const own = found.filter(({ path }) => path.startsWith(`/${key}/`));
      return {
        ...given,
        kind: "adopted",
        found: own.map((each) => resolveStageName(scene, each)),
        kept: retained,
        unread,
      };
    }
    case "load_index":
    case "store_index":
    case "check_index":
    case "scrub_shape": {
      const given = applyOptions(
        { image, blocks: scene.blocks.get(image) ?? 1, wrong: null, sums: new Uint8Array() },
        options,
      );
      if (given.sums.length > 0) return { kind: "sums", sums: given.sums };
      scene.blocks.set(given.image, given.blocks);
      const index = indexOf(given.image, given.blocks);
      return topic === "scrub_shape"
        ? { kind: "shape", wrong: given.wrong, index }
        : { kind: "index", index };
    }
    case "prepare_stage": {
      const blocks = scene.blocks.get(image) ?? 1;
      const { missing, pendingBytes, ...bytes } = applyOptions(
        {
          missing: [] as number[] | "all",
          linkedBytes: 0,
          reusedBytes: 0,
          pendingBytes: 0,
          replacedBytes: undefined,
          directoryBytes: undefined,
          newInodes: undefined,
          newLinks: undefined,
          hasDeferredCopies: undefined,
        },
        options,
      );
      const inherited =
        fields["heritage"] === undefined ? undefined : { ...FILE_GENERATIONS, settled: Uint8Array.of(0, 1) };
      return {
        ...stageWithMissingBlocks(blocks, missing === "all" ? [...Array(blocks).keys()] : missing),
        ...bytes,
        ...(pendingBytes === 0
          ? {}
          : { pendingCopies: { bytes: pendingBytes, blocks, diskBytes: pendingBytes } }),
        inherited,
      };
    }
    case "ready_stage":
      return applyOptions({ kind: "ready", at: undefined, descent: generations }, options);
    case "commit":
      return applyOptions(
        generations === undefined
          ? { kind: "done", hadNoTree: undefined }
          : { kind: "committed", descent: generations },
        options,
      );
    case "delete_old":
      return applyOptions({ kind: "done", wasInUse: undefined }, options);
    case "read_marks": {
      const { repaired, stale, ...others } = options;
      const marks = [
        {
          path: pathOf("a"),
          mark: { ...applyOptions(EMPTY_HOOK_STATE, others), ...repairRecordsOf({ repaired, stale }) },
        },
      ];
      return { kind: "marks", marks: Object.keys(options).length === 0 ? [] : marks };
    }
    default:
      return applyOptions(DEFAULT_DISK_RESULTS[topic] ?? { kind: "done" }, options);
  }
}

/** Replaces a stage's name in the story, such as `stage-B`, with the real tag that the server generated. */
function resolveStageName({ stages }: StoryHarness, image: FoundImage): FoundImage {
  const [stage] = [...stages].find(([, name]) => name === image.promised?.stage) ?? [];
  return image.promised === null || stage === undefined
    ? image
    : { ...image, promised: { ...image.promised, stage: stage as string } };
}

function responseTo(request: Request, options: Fields): Response {
  const { type } = request;
  if (type === "GetBlocks") return applyOptions(fullBlocksResponse(request), options);
  if (type === "GetBlock") return applyOptions({ type, data: new Uint8Array(BLOCK_BYTES) }, options);
  if (type !== "GetBaseDir")
    return applyOptions({ type, data: new Uint8Array(100), isDifference: undefined }, options) as Response;
  const listing = listingOf(options);
  return { type, configHash: digestOf(options), keepListHash: digestOf(options), listing };
}

function respond({ effect, id = 0 }: DecodedEffect, response: Response): Event {
  if (effect.kind !== "send_frame") throw new Error(`${effect.kind} takes no response`);
  return { kind: "frame", conn: effect.conn, bytes: encodeFrame({ kind: "response", id, response }) };
}
