/**
 * An in-memory fake of a server's disk. It models only the state that matters for conflicts: the pending uploads and
 * the current version of each path.
 */
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { addDirectory, build, createBuilder } from "../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { SignedState } from "../../../kernel/core/wire/signed-state.ts";
import type { DiskResult, DiskValue, StorageCode } from "../../../kernel/storage/disk-results.ts";

const ZERO = { bytes: 0, blocks: 0 };
const NO_TRANSFER = { fetched: ZERO, reused: ZERO, linked: ZERO, served: ZERO };
const DONE: DiskResult = { ok: true, value: { kind: "done" } };

export type ConflictDisk = {
  handle(request: DiskRequest): DiskResult;
  /** The current version of each path. */
  readonly current: ReadonlyMap<string, SignedState>;
  /** Descriptions of each time that a version was replaced by an older one. A correct server leaves this list empty. */
  readonly rollbacks: readonly string[];
  readonly pending: ReadonlyMap<string, { readonly state: SignedState; readonly stage: string }>;
};

export function createConflictDisk(): ConflictDisk {
  const current = new Map<string, SignedState>();
  const pending = new Map<string, { readonly state: SignedState; readonly stage: string }>();
  const indexes = new Set<ImageId>();
  const rollbacks: string[] = [];

  function setCurrent(path: string, state: SignedState): void {
    const before = current.get(path);
    if (before !== undefined && isOlderState(state, before))
      rollbacks.push(`${describeState(before)} and then ${describeState(state)}`);
    current.set(path, state);
  }

  function handle(request: DiskRequest): DiskResult {
    switch (request.kind) {
      case "recover":
        return success({
          kind: "recovered",
          wasClean: true,
          ranUntil: null,
          listed: [],
          transfer: NO_TRANSFER,
          problems: [],
          complete: true,
        });
      case "adopt":
        return success({ kind: "adopted", found: [], kept: [], problems: [], unread: [], complete: true });
      case "put_promise":
        pending.set(request.place.path, { state: request.state, stage: request.stage });
        return DONE;
      case "put_state": {
        const { path } = request.place;
        if (current.get(path)?.image !== request.state.image) return failure("older_than_present");
        setCurrent(path, request.state);
        if (pending.get(path)?.stage === request.supersedes) pending.delete(path);
        return DONE;
      }
      case "abort":
        if (pending.get(request.place.path)?.stage === request.stage) pending.delete(request.place.path);
        return DONE;
      case "store_index":
        indexes.add(request.image);
        return success({ kind: "index", index: emptyIndex(request.image) });
      case "load_index":
        return indexes.has(request.image)
          ? success({ kind: "index", index: emptyIndex(request.image) })
          : failure("index_missing");
      case "read_index":
        return indexes.has(request.image)
          ? success({ kind: "bytes", bytes: fakeIndexText(request.image) })
          : failure("index_missing");
      case "prepare_stage": {
        const none = { linkedBlocks: 0, linkedBytes: 0, reusedBlocks: 0, reusedBytes: 0 };
        return success({ kind: "stage", stored: new Uint8Array(), ...none });
      }
      case "commit": {
        const { path } = request.place;
        const found = pending.get(path);
        if (found?.stage !== request.stage || found.state.image !== request.image)
          return failure("stage_incomplete");
        pending.delete(path);
        setCurrent(path, found.state);
        return DONE;
      }
      case "list_index_folders":
        return success({ kind: "folders", folders: [] });
      default:
        return DONE;
    }
  }

  return { handle, current, pending, rollbacks };
}

/**
 * Orders versions by their newest signature, then by image ID. Hex strings sort in the same order as the IDs' bytes.
 */
export function isOlderState(a: SignedState, b: SignedState): boolean {
  const [first, second] = [newestTimestampOf(a), newestTimestampOf(b)];
  return first < second || (first === second && a.image < b.image);
}

export function newestTimestampOf({ signatures }: SignedState): number {
  return Math.max(...signatures.map(({ timestamp }) => timestamp));
}

export function describeState(state: SignedState): string {
  return `image ${Number.parseInt(state.image, 16)} of ${newestTimestampOf(state)}`;
}

export function fakeIndexText(image: ImageId): Uint8Array {
  return new TextEncoder().encode(image);
}

/** Returns the index of an empty directory, so that a download needs no blocks. */
function emptyIndex(image: ImageId): PackedIndex {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  return { ...build(builder), image, textBytes: 0 };
}

function success(value: DiskValue): DiskResult {
  return { ok: true, value };
}

function failure(code: StorageCode): DiskResult {
  return { ok: false, code, detail: "" };
}
