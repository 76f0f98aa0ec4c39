/**
 * An in-memory fake of a server's disk. It models only the state that matters for conflicts: the pending uploads and
 * the current version of each path.
 */
import type { ImageId } from "../../../kernel/ids.ts";
import { addDirectory, build, createBuilder } from "../../../kernel/index/builder.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import type { DiskRequest, DiskResult, DiskValue, StorageCode } from "../../../kernel/storage/request.ts";
import type { ByteString } from "../../../kernel/text.ts";
import type { SignedState } from "../../../kernel/wire/signed-state.ts";

const ZERO = { bytes: 0, blocks: 0 };
const NO_TRANSFER = { fetched: ZERO, reused: ZERO, linked: ZERO, served: ZERO };
const DONE: DiskResult = { ok: true, value: { kind: "done" } };

export type ToyDisk = {
  handle(request: DiskRequest): DiskResult;
  /** The current version of each path. */
  readonly current: ReadonlyMap<string, SignedState>;
  /** Descriptions of each time that a version was replaced by an older one. A correct server leaves this list empty. */
  readonly rollbacks: readonly string[];
  readonly pending: ReadonlyMap<string, { readonly state: SignedState; readonly stage: string }>;
};

export function createToyDisk(): ToyDisk {
  const shown = new Map<string, SignedState>();
  const promised = new Map<string, { readonly state: SignedState; readonly stage: string }>();
  const indexes = new Set<ImageId>();
  const stepsBack: string[] = [];

  function show(path: string, state: SignedState): void {
    const before = shown.get(path);
    if (before !== undefined && isLess(state, before))
      stepsBack.push(`${nameOf(before)} and then ${nameOf(state)}`);
    shown.set(path, state);
  }

  function answer(request: DiskRequest): DiskResult {
    switch (request.kind) {
      case "recover":
        return good({
          kind: "recovered",
          wasClean: true,
          ranUntil: null,
          listed: [],
          transfer: NO_TRANSFER,
          problems: [],
          complete: true,
        });
      case "adopt":
        return good({ kind: "adopted", found: [], kept: [], problems: [], unread: [], complete: true });
      case "put_promise":
        promised.set(request.place.path, { state: request.state, stage: request.stage });
        return DONE;
      case "put_state": {
        const { path } = request.place;
        if (shown.get(path)?.image !== request.state.image) return bad("older_than_present");
        show(path, request.state);
        if (promised.get(path)?.stage === request.supersedes) promised.delete(path);
        return DONE;
      }
      case "abort":
        if (promised.get(request.place.path)?.stage === request.stage) promised.delete(request.place.path);
        return DONE;
      case "store_index":
        indexes.add(request.image);
        return good({ kind: "index", index: emptyIndex(request.image) });
      case "load_index":
        return indexes.has(request.image)
          ? good({ kind: "index", index: emptyIndex(request.image) })
          : bad("index_missing");
      case "read_index":
        return indexes.has(request.image)
          ? good({ kind: "bytes", bytes: textOf(request.image) })
          : bad("index_missing");
      case "prepare_stage": {
        const none = { linkedBlocks: 0, linkedBytes: 0, reusedBlocks: 0, reusedBytes: 0 };
        return good({ kind: "stage", stored: new Uint8Array(), ...none });
      }
      case "commit": {
        const { path } = request.place;
        const found = promised.get(path);
        if (found?.stage !== request.stage || found.state.image !== request.image)
          return bad("stage_incomplete");
        promised.delete(path);
        show(path, found.state);
        return DONE;
      }
      case "list_index_folders":
        return good({ kind: "folders", folders: [] });
      default:
        return DONE;
    }
  }

  return { handle: answer, current: shown, pending: promised, rollbacks: stepsBack };
}

/**
 * Orders versions by their newest signature, then by image ID. Hex strings sort in the same order as the IDs' bytes.
 */
export function isLess(a: SignedState, b: SignedState): boolean {
  const [first, second] = [timeOf(a), timeOf(b)];
  return first < second || (first === second && a.image < b.image);
}

export function timeOf({ signatures }: SignedState): number {
  return Math.max(...signatures.map(({ timestamp }) => timestamp));
}

export function nameOf(state: SignedState): string {
  return `image ${Number.parseInt(state.image, 16)} of ${timeOf(state)}`;
}

export function textOf(image: ImageId): Uint8Array {
  return new TextEncoder().encode(image);
}

/** Returns the index of an empty directory, so that a download needs no blocks. */
function emptyIndex(image: ImageId): PackedIndex {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  return { ...build(builder), image, textBytes: 0 };
}

function good(value: DiskValue): DiskResult {
  return { ok: true, value };
}

function bad(code: StorageCode): DiskResult {
  return { ok: false, code, detail: "" };
}
