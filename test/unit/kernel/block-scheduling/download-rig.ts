/** Drives one download without a server, so that a test controls its sources, its clock and every result. */
import type {
  DownloadContext,
  DownloadOutput,
  FetchingDownload,
} from "../../../../kernel/block-scheduling/download-state.ts";
import {
  handleBlockAnnouncement,
  handleDataResponse,
  handleDownloadDiskResult,
  handleNeighboursChosen,
  handleRequestFailure,
  startDownload,
  tickDownload,
} from "../../../../kernel/block-scheduling/download.ts";
import { newNeighbour } from "../../../../kernel/block-scheduling/sources/neighbours.ts";
import type {
  RequestFailure,
  SourceCandidate,
} from "../../../../kernel/block-scheduling/sources/source-selection.ts";
import { DEFAULT_LIMITS, type Limits } from "../../../../kernel/boundary/config.ts";
import { keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import { MASK_WHOLE } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import { imageOf, indexOf, pathOf } from "../node-rig.ts";

export const IMAGE = imageOf(7);
export const OLDER = { path: pathOf("a"), image: imageOf(6) };
export const range = (count: number, from = 0): number[] =>
  Array.from({ length: count }, (_, at) => from + at);

/** Returns a connected source that has the whole image. It is a client if its name starts with `c`. */
export function candidate(holder: string, fields: Partial<SourceCandidate> = {}): SourceCandidate {
  return {
    holder,
    client: holder.startsWith("c"),
    mask: MASK_WHOLE,
    connected: true,
    announces: false,
    part: null,
    ...fields,
  };
}

export type RigOptions = {
  readonly blocks?: number;
  readonly sources?: readonly SourceCandidate[];
  /** The features of every source. */
  readonly features?: readonly string[];
  readonly limits?: Partial<Limits>;
  readonly reuse?: FetchingDownload["reuse"];
  readonly isEarly?: boolean;
  readonly uploaded?: Uint8Array;
  readonly context?: Partial<DownloadContext>;
};
export type DownloadRig = ReturnType<typeof createDownload>;
type OpenRequest = Extract<DownloadOutput, { kind: "ask" | "disk" }>;

function labelOf(output: DownloadOutput): string {
  if (output.kind === "ask") return `${output.request.type} ${output.purpose.holder}`;
  if (output.kind === "aborted") return `aborted ${output.reason}`;
  return output.kind === "disk" ? output.request.kind : output.kind === "trace" ? output.mark : output.kind;
}

/** Starts a download. Each action of the result returns the labels of the outputs that it caused. */
export function createDownload(options: RigOptions = {}) {
  const { blocks = 1, sources = [candidate("c1")], features = [], reuse = [], uploaded } = options;
  const view = {
    limits: { ...DEFAULT_LIMITS, ...options.limits },
    now: 1_000,
    wall: 0,
    prng: keyedPrng("download"),
    features,
    out: [],
    candidates: () => sources,
    supports: (_, feature) => features.includes(feature),
    compressionRatioOf: () => 1,
    linkSpeedOf: () => null,
    supportsNonUtf8Names: () => true,
    hasIndexMemory: () => true,
    waitsForVoters: () => false,
    waitsForHookState: () => false,
    waitsForCheck: () => false,
    replacesRelease: () => false,
    hookStateOf: () => null,
    ...options.context,
  } as DownloadContext;
  const pending = { image: IMAGE, timestamp: 1, stage: "stage", mode: "replace" } as never;
  const pushed = uploaded === undefined ? null : { holder: "c1", text: uploaded };
  const download = startDownload(
    OLDER.path,
    { root: "/srv" } as never,
    pending,
    reuse,
    view,
    !options.isEarly,
    pushed,
  ) as FetchingDownload;
  const index = indexOf(IMAGE, blocks);

  function act(action: () => unknown): string[] {
    const before = view.out.length;
    action();
    return view.out.slice(before).map(labelOf);
  }

  /** Returns the open requests whose label starts with this text. */
  const open = (label: string) => view.out.filter((each) => labelOf(each).startsWith(label)) as OpenRequest[];

  function complete(label: string, handle: (purpose: OpenRequest["purpose"]) => unknown): string[] {
    const [oldest] = open(label);
    if (oldest === undefined) throw new Error(`${label} is not among ${view.out.map(labelOf).join(", ")}`);
    view.out.splice(view.out.indexOf(oldest), 1);
    return act(() => handle(oldest.purpose));
  }

  const finish = (kind: string, result: object) =>
    complete(kind, (purpose) => handleDownloadDiskResult(download, purpose, result as never, view));
  const done = (kind: string, value: object = { kind: "done" }) => finish(kind, { ok: true, value });

  return {
    download,
    view,
    index,
    act,
    open,
    complete,
    done,
    fail: (kind: string, code: string, fields = {}) =>
      finish(kind, { ok: false, code, detail: "", ...fields }),
    load: () => done("load_index", { kind: "index", index }),
    prepare: (fields = {}) =>
      done("prepare_stage", {
        kind: "stage",
        stored: new Uint8Array(Math.ceil(blocks / 8)),
        linkedBytes: 0,
        ...fields,
      }),
    respond: (label: string, data?: Uint8Array, presentBits?: Uint8Array) =>
      complete(label, (purpose) =>
        handleDataResponse(
          download,
          purpose,
          data ?? new Uint8Array(purpose.bytes ?? BLOCK_BYTES),
          view,
          presentBits,
        ),
      ),
    refuse: (label: string, cause: RequestFailure = "refused") =>
      complete(label, (purpose) => handleRequestFailure(download, purpose, cause, view)),
    wait: (ms: number) => act(() => tickDownload(download, Object.assign(view, { now: view.now + ms }))),
    announce: (holder: string, own: readonly number[]) =>
      act(() => handleBlockAnnouncement(download, holder, { have: { kind: "blocks", blocks: own } }, view)),
    /** Returns the blocks in flight from a source, in ascending order. */
    requested: (holder: string): number[] =>
      open("GetBlock")
        .flatMap(({ purpose }) => (purpose.holder === holder ? purpose.blocks : []))
        .toSorted((a, b) => a - b),
  };
}

/** Starts a download with an empty stage. Sources that announce blocks are neighbours, in another zone if they are named `far`. */
export function startFetching(options: RigOptions = {}): DownloadRig {
  const rig = createDownload(options);
  for (const { holder, announces } of options.sources ?? [])
    if (announces) rig.download.neighbours.all.set(holder, newNeighbour(holder === "far"));
  rig.load();
  rig.prepare();
  if (rig.open("follow").length > 0) handleNeighboursChosen(rig.download, rig.view);
  return rig;
}
