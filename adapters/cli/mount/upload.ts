/** Reads a mount's uncommitted changes from its state directory, and uploads them. */
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import type { SigningKey } from "../../keys/private.ts";
import { type CommitEnd, commitChanges } from "../../mount/commit.ts";
import type { Draft } from "../../mount/draft.ts";
import type { MountFolder, MountRecord } from "../../mount/folder.ts";
import { readJournal } from "../../mount/tree/journal.ts";
import { readDraft } from "../../mount/tree/read-draft.ts";
import type { Version } from "../../mount/version.ts";
import { SYSEXIT } from "../exit.ts";
import type { Reason } from "../output/reasons.ts";
import type { Voice } from "../output/voice.ts";
import { quoted } from "../output/text.ts";
import type { MountCommand } from "./command.ts";
import { indexOfText } from "../steps/local-index.ts";
import type { Place } from "./run.ts";
import { refusalOfMounted } from "./signer.ts";
import { trustOf } from "../steps/trust.ts";

export type Kept = {
  readonly record: MountRecord;
  readonly text: Uint8Array;
  readonly index: PackedIndex;
  readonly draft: Draft;
};

/**
 * Returns the uncommitted changes, or null if there are none. Returns "damaged" if there may be changes but their files
 * are missing or corrupt.
 */
export async function changesIn(folder: MountFolder): Promise<Kept | "damaged" | null> {
  const found = folder.read();
  if (found?.record.isWritable === false) return null;
  try {
    if (found === null) return (readJournal(folder.changes)?.changes.length ?? 0) > 0 ? "damaged" : null;
    const index = await indexOfText(found.text);
    const draft = readDraft(index, folder.changes);
    // Even an unchanged tree needs a commit if changes were uploaded and then undone locally, since the servers may
    // have them.
    return draft.isChanged || folder.uploadLog.hasAttempts(index.image) ? { ...found, index, draft } : null;
  } catch {
    return "damaged";
  }
}

export function failDamaged(voice: Voice, written: string, folder: MountFolder): number {
  const todo = "copy any files that you need from that directory, then run `ciruela mount discard`";
  const what = `${quoted(written)} has changes in ${quoted(folder.path)} that cannot be read: ${todo}`;
  return voice.fail("changes_kept", what, SYSEXIT.local);
}

/**
 * Builds a message that tells the user where to find uncommitted changes, which are visible only while the directory is
 * mounted.
 */
export function keptSentence({ directory, stateDirectory: folder }: Place, path: VPath): string {
  if (folder.isMounted()) return `your changes are kept in ${quoted(directory)}`;
  return `your changes are kept on this machine (to see them, mount ${path} at ${quoted(directory)} with --write)`;
}

/**
 * The result of a commit. `image` is the deployed image that contains the changes, or null if there were none or the
 * upload failed.
 */
export type Uploaded = { readonly status: number; readonly image: ImageId | null };

export async function uploadChanges(
  command: MountCommand & { readonly path: VPath },
  version: Version,
  voice: Voice,
  { directory, stateDirectory: folder }: Place,
  keys: readonly SigningKey[],
  draft: Draft = readDraft(version.index, folder.changes),
): Promise<Uploaded> {
  const record = folder.read()?.record;
  const cacheBytes = record?.cacheBytes ?? 0;
  const { changes, uploadLog: sent } = folder;
  const kept = keptSentence({ directory, stateDirectory: folder }, command.path);
  const fail = (code: Reason, message: string, status: number): Uploaded => {
    voice.error(code, `${message}; ${kept}`);
    return { status, image: null };
  };
  if (record?.unproved !== undefined) {
    const trust = await trustOf(command, command.path, keys);
    if (!trust.ok) return fail(trust.code, trust.detail, SYSEXIT.config);
    const refusal = await refusalOfMounted(command, record, trust.value, voice);
    if (refusal !== null) return fail("not_signed", refusal, SYSEXIT.data);
  }
  const mounted = { directory, keptMessage: kept, version, changes, draft, uploadLog: sent, cacheBytes };
  const end: CommitEnd = await commitChanges(command, mounted, voice, keys);
  return { status: end.status, image: end.kind === "made" ? end.image : null };
}
