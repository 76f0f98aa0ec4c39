/** What a commit of changes asks of the servers of a cluster. */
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
  /** How often the changes may be put on top of a newer version. */
  readonly redo: number;
  /** The user agrees to an upload without files. */
  readonly allowEmpty: boolean;
};

/** The version that the next one takes the place of. */
export type Present = {
  readonly index: PackedIndex;
  /** Its signature, in milliseconds since 1970. */
  readonly newest?: number;
  /** Another version that servers are downloading. */
  readonly arriving: ImageId | null;
  /** Servers that have it; without them those that the user has named. */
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
  /** @param ahead  are asked in place of the named servers */
  newest(ahead: readonly string[]): Promise<Present | Trouble>;
  /** Servers with another image; none unless they are at least half. */
  replacedAt(image: ImageId): Promise<readonly string[]>;
  /** Whether one of these images was on half of the servers, and nothing has taken it back. */
  had(images: readonly ImageId[]): Promise<boolean>;
  /** Whether so many servers have an image that its upload would count. */
  isOnHalf(image: ImageId): Promise<boolean>;
  /** @param left  how often the changes may still be put on top of a newer version */
  replace(next: Replacing, left: number): Promise<Replaced>;
};

export type FromHere = {
  /** The folder of changes. */
  readonly changes: string;
  readonly voice: Voice;
  readonly keys: readonly SigningKey[];
  /** Where the blocks are. */
  readonly storage: (disk: Storage) => Storage;
  /** A report as the user sees it. */
  readonly shown: (report: Report) => Report;
};

export function serversOf(
  options: CommitOptions,
  { changes, voice, keys, storage, shown }: FromHere,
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
    async had(images) {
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
            voice,
            left,
            arriving,
            storage: (disk) => withPrinted(storage(disk), tree, printed),
            shown,
          }),
        () => removeQuietly(given),
      );
    },
  };
}

/** In the folder of changes, during an upload: blocks of the version that is replaced. */
const GIVEN = "given";

/** Servers of 0.6.12 request all blocks of a changed file from the client, also those that they have. */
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

/** To print an index of a million files twice would take seconds. */
function withPrinted(disk: Storage, tree: IndexBody, printed: Printed): Storage {
  return {
    run(request, done) {
      if (request.kind !== "seal_index" || request.tree !== tree) return disk.run(request, done);
      setImmediate(done, { ok: true, value: { kind: "sealed", ...printed } });
    },
  };
}
