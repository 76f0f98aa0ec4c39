/** Changes of a mount that were left on this machine, and their upload. */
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

/** Changes that were not uploaded; null where there are none. `damaged`: there may be some, and the disk has lost what belongs to them. */
export async function changesIn(folder: MountFolder): Promise<Kept | "damaged" | null> {
  const found = folder.read();
  if (found?.record.isWritable === false) return null;
  try {
    if (found === null) return (readJournal(folder.changes)?.changes.length ?? 0) > 0 ? "damaged" : null;
    const index = await indexOfText(found.text);
    const draft = readDraft(index, folder.changes);
    // Changes that were undone after they were sent may be on the servers.
    return draft.isChanged || folder.sent.isOpen(index.image) ? { ...found, index, draft } : null;
  } catch {
    return "damaged";
  }
}

export function failDamaged(voice: Voice, written: string, folder: MountFolder): number {
  const todo = "copy any files that you need from that directory, then run `ciruela mount discard`";
  const what = `${quoted(written)} has changes in ${quoted(folder.path)} that cannot be read: ${todo}`;
  return voice.fail("changes_kept", what, SYSEXIT.local);
}

/** Where changes are that were not uploaded: without a mount the directory does not show them. */
export function keptSentence({ directory, folder }: Place, path: VPath): string {
  if (folder.isMounted()) return `your changes are kept in ${quoted(directory)}`;
  return `your changes are kept on this machine (to see them, mount ${path} at ${quoted(directory)} with --write)`;
}

/** `image`: that of the servers, which has the changes; null where there were none, or the upload has failed. */
export type Uploaded = { readonly status: number; readonly image: ImageId | null };

export async function uploadChanges(
  command: MountCommand & { readonly path: VPath },
  version: Version,
  voice: Voice,
  { directory, folder }: Place,
  keys: readonly SigningKey[],
  draft: Draft = readDraft(version.index, folder.changes),
): Promise<Uploaded> {
  const record = folder.read()?.record;
  const cacheBytes = record?.cacheBytes ?? 0;
  const { changes, sent } = folder;
  const kept = keptSentence({ directory, folder }, command.path);
  const fail = (code: Reason, message: string, status: number): Uploaded => {
    voice.trouble(code, `${message}; ${kept}`);
    return { status, image: null };
  };
  if (record?.unproved !== undefined) {
    const trust = await trustOf(command, command.path, keys);
    if (!trust.ok) return fail(trust.code, trust.detail, SYSEXIT.config);
    const refusal = await refusalOfMounted(command, record, trust.value, voice);
    if (refusal !== null) return fail("not_signed", refusal, SYSEXIT.data);
  }
  const mounted = { directory, kept, version, changes, draft, sent, cacheBytes };
  const end: CommitEnd = await commitChanges(command, mounted, voice, keys);
  return { status: end.status, image: end.kind === "made" ? end.image : null };
}
