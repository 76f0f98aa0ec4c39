/**
 * Implements `ciruela sync --dry-run`: shows what would be uploaded, how much of it is new, and which version each
 * server has.
 */
import { differencesBetween } from "../../../kernel/index/difference.ts";
import { KIND_DIRECTORY, KIND_LINK, type PackedIndex } from "../../../kernel/index/packed.ts";
import { fileCount, hashOfBlock, kindOf, placeOfBlock } from "../../../kernel/index/view.ts";
import { type ClusterJob, SOURCE_EMPTY, type UploadJob } from "../../../kernel/client/uploader.ts";
import { keyProblems } from "../../keys/gather.ts";
import { readPipes } from "../../keys/piped.ts";
import type { ClusterOptions } from "../words/options.ts";
import { counted } from "../../plural.ts";
import { EXIT } from "../exit.ts";
import { indexOfDirectory } from "./local-index.ts";
import { jsonObject } from "../output/objects.ts";
import { fromOf, read, survey } from "./read.ts";
import { NO_TRUST } from "./trust.ts";
import { nameOfServer } from "../output/servers.ts";
import { nameOf } from "../output/sentences.ts";
import { renderSyncPreview } from "../output/terminal/sync-preview.ts";
import { formatBytes, quoted } from "../output/text.ts";
import { adviceOnRefusal, denialWords } from "../output/unreachable.ts";
import type { Voice } from "../output/voice.ts";

const READ_MS = 30_000;

type SyncCommand = ClusterOptions & { readonly uploads: readonly UploadJob[]; readonly allowEmpty: boolean };

/** Previews every upload without sending it, and returns an exit status with the same meaning as for a real upload. */
export async function dryRun(command: SyncCommand, voice: Voice): Promise<number> {
  await warnOfKeys(command, voice);
  let status: number = EXIT.ok;
  const indexes = new Map<string, PackedIndex>();
  for (const job of command.uploads) {
    const known = indexes.get(job.source);
    const index = known === undefined ? await indexOfDirectory(job.source, voice) : null;
    if (index?.ok === false) return voice.fail("source", index.detail, EXIT.destination);
    const own = known ?? index?.value;
    if (own === undefined) continue;
    indexes.set(job.source, own);
    for (const cluster of command.clusters) {
      if (await tellUpload(command, job, cluster, own, voice)) continue;
      const about = nameOf({ cluster: cluster.name, path: job.path });
      const advice = adviceOnRefusal() ?? "check the host and port";
      status = voice.fail("unreachable", `${about}: no server responded: ${advice}`, EXIT.upload);
    }
  }
  return status;
}

/** Warns about key problems that would make the real upload fail. A dry run needs no key, so it continues. */
async function warnOfKeys({ identityFiles, identityVariables }: SyncCommand, voice: Voice): Promise<void> {
  await readPipes(identityFiles);
  for (const problem of await keyProblems(
    { files: identityFiles, variables: identityVariables },
    process.env,
  )) {
    const message = `the upload would fail: ${problem}`;
    voice.note(`warning: ${message}`, jsonObject("warning", { reason: "unusable_key", message }));
  }
}

/** Prints the preview of one upload to one cluster. Returns false if no server responded. */
async function tellUpload(
  command: SyncCommand,
  job: UploadJob,
  cluster: ClusterJob,
  index: PackedIndex,
  voice: Voice,
): Promise<boolean> {
  const { path, source, mode } = job;
  const { name } = cluster;
  const from = fromOf(command, READ_MS, cluster);
  const servers = await survey(path, from);
  const there = await read(path, { kind: "index" }, from, NO_TRUST);
  const old = there.ok ? there.index : null;
  const counts = countsOf(index);
  const fresh = freshBytes(index, old);
  const changed = old === null ? null : differencesBetween(old, index).length;
  const about = nameOf({ cluster: name, path });
  const isRefused =
    mode === "replace" &&
    !command.allowEmpty &&
    fileCount(index) === 0 &&
    (old === null ? 0 : fileCount(old)) > 0;
  // A server that denies read access still counts as reachable, because the user's key may be allowed to upload.
  const hasResponded = servers.some(({ answered, denial }) => answered || denial === "may_not_read");
  if (voice.terminal !== undefined) {
    const label = voice.terminal.labelOf({ cluster: name, path });
    const sizes = { files: counts.files, bytes: index.totalBytes, newBytes: fresh };
    const preview = { ...sizes, source, label, image: index.image, needsAllowEmpty: isRefused, servers };
    if (hasResponded) voice.terminal.conclude(renderSyncPreview(preview));
    return hasResponded;
  }
  const refusal = isRefused
    ? "; the source has no files but the current version does, so the upload needs --allow-empty"
    : "";
  const files = `${counted(counts.files, "file")}, ${formatBytes(index.totalBytes)}, ${formatBytes(fresh)} of it new${refusal}`;
  const line = `${about}: would ${mode === "replace" ? "replace the current version with" : "deploy"} ${quoted(source)}: ${files}`;
  const object = jsonObject("dry_run of sync", {
    cluster: name,
    path,
    source,
    mode,
    image: index.image,
    ...counts,
    ...(isRefused ? { reason: SOURCE_EMPTY } : {}),
    bytes: index.totalBytes,
    new_bytes: fresh,
    present: old?.image ?? null,
    entries_changed: changed,
    hosts: servers.map(({ address, hostname, answered, denial, holdings }) => ({
      address,
      hostname,
      answered: answered || denial === "may_not_read",
      image: holdings[0]?.image ?? null,
      state: holdings[0]?.state ?? null,
    })),
  });
  voice.data(line, object);
  for (const server of servers) {
    const [holding] = server.holdings;
    const has = !server.answered
      ? server.denial === null
        ? "unreachable"
        : denialWords(server.denial)
      : holding === undefined
        ? "has no version at this path"
        : `has ${holding.image}`;
    voice.data(
      `  ${nameOfServer(server)}  ${holding?.image === index.image ? "already has this version" : has}`,
      null,
    );
  }
  return hasResponded;
}

function countsOf(index: PackedIndex): { files: number; directories: number; links: number } {
  const counts = { files: 0, directories: 0, links: 0 };
  for (let at = 0; at < index.entryCount; at++) {
    const kind = kindOf(index, at);
    if (kind === KIND_DIRECTORY) counts.directories += 1;
    else if (kind === KIND_LINK) counts.links += 1;
    else counts.files += 1;
  }
  return counts;
}

/** Returns the total size of the distinct blocks that the current image does not have. */
function freshBytes(index: PackedIndex, old: PackedIndex | null): number {
  const known = new Set<string>();
  for (let block = 0; block < (old?.blockCount ?? 0); block++)
    if (old !== null) known.add(hashOfBlock(old, block));
  let bytes = 0;
  for (let block = 0; block < index.blockCount; block++) {
    const hash = hashOfBlock(index, block);
    if (known.has(hash)) continue;
    known.add(hash);
    bytes += placeOfBlock(index, block).length;
  }
  return bytes;
}
