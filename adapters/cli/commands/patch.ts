/**
 * `ciruela patch`: changes several files of a deployed image atomically.
 *
 * The command downloads and verifies the index, applies the changes to it, and uploads the result as one conditional
 * replace. The client needs only the files that `--put` adds.
 *
 *   read -> changed -> staged -> uploading <-> polling the servers -> deployed | superseded (-> read, with --redo)
 */
import { buffer } from "node:stream/consumers";
import { Option } from "commander";
import { unreachable } from "../../../kernel/assert.ts";
import { differencesBetween } from "../../../kernel/index/difference.ts";
import { applyEdits, type Edited } from "../../../kernel/index/edit.ts";
import { overlay } from "../../../kernel/index/overlay.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import { requestedOf } from "../../../kernel/index/requested.ts";
import type { Report } from "../../../kernel/report.ts";
import { accepted, refused, type Refused } from "../../../kernel/result.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { byteString, byteStringOfText } from "../../../kernel/text.ts";
import { streamOf } from "../../byte-stream.ts";
import type { SigningKey } from "../../keys/private.ts";
import { errnoOf, removeQuietly } from "../../os-error.ts";
import { command, type Decided } from "../command.ts";
import { STATUSES, SYSEXIT } from "../exit.ts";
import { signing } from "../opening.ts";
import { counted } from "../../plural.ts";
import { jsonObject } from "../output/objects.ts";
import { newestOf } from "../output/origin.ts";
import { CHANGE_REASONS, READING_REASONS, sentenceOf } from "../output/reasons.ts";
import { followedSentence, supersededSentence } from "../output/sentences.ts";
import { formatBytes, quoted, shortId, textOfPath } from "../output/text.ts";
import { displayId, type Voice } from "../output/voice.ts";
import { allOf, dirOf } from "../words/arguments.ts";
import { oneClusterOf } from "../words/entry-points.ts";
import {
  CONDITIONAL_REMARK,
  flag,
  ONE_CLUSTER_OPTIONS,
  OLD_IMAGE,
  optional,
  PLAIN,
  REDO,
  type Row,
  TRUSTED_BASE,
  type Values,
} from "../words/options.ts";
import { parseDestination } from "../words/upload-argument.ts";
import { refusalOfRead } from "../steps/build-on.ts";
import { tellDifferences } from "../steps/changes.ts";
import { indexOfDirectory, sealTree } from "../steps/local-index.ts";
import { awaitRescan } from "../steps/local-snapshot.ts";
import { type Change, DIRECTIVES, parseChange, parseChanges } from "../steps/patch-changes.ts";
import { expand, type Expanded, stagePuts, stageRequested } from "../steps/patch-files.ts";
import { noteAdvice, noteInSources, noteInTargets } from "../steps/patch-notes.ts";
import { atServers, failed, type ForChange, otherImageSentence, readForChange } from "../steps/read.ts";
import { replaceVersion } from "../steps/replace-version.ts";
import { isOfWriting, leaveAfter, makeTemporary, temporarySentence } from "../steps/temporary.ts";
import { scopeOf, trustOf } from "../steps/trust.ts";
import { areAllOld, copyFromVersion } from "../steps/version-blocks.ts";

const NAMES_MAX = 100; // Maximum number of private file names in a warning, the same limit as for a directory upload.

type Base = Extract<ForChange, { ok: true }>;
type Written = readonly { readonly name: string; readonly text: string }[];

/**
 * The change options, such as `--put` and `--remove`. They all append to one list, which preserves their command-line
 * order.
 */
const WRITTEN: Row<Written> = {
  options: Object.entries(DIRECTIVES).map(([name, [form, about]]) =>
    new Option(`--${name} <${form}>`, `${about}; can be repeated`).argParser((text, before?: Written) => [
      ...(before ?? []),
      { name, text },
    ]),
  ),
  absent: [],
};
const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  written: WRITTEN,
  changesFile: optional("--changes <FILE>", "read more changes from FILE, or from stdin if FILE is -"),
  redo: REDO,
  oldImage: OLD_IMAGE,
  dryRun: flag("--dry-run", "show the changes without deploying them"),
  trustedKeys: TRUSTED_BASE,
  plain: PLAIN,
};
type PatchCommand = Decided<typeof OPTIONS, typeof parse>;

export default command({
  options: OPTIONS,
  common: ["--dir", "--put", "--remove", "--rename", "--identity", "--redo", "--dry-run"],
  examples: [
    "ciruela patch -d /site/current --put ./app.js:/app.js --remove /old.js web1",
    "ciruela patch -d /site/current --changes changes.txt --dry-run web1",
  ],
  remarks: [
    "Changes are applied in the order given, and each server activates all of them or none. Only blocks that the servers are missing are uploaded.",
    CONDITIONAL_REMARK,
    "The --changes file has one change per line, such as `put ./app.js:/app.js` or `remove /old.js`. Comments start with # and must be on their own line. To catch mistakes, a new name that ends in a space or has a space before a # is rejected, unless its source has the same name.",
  ],
  statuses: {
    ...STATUSES,
    [SYSEXIT.ok]: "all changes were deployed (with `--dry-run`, printed)",
    [SYSEXIT.data]:
      "a change cannot be applied, a server sent invalid data, or the current version is not signed by a key in `--trusted-keys`",
    [SYSEXIT.noInput]:
      "no server has the path, a file to change does not exist, or a local file cannot be read",
    [SYSEXIT.local]: "temporary files or stdout cannot be written, or a local file changed during the upload",
    [SYSEXIT.again]:
      "another change was deployed first, the deadline passed, or an `after` hook failed; try again or use `--redo`",
    [SYSEXIT.refused]: "a server rejected the change, or none of your keys has read access",
  },
  uploads: true,
  parse,
  run: signing(patch),
});

function parse({ dir, written, changesFile }: Values<typeof OPTIONS>, hosts: readonly string[]) {
  const path = dirOf(dir, parseDestination);
  if (!path.ok) return path;
  const changes: Change[] = [];
  for (const { name, text } of written) {
    const change = parseChange(name, byteStringOfText(text), "--");
    if (!change.ok) return refused("usage", `--${name} ${quoted(text)}: ${change.detail}`);
    changes.push(change.value);
  }
  if (changes.length === 0 && changesFile === null)
    return refused("see_help", "nothing to change: add --put LOCAL:PATH or another change");
  return allOf({ path, changes: accepted(changes), clusters: oneClusterOf(hosts) });
}

async function patch(command: PatchCommand, voice: Voice, keys: readonly SigningKey[]): Promise<number> {
  const changes = await changesOf(command);
  if (typeof changes === "string") return voice.fail("usage", changes, SYSEXIT.usage);
  const first = await expand(changes);
  if (!first.ok) return voice.fail("source", first.detail, SYSEXIT.noInput);
  const trust = await trustOf(command, command.path, keys);
  if (!trust.ok) return voice.fail("keys", trust.detail, SYSEXIT.config);
  const { path } = command;
  let expanded = first.value;
  let left = command.redo;
  let scans = 1;
  /**
   * Scans the local files again after one has changed. Returns null if the attempt can be retried, or else an exit
   * status.
   */
  const rescan = async (changed: Buffer): Promise<number | null> => {
    const refusal = await awaitRescan(changed, scans++, voice);
    if (refusal !== null) return voice.fail("source_changed", refusal, SYSEXIT.local);
    const again = await expand(changes, expanded);
    if (!again.ok) return voice.fail("source", again.detail, SYSEXIT.noInput);
    expanded = again.value;
    return null;
  };
  for (;;) {
    const reading = await readForChange(
      command,
      { kind: "index" },
      trust.value,
      voice,
      command.dryRun ? { waitMs: 0 } : {},
    );
    if (!reading.ok) return failed(voice, path, reading);
    if (reading.index.hashName !== "blake2b/256" || reading.index.blockBytes !== BLOCK_BYTES)
      return failed(voice, path, refused("unsupported"));
    const other = otherImageSentence(command, reading.index.image);
    if (other !== null)
      return voice.fail("superseded", other, SYSEXIT.again, { winner: reading.index.image });
    const note = noteInTargets(changes, reading.index);
    if (note !== null)
      return voice.fail("usage", `--changes ${quoted(command.changesFile ?? "")}: ${note}`, SYSEXIT.usage);
    const edited = applyEdits(reading.index, expanded.edits);
    if (!edited.ok) {
      const change = changes[expanded.changeOf[Number(edited.detail)] ?? 0];
      const advice = edited.code === "no_such_entry" ? noteAdvice(change) : "";
      const message = `${path}: ${printChange(change)}: ${edited.code}: ${sentenceOf(CHANGE_REASONS[edited.code])}${advice}`;
      return voice.fail(
        edited.code,
        message,
        edited.code === "no_such_entry" ? SYSEXIT.noInput : SYSEXIT.data,
      );
    }
    const refusal = await refusalOfRead(scopeOf(command, path), reading, trust.value, voice);
    if (refusal !== null) return voice.fail("not_signed", refusal, SYSEXIT.data);
    const made = makeTemporary("ciruela-patch-");
    if (!made.ok) return voice.fail(made.code, made.detail, SYSEXIT.local);
    const folder = made.value;
    /** Stages and uploads the patch once. Returns the exit status, or null if the patch must be applied again. */
    const attempt = async (): Promise<number | null> => {
      const staged = await stagePuts(edited.value, expanded, folder, scans);
      if (!staged.ok) {
        const status = staged.code === "source" ? SYSEXIT.noInput : SYSEXIT.local;
        return voice.fail(staged.code, staged.detail, status);
      }
      if (staged.value !== null) return await rescan(staged.value);
      scans = 1;
      if (command.dryRun) return await dryRun(reading, edited.value, folder, voice);
      const missing = await stageForOld(command, reading, edited.value, folder);
      if (missing !== null) {
        const status = missing.code === "local_disk" ? SYSEXIT.local : SYSEXIT.unreachable;
        return voice.fail(missing.code, missing.detail, status);
      }
      const { index, origin, entryPoints } = reading;
      const source = {
        source: folder as RootName,
        base: edited.value.base,
        baseText: { text: reading.text, runs: edited.value.runs },
        newest: newestOf(origin),
        oldImage: index.image,
      };
      const ended = await replaceVersion(atServers(command, entryPoints), source, keys, {
        reporter: voice,
        redosLeft: left,
        arriving: origin.arriving?.image ?? null,
        change: { before: index, base: edited.value.base, directory: folder, trust: trust.value },
        rewriteReport: (report) => ofPatch(report, path, expanded),
      });
      if (!("by" in ended)) return ended.status;
      const message = supersededSentence(path, displayId(voice, ended.by));
      if (ended.kind === "superseded")
        return voice.fail("superseded", `${message}: run the command again, or use --redo`, SYSEXIT.again, {
          winner: ended.by,
        });
      // The winning version already contains our edits, so retry only to get confirmations. A rename must not be
      // applied twice.
      if (ended.isIn === true) expanded = { ...expanded, edits: [], entries: new Map() };
      left -= 1;
      voice.note(
        ended.isIn === true
          ? followedSentence(path, displayId(voice, ended.by))
          : `${message}: reapplying your change on top of it`,
      );
      return null;
    };
    const status = await leaveAfter(attempt, () => removeQuietly(folder));
    if (status !== null) return status;
  }
}

/** Returns the changes from the command line followed by those in the `--changes` file, or an error message. */
async function changesOf({ changes, changesFile }: PatchCommand): Promise<readonly Change[] | string> {
  if (changesFile === null) return changes;
  const name = `--changes ${quoted(changesFile)}`;
  try {
    const stream = changesFile === "-" ? process.stdin : streamOf(changesFile);
    const more = parseChanges(byteString(await buffer(stream)));
    if (!more.ok) return `${name}: ${more.detail}`;
    const note = noteInSources(more.value);
    return note === null ? [...changes, ...more.value] : `${name}: ${note}`;
  } catch (error) {
    return `${name} cannot be read (${errnoOf(error)}): give a readable file, or - for stdin`;
  }
}

async function dryRun({ index }: Base, { base }: Edited, folder: string, voice: Voice): Promise<number> {
  const staged = await indexOfDirectory(folder);
  if (!staged.ok) return voice.fail("source", staged.detail, SYSEXIT.local);
  const made = await sealTree(overlay(base, staged.value));
  tellDifferences(differencesBetween(index, made), voice);
  if (voice.terminal !== undefined) {
    const change = `from ${shortId(index.image)} to ${shortId(made.image)}`;
    const size = `${formatBytes(staged.value.totalBytes)} of local files`;
    voice.terminal.conclude([`Dry run: would change the version ${change} (${size}). Nothing was changed.`]);
    return SYSEXIT.ok;
  }
  const amount = `${counted(staged.value.totalBytes, "byte")} read from local files`;
  voice.note(
    `the version would change from ${index.image} to ${made.image}; ${amount}`,
    jsonObject("dry_run of patch", {
      image: made.image,
      old_image: index.image,
      bytes: staged.value.totalBytes,
    }),
  );
  return SYSEXIT.ok;
}

/**
 * Stages renamed, copied and newly executable files, because 0.6.12 servers request them from the client. Returns null
 * on success.
 */
async function stageForOld(
  command: PatchCommand,
  { index, text, entryPoints }: Base,
  { base, runs }: Edited,
  folder: string,
): Promise<Refused<"unreachable" | "local_disk"> | null> {
  const { path } = command;
  const files = requestedOf(base, index, runs);
  const before = { path, index, text, entryPoints };
  if (files.length === 0 || !(await areAllOld(before, command))) return null;
  try {
    const isRead = await copyFromVersion(before, command, (copy) =>
      stageRequested(base, files, folder, copy),
    );
    if (isRead) return null;
    return refused("unreachable", `${path}: unreachable: ${sentenceOf(READING_REASONS.unreachable)}`);
  } catch (error) {
    if (isOfWriting(error)) return refused("local_disk", temporarySentence(error));
    throw error;
  }
}

/**
 * Rewrites scan reports to name the destination path instead of the temporary directory, and adds the skipped and
 * private local files.
 */
function ofPatch(report: Report, source: string, { skipped, closed }: Expanded): Report {
  if (report.type === "scan") return { ...report, source };
  const odd = { skipped, closed: closed.slice(0, NAMES_MAX), closedCount: closed.length };
  return report.type === "scanned" ? { ...report, source, ...odd } : report;
}

function printChange(change: Change | undefined): string {
  if (change === undefined) return "a change";
  switch (change.kind) {
    case "put":
      return `put ${quoted(textOfPath(change.local))} ${quoted(textOfPath(change.path))}`;
    case "rename":
    case "copy":
      return `${change.kind} ${quoted(textOfPath(change.from))} ${quoted(textOfPath(change.to))}`;
    case "remove":
      return `remove ${quoted(textOfPath(change.path))}`;
    case "set_exec":
      return `${change.executable ? "set" : "clear"}-exec ${quoted(textOfPath(change.path))}`;
    default:
      return unreachable(change);
  }
}
