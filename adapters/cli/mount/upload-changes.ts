/** Reads a mount's uncommitted changes from its state directory, and uploads them. */
import { existsSync } from "node:fs";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { failWithReason } from "../output/failures.ts";
import { commitChanges } from "./commit/commit.ts";
import type { Draft } from "../../mount/commit/draft.ts";
import type { MountStateDirectory, MountRecord } from "../../mount/lifecycle/state-directory.ts";
import { readJournal } from "../../mount/tree/journal/journal.ts";
import { readDraft } from "../../mount/tree/journal/read-draft.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import { SYSEXIT, type SysexitReason, SYSEXIT_BY_REASON } from "../session/exit-status.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { type CommitOutcome, failCommit } from "./commit/run-commit.ts";
import type { MountCommand } from "./options.ts";
import { surveyFailedUploads } from "../../client/upload/post-upload-queries.ts";
import { parseTrustedIndex } from "../../client/local/local-index.ts";
import type { MountLocation } from "./subcommand-setup.ts";
import { checkMountedSigner } from "./verify-signer.ts";
import { loadTrustPolicy } from "../../client/trust/trusted-keys.ts";

export type UncommittedChanges = {
  readonly record: MountRecord;
  readonly text: Uint8Array;
  readonly index: PackedIndex;
  readonly draft: Draft;
};

/**
 * Returns the uncommitted changes, or null if there are none. Returns "damaged" if there may be changes but their files
 * are missing or corrupt.
 */
export async function readUncommittedChanges(
  stateDirectory: MountStateDirectory,
): Promise<UncommittedChanges | "damaged" | null> {
  const found = stateDirectory.read();
  if (found?.record.isWritable === false) return null;
  try {
    if (found === null)
      return (readJournal(stateDirectory.changes)?.changes.length ?? 0) > 0 ? "damaged" : null;
    const index = await parseTrustedIndex(found.text);
    const draft = readDraft(index, stateDirectory.changes);
    // A tree that equals the mounted version still needs a commit if an earlier upload was attempted, because the
    // servers may have changes that the user has since undone locally.
    return draft.isChanged || stateDirectory.uploadLog.hasAttempts(index.image)
      ? { ...found, index, draft }
      : null;
  } catch {
    return "damaged";
  }
}

export function failDamagedChanges(
  reporter: Reporter,
  mountPoint: string,
  stateDirectory: MountStateDirectory,
): number {
  if (!existsSync(stateDirectory.path))
    return failWithReason(
      reporter,
      "local_disk",
      `${quoted(stateDirectory.path)} is not accessible: check HOME, or set XDG_STATE_HOME to another directory`,
    );
  const remedy = "copy any files that you need from that directory, then run `ciruela mount discard`";
  const message = `${quoted(mountPoint)} has changes in ${quoted(stateDirectory.path)} that cannot be read: ${remedy}`;
  return reporter.fail("changes_kept", message, SYSEXIT.local);
}

/**
 * Builds a message that tells the user where to find uncommitted changes, which are visible only while the directory is
 * mounted.
 */
export function formatChangesLocation({ directory, stateDirectory }: MountLocation, path: VPath): string {
  if (stateDirectory.isMounted()) return `your changes are kept in ${quoted(directory)}`;
  return `your changes are kept on this machine (to see them, mount ${path} at ${quoted(directory)} with --write)`;
}

export async function uploadMountChanges(
  command: MountCommand & { readonly path: VPath },
  version: VersionReader,
  reporter: Reporter,
  { directory, stateDirectory }: MountLocation,
  keys: readonly SigningKey[],
  draft: Draft = readDraft(version.index, stateDirectory.changes),
): Promise<CommitOutcome> {
  const record = stateDirectory.read()?.record;
  const cacheBytes = record?.cacheBytes ?? 0;
  const { changes, uploadLog } = stateDirectory;
  const keptMessage = formatChangesLocation({ directory, stateDirectory }, command.path);
  const fail = (code: SysexitReason, message: string): CommitOutcome =>
    failCommit(reporter, code, `${message}; ${keptMessage}`, SYSEXIT_BY_REASON[code]);
  if (record?.unproved !== undefined) {
    const trust = await loadTrustPolicy(command, command.path, keys);
    if (!trust.ok) return fail(trust.code, trust.detail);
    const ifRevoked = command.oldImage === null ? "defer" : "warn";
    const refusal = await checkMountedSigner(command, record, trust.value, reporter, ifRevoked);
    if (refusal !== null) return fail("not_signed", refusal);
  }
  const mounted = { directory, keptMessage, version, changes, draft, uploadLog, cacheBytes };
  const result = await commitChanges(command, mounted, reporter, keys);
  if (result.status !== SYSEXIT.ok) await surveyFailedUploads(reporter, command);
  return result;
}
