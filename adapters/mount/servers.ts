/** The cluster operations that committing a mount's changes needs, behind an interface that tests can replace. */
import { join, resolve } from "node:path";
import { releasesAt } from "../../kernel/client/releases.ts";
import { isOnHalf, replacedAt, wasOnHalf } from "../../kernel/client/settle.ts";
import type { Run } from "../../kernel/client/uploader.ts";
import type { ImageId, VPath } from "../../kernel/ids.ts";
import type { IndexBody } from "../../kernel/index/builder.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { requestedOf } from "../../kernel/index/requested.ts";
import type { Report } from "../../kernel/report.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { byteString } from "../../kernel/text.ts";
import { refusalOfRead } from "../cli/steps/build-on.ts";
import { type Printed, printTree } from "../cli/steps/local-index.ts";
import { atServers, readForChange, readingSentence, survey } from "../cli/steps/read.ts";
import { replaceVersion, type Replaced } from "../cli/steps/replace-version.ts";
import { leaveAfter } from "../cli/steps/temporary.ts";
import { scopeOf, trustOf } from "../cli/steps/trust.ts";
import { areAllOld, copyFromVersion } from "../cli/steps/version-blocks.ts";
import { EXIT_OF_READING, SYSEXIT } from "../cli/exit.ts";
import { newestOf } from "../cli/output/origin.ts";
import type { Reason } from "../cli/output/reasons.ts";
import type { Voice } from "../cli/output/voice.ts";
import type { ClusterOptions } from "../cli/words/options.ts";
import { ErrnoError } from "../disk/libc.ts";
import type { SigningKey } from "../keys/private.ts";
import { removeQuietly } from "../os-error.ts";
import type { Storage } from "../port.ts";
import { localBlocks, withBlocksIn } from "./client-blocks.ts";

const READ_MS = 60_000;

export type CommitOptions = ClusterOptions & {
  readonly path: VPath;
  /** How many times the changes may be reapplied on top of a newer version. */
  readonly redo: number;
  /** True if the user allows an upload that contains no files. */
  readonly allowEmpty: boolean;
};

/** The version on the servers that an upload will replace. */
export type Present = {
  readonly index: PackedIndex;
  /** The time that our signature must be later than, in milliseconds since the Unix epoch. */
  readonly newest?: number;
  /** Another version that the servers are currently downloading. */
  readonly arriving: ImageId | null;
  /** Servers that have this version. Defaults to the entry points that the user named. */
  readonly entryPoints?: readonly string[];
};

export type Trouble = { readonly code: Reason; readonly message: string; readonly status: number };

export type Replacing = {
  readonly tree: IndexBody;
  readonly printed: Printed;
  readonly runs: readonly Run[];
  readonly there: Present;
};

export type Servers = {
  /**
   * Reads the newest version's index.
   * @param ahead  if not empty, the servers to query instead of the entry points
   */
  newest(ahead: readonly string[]): Promise<Present | Trouble>;
  /** Returns the servers that have a different image, or an empty list if they are fewer than half. */
  replacedAt(image: ImageId): Promise<readonly string[]>;
  /** Returns true if one of these images reached half of the servers and was not rolled back. */
  wasCommitted(images: readonly ImageId[]): Promise<boolean>;
  /** Returns true if at least half of the servers have the image, so that its upload counts as successful. */
  isOnHalf(image: ImageId): Promise<boolean>;
  /**
   * Uploads a tree as a conditional replace.
   * @param left  how many more times the changes may be reapplied on top of a newer version
   */
  replace(next: Replacing, left: number): Promise<Replaced>;
};

export type FromHere = {
  /** The directory that stores the mount's local changes. */
  readonly changes: string;
  readonly reporter: Voice;
  readonly keys: readonly SigningKey[];
  /** Wraps the storage port from which the upload reads its blocks. */
  readonly storage: (disk: Storage) => Storage;
  /** Adapts a report before it is displayed to the user. */
  readonly adaptReport: (report: Report) => Report;
};

export function serversOf(
  options: CommitOptions,
  { changes, reporter: voice, keys, storage, adaptReport: shown }: FromHere,
): Servers {
  const { path, port, clusters } = options;
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const look = (): ReturnType<typeof survey> => survey(path, { port, entryPoints, deadlineMs: READ_MS });
  return {
    async newest(ahead) {
      const trust = await trustOf(options, path, keys);
      if (!trust.ok) return { code: "keys", message: trust.detail, status: SYSEXIT.config };
      const asked = ahead.length > 0 ? atServers(options, ahead) : options;
      const reading = await readForChange(asked, { kind: "index" }, trust.value, voice);
      if (!reading.ok) {
        const { code } = reading;
        return { code, message: readingSentence(path, reading), status: EXIT_OF_READING[code] };
      }
      const { index, origin } = reading;
      const message = await refusalOfRead(scopeOf(options, path), reading, trust.value, voice);
      if (message !== null) return { code: "not_signed", message, status: SYSEXIT.data };
      const arriving = origin.arriving?.image ?? null;
      return { index, newest: newestOf(origin), arriving, entryPoints: reading.entryPoints };
    },
    isOnHalf: async (image) => isOnHalf(await look(), image),
    replacedAt: async (image) => replacedAt(await look(), image),
    async wasCommitted(images) {
      const all = await look();
      const { versions } = releasesAt(all.filter(({ answered }) => answered));
      return versions.some(
        ({ image, isTakenBack }) => images.includes(image) && !isTakenBack && wasOnHalf(all, image),
      );
    },
    async replace({ tree, printed, runs, there }, left) {
      const { index, newest, arriving } = there;
      const given = join(changes, GIVEN);
      const own = atServers(options, there.entryPoints ?? entryPoints);
      const prepared = { tree, runs: await withRequested(tree, runs, there, own, given) };
      const source = { source: resolve(changes) as RootName, prepared, oldImage: index.image };
      return leaveAfter(
        () =>
          replaceVersion(own, { ...source, ...(newest === undefined ? {} : { newest }) }, keys, {
            reporter: voice,
            redosLeft: left,
            arriving,
            storage: (disk) => withPrinted(storage(disk), tree, printed),
            rewriteReport: shown,
          }),
        () => removeQuietly(given),
      );
    },
  };
}

/** Name of a temporary file in the changes directory that holds blocks downloaded from the version being replaced. */
const GIVEN = "given";

/**
 * Downloads unchanged blocks in advance if all servers run 0.6.12, which requests every block of a changed file from
 * the client.
 */
async function withRequested(
  tree: IndexBody,
  runs: readonly Run[],
  { index }: Present,
  options: CommitOptions,
  file: string,
): Promise<readonly Run[]> {
  const blocks = requestedOf(tree, index).flatMap((each) => each.blocks);
  const local = localBlocks(runs);
  const missing = blocks.filter(({ block }) => !local.has(block));
  const entryPoints = options.clusters[0]?.entryPoints ?? [];
  const before = { path: options.path, index, entryPoints };
  if (missing.length === 0 || !(await areAllOld(before, options))) return runs;
  const { text } = await printTree(index);
  const numbers = missing.map((each) => each.before);
  const isRead = await copyFromVersion({ ...before, text }, options, (copy) => copy(file, numbers));
  if (!isRead) throw new ErrnoError("EIO");
  return withBlocksIn(
    runs,
    missing.map(({ block }) => block),
    byteString(Buffer.from(`/${GIVEN}`)),
    tree.blockBytes,
  );
}

/**
 * Wraps a storage port to reuse the already encoded index. Encoding an index of a million files again would take
 * seconds.
 */
function withPrinted(disk: Storage, tree: IndexBody, printed: Printed): Storage {
  return {
    run(request, done) {
      if (request.kind !== "seal_index" || request.tree !== tree) return disk.run(request, done);
      setImmediate(done, { ok: true, value: { kind: "sealed", ...printed } });
    },
  };
}
