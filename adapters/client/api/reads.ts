/** The library's calls that only read. */
import { filterTrustedVersions } from "../../../kernel/client/deployment/history.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { ReadResult, ReadTarget } from "../../../kernel/client/read/reader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { entryOf } from "../../../kernel/core/index/accessors.ts";
import { readBaseVersion } from "../../../kernel/client/update/read-base.ts";
import { CHANGE_LABELS, diffVersions, type EntryChange } from "../read/version-diff.ts";
import {
  explainUntrustedVersion,
  fetchVersionHistory,
  findVersionByPrefix,
  historyError,
  readVersionIndex,
} from "../read/version-history.ts";
import { formatReadError } from "../read/read-errors.ts";
import { listVersions } from "../read/list-versions.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { quoted, textOfPath } from "../report/text-formatting.ts";
import { surveyStatus } from "../read/read-image.ts";
import { queryPerformers } from "../update/cluster-tasks.ts";
import { runUpdateRoutine } from "../update/run-routine.ts";
import { Call, serverOf } from "./call.ts";
import { CiruelaError, unwrap } from "./error.ts";
import { decodeContent, directoryArgument } from "./arguments.ts";
import { recordOf } from "./records.ts";
import type * as api from "./declarations.d.ts";

export async function readFile(
  call: Call,
  path: VPath,
  file: ByteString,
  options: api.ReadOptions & { readonly binary?: boolean },
): Promise<api.Content> {
  const read = await readVersion(call, path, { kind: "file", file, mustExist: true }, options);
  return decodeContent(read.file?.bytes ?? new Uint8Array(), file, options);
}

export async function listEntries(call: Call, path: VPath, options: api.ReadOptions): Promise<api.Listing> {
  const { index } = await readVersion(call, path, { kind: "index" }, options);
  return { image: index.image, entries: entriesOf(index) };
}

export function entriesOf(index: IndexBody): readonly api.Entry[] {
  return Array.from({ length: index.entryCount - 1 }, (_, at): api.Entry => {
    const entry = entryOf(index, at + 1); // The first entry is the root.
    const named = { ...entry, path: textOfPath(entry.path) };
    return named.kind === "link" ? { ...named, target: textOfPath(named.target) } : named;
  });
}

export async function readVersion(
  call: Call,
  path: VPath,
  wanted: ReadTarget,
  { version }: api.ReadOptions,
): Promise<Extract<ReadResult, { ok: true }>> {
  const [source, trust] = [{ ...call.settings, path }, await call.trustPolicy(path)];
  const readNewest = (): Promise<ReadResult> =>
    runUpdateRoutine(
      readBaseVersion(source, { wanted, readMs: source.deadlineMs, waitMs: 0 }),
      queryPerformers(source, () => trust, call.settings.entryPoints),
    );
  const readKept = async (prefix: string): Promise<ReadResult> => {
    const history = unwrap(await fetchVersionHistory(source, trust, call.reporter));
    const found = unwrap(await findVersionByPrefix(history, prefix, source, call.reporter));
    if (filterTrustedVersions([found], trust).length === 0)
      unwrap(historyError(source, "not_signed", explainUntrustedVersion(found, trust)));
    return readVersionIndex(source, found, wanted);
  };
  const read = await (version === undefined ? readNewest() : readKept(version.toLowerCase()));
  if (read.ok) return read;
  const where = wanted.kind === "file" ? `${path} ${quoted(textOfPath(wanted.file))}` : path;
  throw new CiruelaError(read.code, formatReadError(where, read, source.access.diagnostics));
}

export async function readStatus({ settings }: Call, pathText: unknown): Promise<api.ServerStatus[]> {
  const path = pathText === undefined ? null : directoryArgument(pathText);
  const servers = await surveyStatus(path, settings);
  if (!servers.ok)
    throw new CiruelaError(
      servers.code,
      formatReadError(path ?? "status", servers, settings.access.diagnostics),
    );
  return servers.value.map((server) => ({
    ...serverOf(server),
    state: server.answered ? "up" : server.denial === null ? "unreachable" : "refused",
    versions: server.holdings.map(({ path, image, state, since, isVerifying }) => ({
      path,
      image,
      state: isVerifying ? "downloading" : state,
      signed: since === "" ? null : new Date(since),
    })),
    problems: server.problems.map(({ about, what }) => `${about}: ${what}`),
  }));
}

export async function readHistory(call: Call, path: VPath): Promise<api.HistoryEntry[]> {
  const { entries } = unwrap(
    await listVersions({ ...call.settings, path }, await call.trustPolicy(path), call.reporter),
  );
  return entries.map((entry) => ({
    image: entry.image,
    current: entry.isPresent,
    signed: new Date(entry.timestamp),
    key: entry.key === null ? null : printPublicKey(entry.key),
    keyComment: entry.comment,
    revoked: entry.isRevoked,
    cancelled: entry.isTakenBack,
    rejected: entry.wasRejected,
    afterFailed: entry.afterFailed,
    servers: entry.servers[0],
    changes: entry.changes,
    ...recordOf(entry.annotations),
  }));
}

export async function readDiff(call: Call, path: VPath, { from, to }: api.DiffOptions): Promise<api.Diff> {
  const settings = {
    ...call.settings,
    path,
    from: from?.toLowerCase() ?? null,
    to: to?.toLowerCase() ?? null,
  };
  const { older, newer, changes } = unwrap(
    await diffVersions(settings, await call.trustPolicy(path), call.reporter),
  );
  return { from: older.image, to: newer.image, changes: changesOf(changes) };
}

export function changesOf(changes: readonly EntryChange[]): api.Diff["changes"] {
  return changes.map((each) => ({
    kind: CHANGE_LABELS[each.kind],
    path: textOfPath(each.path),
    oldSize: each.before,
    size: each.after,
  }));
}
