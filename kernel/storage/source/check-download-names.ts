/**
 * Tests whether a client's file system can hold an image exactly, before any of it is downloaded.
 *
 * A client may write to NTFS, APFS, FAT or a network share, each with its own rules. We do not model them. We pick one
 * example of each feature of a name that some file system rejects or alters, and try it in a temporary directory. An
 * image without such names or symbolic links costs no system calls.
 */
import { entryOf, kindOf } from "../../core/index/accessors.ts";
import { KIND_LINK, type PackedIndex } from "../../core/index/packed.ts";
import { type ByteString, textOfByteString } from "../../core/base/text.ts";
import type { LocalCopyTarget } from "../disk-requests.ts";
import {
  entryNames,
  type IndexDirectory,
  rootDirectoryOf,
  subdirectoriesIn,
} from "../io/index-directories.ts";
import { refuse } from "../io/storage-error.ts";
import {
  describePath,
  type FileName,
  type FsCode,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { close, createFile, list, makeLink, readLink, root, unlink } from "../io/syscalls.ts";
import {
  type CollisionGroup,
  probeGroup,
  probeIndexNames,
  usingProbeDirectory,
} from "../staging/filename-probe.ts";

/** Matches what Windows reserves: some characters, a final dot or space, and the names of devices. */
const WINDOWS_FEATURES =
  // oxlint-disable-next-line no-control-regex
  /[\x00-\x1f"*:<>?\\|]|[. ]$|^(?:con|prn|aux|nul|com|lpt)(?:in\$|out\$|\d|\xc2.)? *(?:\.|$)/gi;
/** Matches the shape of the short alias, such as `PROGRA~1`, that NTFS and FAT give to a long name. */
const SHORT_ALIAS = /^[^.]{1,6}~\d{1,6}(?:\.[^.]{1,3})?$/;
const NOT_ASCII = /[\x80-\xff]/;
/** Matches the scripts with precomposed letters, which HFS+ stores decomposed. */
const PRECOMPOSED = /[\xc0-\u04ff\u1e00-\u1fff\u3040-\u30ff\uac00-\ud7a3]/;
/** Errors that blame the name. macOS reports invalid UTF-8 as EILSEQ, which is `io`. */
const REJECTIONS: readonly FsCode[] = ["unsupported", "not_permitted", "missing", "io"];
const LINK_NAME = "link" as FileName;

type Examples = {
  /** For each feature, the first name that has it. */
  readonly names: Map<string, { readonly prefix: ByteString; readonly name: FileName }>;
  /** For each feature of a target, the first link that has it. */
  readonly links: Map<string, { readonly path: ByteString; readonly target: ByteString }>;
  readonly aliases: CollisionGroup[];
};

/** Fails with `index_conflict` or `index_name_too_long` if the file system would reject, alter or merge a name. */
export function* checkDownloadNames(
  { root: rootName, stage }: LocalCopyTarget,
  index: PackedIndex,
): StorageRoutine<void> {
  const base = yield* root(rootName);
  const top = rootDirectoryOf(index);
  const examples: Examples = { names: new Map(), links: new Map(), aliases: [] };
  collectExamples(top, examples);
  if (examples.names.size + examples.links.size + examples.aliases.length > 0)
    yield* usingProbeDirectory(base, stage, (dir) => probeExamples(dir, examples));
  yield* probeIndexNames(base, stage, top, null);
}

function collectExamples(directory: IndexDirectory, examples: Examples): void {
  const { index, prefix } = directory;
  const subdirectories = subdirectoriesIn(directory);
  const names = [...entryNames(directory), ...subdirectories.map(({ name }) => name)];
  for (const name of names)
    for (const feature of featuresOf(name))
      if (!examples.names.has(feature)) examples.names.set(feature, { prefix, name });
  const aliases = names.filter((name) => SHORT_ALIAS.test(name));
  if (aliases.length > 0)
    examples.aliases.push({ prefix, names: [...longNamesOf(aliases, names), ...aliases] });
  for (let at = directory.first; at < directory.end; at++) {
    const entry = kindOf(index, at) === KIND_LINK ? entryOf(index, at) : null;
    if (entry?.kind !== "link") continue;
    for (const feature of featuresOfTarget(entry.target))
      if (!examples.links.has(feature)) examples.links.set(feature, entry);
  }
  for (const inner of subdirectories) collectExamples(inner, examples);
}

/** Returns the names that could receive one of the aliases. An alias collides only if such a name is created first. */
function longNamesOf(aliases: readonly FileName[], names: readonly FileName[]): readonly FileName[] {
  const initials = new Set(aliases.map((name) => name.charAt(0).toLowerCase()));
  return names.filter(
    (name) => !SHORT_ALIAS.test(name) && (initials.has(name.charAt(0).toLowerCase()) || /^\W/.test(name)),
  );
}

function featuresOf(name: string): readonly string[] {
  const features = name.match(WINDOWS_FEATURES) ?? [];
  if (!NOT_ASCII.test(name)) return features;
  const text = textOfByteString(name as ByteString);
  const precomposed = text === null ? "not UTF-8" : PRECOMPOSED.exec(text)?.[0].codePointAt(0);
  // One example per block of 256 code points is enough.
  return precomposed === undefined
    ? features
    : [...features, typeof precomposed === "string" ? precomposed : `block ${precomposed >> 8}`];
}

function featuresOfTarget(target: ByteString): readonly string[] {
  const names = target.split("/").filter((name) => name !== "." && name !== "..");
  return ["link", ...(/^\/|\/\//.test(target) ? ["empty component"] : []), ...names.flatMap(featuresOf)];
}

function* probeExamples(dir: Handle, { names, links, aliases }: Examples): StorageRoutine<void> {
  for (const { prefix, name } of names.values())
    yield* expectStored(describePath(`${prefix}${name}` as ByteString), probeName(dir, name));
  for (const { path, target } of links.values())
    yield* expectStored(
      `the symbolic link ${describePath(path)} -> ${describePath(target)}`,
      probeLink(dir, target),
    );
  for (const group of aliases) yield* probeGroup(dir, group);
}

function* expectStored(subject: string, probe: StorageRoutine<boolean>): StorageRoutine<void> {
  try {
    if (!(yield* probe)) refuse("index_conflict", `${subject} would be stored in another form`);
  } catch (failure) {
    if (!(failure instanceof FsFailure) || !REJECTIONS.includes(failure.code)) throw failure;
    refuse("index_conflict", `${subject} cannot be created: ${failure.detail}`);
  }
}

/** Returns true if the file system lists a new file under exactly this name. */
function* probeName(dir: Handle, name: FileName): StorageRoutine<boolean> {
  yield* close(yield* createFile(dir, name));
  const isListed = (yield* list(dir)).includes(name);
  yield* unlink(dir, name);
  return isListed;
}

/** Returns true if a new symbolic link has exactly this target. */
function* probeLink(dir: Handle, target: ByteString): StorageRoutine<boolean> {
  yield* makeLink(dir, LINK_NAME, target);
  const stored = yield* readLink(dir, LINK_NAME);
  yield* unlink(dir, LINK_NAME);
  return stored === target;
}
