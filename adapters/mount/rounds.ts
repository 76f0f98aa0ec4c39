/**
 * Replaces the version on the servers with a mount's changed tree. If the servers no longer have the mounted version,
 * the changes are first merged with the newer one.
 *
 *   logged -> uploading <-> polling the servers -> made | superseded (-> merge and retry, with --redo) | conflict
 *
 * Every attempt is logged before it starts. If its outcome is unknown, the next commit merges with whatever the servers
 * have by then.
 */
import type { ImageId } from "../../kernel/ids.ts";
import { mergeTrees } from "../../kernel/index/merge.ts";
import type { ByteString } from "../../kernel/text.ts";
import { type Printed, printTree } from "../cli/steps/local-index.ts";
import { SYSEXIT } from "../cli/exit.ts";
import { jsonObject } from "../cli/output/objects.ts";
import { READING_REASONS, type Reason, sentenceOf } from "../cli/output/reasons.ts";
import { supersededSentence } from "../cli/output/sentences.ts";
import { printable, quoted, textOfPath } from "../cli/output/text.ts";
import type { ErrorDetails, Voice } from "../cli/output/voice.ts";
import type { ChangedTree } from "./changed-tree.ts";
import { isSameTree, runsIn, withMovedBlocks } from "./client-blocks.ts";
import type { Draft } from "./draft.ts";
import type { Sent, SentNotes } from "./sent.ts";
import type { CommitOptions, Replacing, Servers } from "./servers.ts";
import type { Version } from "./version.ts";

const PATHS_MAX = 10; // Maximum number of conflicting paths to list.

export type Mounted = {
  /** The mount point, for use in messages. */
  readonly directory: string;
  /** A sentence for messages that tells the user where the changes are kept until they are uploaded. */
  readonly keptMessage: string;
  /** The mounted version, which supplies the rest of partly modified blocks. */
  readonly version: Version;
  /** The directory that stores the mount's local changes. */
  readonly changes: string;
  readonly draft: Draft;
  readonly uploadLog: SentNotes;
  /** Size limit of the local block cache. */
  readonly cacheBytes: number;
};

/** The outcome of a commit. With `made`, the changes are in `image` on the servers; otherwise they remain local. */
export type CommitEnd =
  | { readonly kind: "made"; readonly status: 0; readonly image: ImageId }
  /** There was nothing to upload. */
  | { readonly kind: "unchanged"; readonly status: 0 }
  | { readonly kind: "failed"; readonly status: number };

export async function upload(
  options: Pick<CommitOptions, "path" | "redo">,
  mounted: Mounted,
  own: ChangedTree & { readonly printed: Printed },
  servers: Servers,
  voice: Voice,
): Promise<CommitEnd> {
  const { path } = options;
  const { directory, keptMessage: kept, version } = mounted;
  const superseded = (winner: ImageId): CommitEnd => {
    const todo = "to reapply them on top of it, run `ciruela mount commit --redo`";
    const message = `${supersededSentence(path, winner)}: ${kept}; ${todo}`;
    return failed(voice, "superseded", message, SYSEXIT.again, { winner });
  };
  const tellRedo = (winner: ImageId): void =>
    voice.note(`${supersededSentence(path, winner)}: reapplying your changes on top of it`);
  const { image } = version.index;
  const known = await mounted.uploadLog.read(image);
  const noted = mounted.uploadLog.begin(image, own.printed);
  const isOurs = new Set([image, ...known.flatMap(({ images }) => images)]);
  // Check whether most servers have moved on. A lagging server would accept our upload, which would undo the newer
  // version.
  let ahead = await servers.replacedAt(image);
  // Also merge if an earlier upload attempt may have reached the servers.
  let isMerged = known.length > 0 || ahead.length > 0;
  for (let left = options.redo; ; left--) {
    let next: Replacing = {
      tree: own.tree,
      printed: own.printed,
      runs: withMovedBlocks(own.tree, version.index, own, runsIn(own.tree, own)),
      there: { index: version.index, arriving: null },
    };
    if (isMerged) {
      const present = await servers.newest(ahead);
      if ("message" in present)
        return failed(voice, present.code, `${present.message}; ${kept}`, present.status);
      const { index } = present;
      if (!isOurs.has(index.image) && left <= 0) return superseded(index.image);
      if (!isOurs.has(index.image) && left === options.redo) tellRedo(index.image);
      if (index.hashName !== own.tree.hashName || index.blockBytes !== own.tree.blockBytes)
        return failed(
          voice,
          "unsupported",
          `${path}: ${sentenceOf(READING_REASONS.unsupported)}`,
          SYSEXIT.data,
        );
      const sent = [];
      for (const each of known)
        sent.push({ tree: each.index, wasCommitted: await wasThere(index.image, image, each, servers) });
      const merged = mergeTrees(version.index, own.tree, index, sent);
      if (!merged.ok) return conflict(voice, path, kept, merged.conflicts);
      const { tree } = merged;
      const isThere = isSameTree(tree, index);
      if (isThere && (await servers.isOnHalf(index.image))) {
        noted.add(index.image);
        voice.note(`the servers already have the contents of ${quoted(directory)}: nothing was uploaded`);
        return { kind: "made", status: SYSEXIT.ok, image: index.image };
      }
      const runs = withMovedBlocks(tree, version.index, own, runsIn(tree, own));
      if (isThere) voice.note("fewer than half of the servers have the changes: uploading them again");
      // The other servers still have the mounted version, so the conditional replace must name that version.
      const there = isThere ? { ...present, index: version.index } : present;
      next = { tree, printed: await printTree(tree), runs, there };
    }
    noted.add(next.printed.index.image); // Log the attempt before anything is sent.
    const ended = await servers.replace(next, left);
    if (!("by" in ended)) {
      const { status, image: made } = ended;
      if (status === SYSEXIT.ok && made !== null) return { kind: "made", status, image: made };
      // The cause of the failure has already been reported.
      voice.note(kept, jsonObject("error", { reason: "text_kept", message: kept }));
      return { kind: "failed", status };
    }
    noted.drop(next.printed.index.image);
    if (ended.kind === "superseded") return superseded(ended.by);
    tellRedo(ended.by);
    [isMerged, ahead] = [true, []];
  }
}

/**
 * Returns true if an earlier upload became the current version or an ancestor of it. That is impossible if the servers
 * still have the mounted version.
 */
async function wasThere(
  now: ImageId,
  before: ImageId,
  { images, hasArrived }: Sent,
  servers: Servers,
): Promise<boolean> {
  if (images.includes(now)) return true;
  return now !== before && (hasArrived || (await servers.wasCommitted(images)));
}

function conflict(voice: Voice, path: string, kept: string, paths: readonly ByteString[]): CommitEnd {
  const more = paths.length > PATHS_MAX ? ", ..." : "";
  const names = paths
    .slice(0, PATHS_MAX)
    .map((each) => quoted(textOfPath(each === "" ? ("/" as ByteString) : each)));
  const what = `another deployment changed the same files or directories: ${names.join(", ")}${more}`;
  const todo = "copy these files elsewhere, run `ciruela mount discard` and make your changes again";
  return failed(
    voice,
    "conflict",
    `${printable(path)}: ${what}; ${kept}. To continue, ${todo}`,
    SYSEXIT.data,
  );
}

export function failed(
  voice: Voice,
  code: Reason,
  message: string,
  status: number,
  more: ErrorDetails = {},
): CommitEnd {
  return { kind: "failed", status: voice.fail(code, message, status, more) };
}
