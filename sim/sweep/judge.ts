/**
 * The invariants of a disk after a power cut, both before and after recovery. They compare the disk's contents with the
 * results that were acknowledged before the cut. Each check returns a description of the violation, or null.
 */
import { INDEX_SUFFIX } from "../../kernel/storage/names.ts";
import type { FoundImage, Inventory, LastRun } from "../../kernel/storage/request.ts";
import { byteString, equalBytes } from "../../kernel/text.ts";
import type { Content } from "../disk/content.ts";
import type { SimDisk } from "../disk/disk.ts";
import type { Subtree } from "../disk/trees.ts";
import { type Plot, recordsOf } from "./stories.ts";
import {
  BESIDE,
  DB,
  HOME,
  IMAGES,
  PATH,
  perform,
  runAll,
  SEALED,
  startOf,
  type Sealed,
  upload,
  valueOf,
} from "./uploads.ts";

/**
 * The results that were acknowledged before the power cut, by the request itself or by a recovery that found them on
 * disk.
 */
export type Answered = {
  /** The upload record was acknowledged as durable. */
  readonly promised: boolean;
  readonly done: boolean;
  /** A recovery has completed within the scenario. */
  readonly started: boolean;
};

export function insideOf(path: string): string {
  return path.slice("/key/".length);
}

/** Checks the disk exactly as the power cut left it, before any recovery. */
export function judgeLeft(disk: SimDisk, plot: Plot, { done }: Answered): string | null {
  const allowed = done ? [plot.after] : [plot.before ?? plot.foreign, plot.after];
  if (!allowed.some((each) => shows(disk, PATH, each))) return "the path holds a mixed tree, or nothing";
  if (done && isUnfinished(disk, plot)) return "an acknowledged change is complete only after recovery";
  if (disk.tree(DB).has("clean") && recordsOf(disk) !== plot.marked)
    return "the clean-shutdown marker survived a later change";
  const torn = tornIndex(disk);
  if (torn !== null) return `an index file is torn: ${torn}`;
  if (plot.copied !== null) {
    const copy = disk.subtree(HOME, "app");
    if (copy === null ? done : !isTree(copy, plot.copied)) return "a client's copy is partly or wholly lost";
  }
  if (plot.beside !== null && !shows(disk, BESIDE, plot.beside)) return "the neighbouring image has changed";
  return null;
}

/**
 * Returns true if the disk still has the upload record or an in-progress removal. An acknowledged change must not
 * depend on our recovery, because a different version may start next. 0.6.12 discards a pending upload, and an image
 * that it publishes must not be deleted because an older removal still appears to be in progress.
 */
function isUnfinished(disk: SimDisk, { after }: Plot): boolean {
  if (after !== null) return disk.subtree(DB, `signatures${PATH}.new.state`) !== null;
  const file = disk.tree(DB).get(`signatures${PATH}.floor`);
  return file?.kind !== "file" || !byteString(file.bytes).includes(`removing${CBOR_FALSE}`);
}

const CBOR_FALSE = "\u00f4";

/** Returns the path of a partially written index file, or null. An index must be either absent or complete. */
function tornIndex(disk: SimDisk): string | null {
  for (const [path, entry] of disk.tree(DB)) {
    const sealed = SEALED.find(({ index }) => path.endsWith(`/${index.image}${INDEX_SUFFIX}`));
    if (sealed !== undefined && entry.kind === "file" && !equalBytes(sealed.text, entry.bytes)) return path;
  }
  return null;
}

/**
 * Checks the first recovery, then that a second recovery changes nothing, and finally that a pending upload can
 * complete.
 */
export function judgeStarts(disk: SimDisk, plot: Plot, answered: Answered): string | null {
  const { before, after, beside } = plot;
  const first = started(disk, "t1");
  const { found, problems, unread, wasClean, ranUntil } = first;
  // Any recovery within the scenario has removed the clean-shutdown marker, so the marker must not reappear after the
  // power cut.
  if (answered.started && wasClean) return "recovery mistook a power cut for a clean shutdown";
  if (plot.ranUntil !== ranUntil) return "the end time of the last run is lost";
  const told = [...(plot.isDamaged && !answered.started ? [] : problems), ...unread.map(({ what }) => what)];
  if (told.length > 0) return `recovery reports problems: ${told.join("; ")}`;
  if (disk.openHandles() !== 1) return "recovery leaves handles open other than its lock";
  const own = found.find(({ path }) => path === PATH);
  const wrong =
    after === null ? judgeRemoval(own, before, answered) : judgeUpload(own, plot, after, answered);
  if (wrong !== null) return wrong;
  const committed =
    [before, after].find((each) => each !== null && each.index.image === own?.committed?.image) ?? null;
  if (!shows(disk, PATH, committed ?? plot.foreign))
    return "the state file refers to a different image than the one on disk";
  if (beside !== null) {
    const state = found.find(({ path }) => path === BESIDE);
    if (state?.committed?.image !== beside.index.image || !shows(disk, BESIDE, beside))
      return "the neighbouring image is lost";
  }
  for (const each of [committed, beside]) {
    if (each === null) continue;
    const index = perform(disk, { kind: "load_index", image: each.index.image });
    if (!index.ok) return `an index is lost: ${index.code}`;
  }
  const kept = first.kept.map(({ stage }) => `group/.tmp.app.${stage}`);
  if (!kept.every((tree) => shows(disk, `/key/${tree}`, plot.kept)))
    return "a retained version is incomplete";
  if (plot.foreign !== null && committed !== null) {
    const aside = disk.names(IMAGES, "group").find((name) => name.startsWith(".tmp.foreign."));
    if (!shows(disk, `/key/group/${aside}`, plot.foreign)) return "the tree that had no state is lost";
    kept.push(`group/${aside}`);
  }
  const left = leftOver(disk, own, kept);
  if (left !== null) return `left over: ${left}`;
  const seen = printed(disk);
  disk.kill();
  const again = started(disk, "t2");
  const same = { ...first, wasClean: false, problems: [] };
  if (JSON.stringify(again) !== JSON.stringify(same)) return "a second recovery reports a different result";
  if (printed(disk) !== seen) return "a second recovery modifies the disk";
  return keepPromise(disk, own);
}

/** Completes the pending upload that recovery found, if there is one. Returns an error message if that fails. */
export function keepPromise(disk: SimDisk, own: FoundImage | undefined): string | null {
  const promised = own?.promised;
  const sealed = SEALED.find(({ index }) => index.image === promised?.state.image);
  if (promised == null || sealed === undefined || isOlder(promised.state, own?.committed)) return null;
  const { stage, mode } = promised;
  const timestamp = promised.state.signatures[0]?.timestamp ?? 0;
  runAll(disk, upload({ path: PATH, sealed, stage, mode, timestamp, sources: [] }));
  return shows(disk, PATH, sealed) ? null : "the pending upload cannot be completed";
}

export function started(disk: SimDisk, tag: string): LastRun & Inventory {
  const [recover, adopt] = startOf(tag);
  const last = valueOf("recovered", perform(disk, recover));
  const { found, kept, problems, unread, complete } = valueOf("adopted", perform(disk, adopt));
  return { ...last, found, kept, problems: [...last.problems, ...problems], unread, complete };
}

/**
 * Returns true if the pending upload is older than the committed image, in which case a starting server discards it.
 */
function isOlder(promised: State, committed: State | null | undefined): boolean {
  return (promised.signatures[0]?.timestamp ?? 0) < (committed?.signatures[0]?.timestamp ?? 0);
}
type State = NonNullable<FoundImage["committed"]>;

function judgeUpload(
  own: FoundImage | undefined,
  { before, displaced, signed }: Plot,
  after: Sealed,
  { promised, done }: Answered,
): string | null {
  const committed = own?.committed?.image ?? null;
  const coming = own?.promised?.state.image ?? null;
  const { image } = after.index;
  if (own?.missing === true) return "a state without its image";
  if (done && (committed !== image || coming !== null)) return "a commit is lost";
  const isSigned = (own?.committed?.signatures[0]?.timestamp ?? 0) >= signed;
  if (!isSigned && (done || coming === null))
    return "a signature is lost, and so is the upload record that it superseded";
  if (promised && committed !== image && coming !== image) return "an upload record is lost";
  const isPromised = coming === image || coming === displaced?.index.image;
  if (displaced !== null && committed !== image && !isPromised)
    return "both the previous upload record and its replacement are lost";
  if (before !== null && committed !== image && committed !== before.index.image)
    return "the previous state is lost";
  const floor = own?.published?.image ?? null;
  if (done && floor !== image) return "a commit without its floor";
  if (floor === image && committed !== image && coming !== image) return "a floor above the image that stays";
  if (before !== null && floor !== image && floor !== before.index.image) return "the previous floor is lost";
  return null;
}

function judgeRemoval(own: FoundImage | undefined, before: Sealed | null, { done }: Answered): string | null {
  if (own?.missing === true) return "a state without its image";
  if (own?.committed != null) return done ? "a removal is undone" : null;
  return own?.floor?.image === before?.index.image ? null : "an image was removed without a tombstone";
}

/** Returns true if `path` contains exactly the given image, or does not exist if `sealed` is null. */
export function shows(disk: SimDisk, path: string, sealed: Sealed | null): boolean {
  const subtree = disk.subtree(IMAGES, insideOf(path));
  return subtree === null || sealed === null ? subtree === sealed : isTree(subtree, sealed);
}

function isTree(subtree: Subtree, { content }: Sealed): boolean {
  if (subtree.kind !== "directory" || subtree.entries.size !== content.size) return false;
  return [...subtree.entries].every(([name, entry]) => isEqual(entry, content.get(name)));
}

type Entry = ReturnType<SimDisk["tree"]> extends ReadonlyMap<string, infer T> ? T : never;

function isEqual(entry: Entry, wanted: ReturnType<Content["get"]>): boolean {
  if (entry.kind === "directory") return wanted?.kind === "directory";
  if (entry.kind === "link") return wanted?.kind === "link" && wanted.target === entry.target;
  if (entry.kind !== "file" || wanted?.kind !== "file") return false;
  const executable = (entry.mode & 0o111) !== 0;
  return executable === wanted.executable && equalBytes(entry.bytes, wanted.bytes);
}

function leftOver(disk: SimDisk, own: FoundImage | undefined, kept: readonly string[]): string | null {
  const live = own?.promised == null ? kept : [...kept, `group/.tmp.app.${own.promised.stage}`];
  for (const root of [IMAGES, DB]) {
    for (const name of disk.tree(root).keys()) {
      const isLive = live.some((tree) => name === tree || name.startsWith(`${tree}/`));
      if (name.includes(".tmp.") && !isLive) return name;
    }
  }
  return null;
}

function printed(disk: SimDisk): string {
  const lines = [IMAGES, DB].flatMap((root) =>
    [...disk.tree(root)].map(([path, entry]) =>
      entry.kind === "file" ? `${path} ${entry.mode} ${byteString(entry.bytes)}` : `${path} ${entry.kind}`,
    ),
  );
  return lines.join("\n");
}
