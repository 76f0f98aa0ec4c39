/**
 * Suggests `retain` when a deployment without it deletes scripts or style sheets with hashed names.
 *
 * The hint needs the index of the replaced version. It is read during the upload, only if the source itself has such
 * files, and the deployment never waits for it.
 */
import type { DirectoryUpload } from "../../../kernel/client/deployment/request.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { baseNameOf, findLeaf, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { pluralise } from "../../plural.ts";
import type { Storage } from "../../runtime/ports.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { printable, shellQuote, textOfPath } from "../report/text-formatting.ts";
import type { UploadSettings } from "../settings.ts";

/** For a larger source, downloading the index would slow the deployment down. */
const ENTRIES_MAX = 20_000;
const READ_TIMEOUT_MS = 10_000;

/** Returns true for the names that bundlers generate, such as `index-BxK3_a9Q.js` or `main.3f2a9c1b.chunk.css`. */
export function looksHashed(name: string): boolean {
  const hash = /.[.-]([\w-]{8}|[0-9a-f]{9,32})(?:\.chunk|\.min)?\.(?:m?js|css)$/.exec(name)?.[1] ?? "";
  // Unlike a word or a date, a hash mixes capital letters or hexadecimal letters with other characters.
  return /.[A-Z]|^[A-Z].*\d./.test(hash) || /^(?=.*\d)(?=.*[a-f])[0-9a-f]+$/.test(hash);
}

function hashedFilesOf(tree: IndexBody): readonly ByteString[] {
  const entries = Array.from(tree.kinds.keys()).filter((entry) => looksHashed(baseNameOf(tree, entry)));
  return entries.map((entry) => pathOf(tree, entry));
}

type TreePair = { readonly older: IndexBody; readonly newer: IndexBody };

export type RetainHint = {
  /** Wraps the uploader's storage, to see each source as soon as it has been walked. */
  readonly observe: (disk: Storage) => Storage;
  /** Stops any read, and prints the hint if the deployment has deleted such files. */
  finish(hasSucceeded: boolean): void;
};

export function createRetainHint(
  jobs: readonly DirectoryUpload[],
  settings: UploadSettings,
  reporter: Reporter,
): RetainHint {
  const stop = new AbortController();
  let isReading = false;
  let found = null as (TreePair & { readonly path: VPath }) | null;

  async function compare(job: DirectoryUpload, tree: IndexBody): Promise<void> {
    const { readImage, readSourceOf } = await import("../read/read-image.ts");
    const { NO_TRUST } = await import("../trust/trusted-keys.ts");
    const from = { ...readSourceOf(settings, READ_TIMEOUT_MS), asksOthers: false };
    const read = await readImage(job.path, { kind: "index" }, from, NO_TRUST, { stop: stop.signal });
    if (read.ok) found = { path: job.path, older: read.index, newer: tree };
  }

  function inspect(root: string, tree: IndexBody): void {
    const job = jobs.find(({ source, mode }) => source === root && mode === "replace");
    if (isReading || job === undefined || tree.entryCount > ENTRIES_MAX || hashedFilesOf(tree).length === 0)
      return;
    isReading = true;
    compare(job, tree).catch(() => {}); // The upload reports any problem with the servers or the keys.
  }

  return {
    observe: (disk) => ({
      run: (request, done) =>
        disk.run(request, (result) => {
          if (request.kind === "walk" && result.ok && "tree" in result.value)
            inspect(request.root, result.value.tree);
          done(result);
        }),
    }),
    finish(hasSucceeded) {
      stop.abort();
      if (hasSucceeded && found !== null) suggestRetain(reporter, found.path, found, "deleted");
    },
  };
}

/** Prints the hint if the older tree has hashed files that the newer one does not. */
export function suggestRetain(
  reporter: Reporter,
  path: VPath,
  { older, newer }: TreePair,
  verb: "deleted" | "would delete",
): void {
  const deleted = hashedFilesOf(older).filter((file) => findLeaf(newer, file) < 0);
  const [first] = deleted;
  if (first === undefined) return;
  const name = textOfPath(first).slice(1);
  const pattern = name.includes("/")
    ? `${name.slice(0, name.indexOf("/"))}/**`
    : `*${name.slice(name.lastIndexOf("."))}`;
  const message = `${printable(path)}: this deployment ${verb} ${pluralise(deleted.length, "file")} with a hashed name, such as ${printable(name)}, which open pages may still request; to keep such files for a day, add --retain ${printable(shellQuote(pattern))}`;
  printWarning(reporter, { reason: "assets_deleted", message, path }, "note");
}
