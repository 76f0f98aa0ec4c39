/** Only signed data is written to an image. A published file or directory never changes, and new content gets a later mtime. */
import { all, sum } from "../../../kernel/core/base/iterables.ts";
import type { Fact } from "../../model/facts.ts";
import { subtreeAt } from "../../runner/observation/inspect-server.ts";
import { equalBytesFast } from "../../world/determinism/byte-interning.ts";
import { type Content, type ContentEntry, isSameEntry } from "../../world/disk/content/generated-trees.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import type { InvariantFactory } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasIntactDisk } from "./preconditions.ts";

/** The files and directories that were published at a path since the last fault that changed it. */
type Publications = {
  /** By inode, true for the files of the current tree, and false for those of earlier trees. */
  readonly inodes: Map<number, boolean>;
  readonly directories: Map<number, Content>;
  /** By name: the last content, the highest mtime, and the end of the last step with any earlier content, in milliseconds. */
  readonly files: Map<string, { entry: ContentEntry | undefined; latest: number; earlier: number }>;
  /** When the last tree was published. The next one gets its times under a configuration that has applied since. */
  publishedAt: number;
  /** The highest second that the last tree was allowed to have. */
  limit: number;
};

const AHEAD_SECONDS_MAX = 60;
/** A server does not continue from an mtime that is further ahead of its clock than this. */
const CONTINUED_SECONDS_MAX = 500;

export const immutableFiles: InvariantFactory = ({ model, world, crypto }) => {
  const hosts = new Map<string, Map<string, Publications>>();
  const contents = new Set<Content>();
  /** The offset at which each piece has matched a signed file. Up to a thousand servers write the same piece. */
  const matchedOffsets = new WeakMap<Uint8Array, number>();

  function isSigned(piece: Uint8Array, offset: number): boolean {
    const differs = (entry: ContentEntry): boolean =>
      entry.kind !== "file" ||
      entry.bytes[offset] !== piece[0] ||
      !equalBytesFast(entry.bytes.subarray(offset, offset + piece.length), piece);
    if (matchedOffsets.get(piece) !== offset && all(contents, (each) => all(each.values(), differs)))
      return false;
    matchedOffsets.set(piece, offset);
    return true;
  }

  function checkTree(
    { host, path, by }: Fact<"tree_changed">,
    tree: Subtree,
    content: Content,
    seen: Publications,
  ): void {
    for (const [name, inode] of tree.directories) {
      const before = seen.directories.get(inode) ?? content;
      const isUnchanged = (each: string): boolean =>
        !each.startsWith(name && `${name}/`) || isSameEntry(before.get(each), content.get(each));
      if (before !== content && !all([...before.keys(), ...content.keys()], isUnchanged))
        throw new Violation("folder_changed", `${host} reuses ${path}/${name} for different content`);
      seen.directories.set(inode, content);
    }
    const setBack = sum(model.host(host).clockSteps, ({ ms }) => Math.max(0, -ms)) / 1_000;
    const clockLimit = model.wallRangeSince(host, 0)[1] / 1_000 + AHEAD_SECONDS_MAX;
    // After a clock was set back, a later mtime has priority, so each version may be one second later than the last.
    const limit = (seen.limit = Math.max(clockLimit, setBack > 0 ? seen.limit + 1 : 0));
    // Web servers compare mtimes in whole seconds, so only the operator may choose a smaller step.
    const configs = model.configsSince(host, seen.publishedAt);
    const stepMs = Math.min(
      1_000,
      ...configs.map(({ settings }) => settings?.everywhere.mtimeStepMs ?? 1_000),
    );
    seen.publishedAt = model.env.now();
    for (const [name, file] of tree.entries) {
      if (file.kind !== "file") continue;
      seen.inodes.set(file.inode, true);
      const [entry, mtime] = [content.get(name), Math.round(file.modified * 1_000)];
      const last = getOrCreate(seen.files, name, () => ({ entry, latest: -1, earlier: -1 }));
      if (
        entry?.kind === "file" &&
        last.entry?.kind === "file" &&
        !equalBytesFast(entry.bytes, last.entry.bytes)
      )
        last.earlier = (Math.floor(last.latest / stepMs) + 1) * stepMs - 1;
      const second = Math.floor(mtime / 1_000);
      // A copied disk may have the times of a faster clock.
      const isAhead =
        second > clockLimit &&
        !model.excuse(
          "mtime_after_clock_set_back",
          second <= limit || model.isImpaired(host, "disk_replaced"),
        );
      const isEarly =
        mtime <= last.earlier && !model.excuse("mtime_restarts", setBack > CONTINUED_SECONDS_MAX);
      if (by === "server" && (isAhead || isEarly))
        throw new Violation(
          "time_not_later",
          `${host} gave ${path}/${name} the mtime ${mtime} after ${last.earlier}`,
        );
      [last.entry, last.latest] = [entry, Math.max(last.latest, mtime)];
    }
  }

  return {
    onFact(fact) {
      if (fact.kind === "signed") contents.add(fact.signature.content);
      if (fact.kind === "disk_replaced" || fact.kind === "file_damaged") hosts.delete(fact.host);
      if (fact.kind !== "tree_changed") return;
      const [host, paths] = [world.host(fact.host), getOrCreate(hosts, fact.host, () => new Map())];
      if (fact.by !== "server") paths.delete(fact.path);
      const seen = getOrCreate(paths, fact.path, () => ({
        inodes: new Map(),
        directories: new Map(),
        files: new Map(),
        publishedAt: 0,
        limit: 0,
      }));
      for (const inode of seen.inodes.keys()) seen.inodes.set(inode, false);
      if (host === undefined || fact.tree.kind !== "image" || fact.tree.isDamaged) return;
      const [tree, content] = [subtreeAt(host, fact.path), model.contentOf(fact.path, fact.tree.image)];
      if (tree !== null && content !== null) checkTree(fact, tree, content, seen);
    },
    onFsCall({ name, disk }, call) {
      if (
        call.call !== "write" &&
        call.call !== "clone_range" &&
        call.call !== "truncate" &&
        call.call !== "set_mode" &&
        call.call !== "set_times"
      )
        return;
      if (!model.servers.has(name) || disk.rootOf(call.handle) === DB_ROOT) return;
      if (
        call.call === "write" &&
        call.bytes.length > 0 &&
        !isSigned(crypto.shared(call.bytes), call.offset) &&
        hasIntactDisk(model, name)
      )
        throw new Violation(
          "wrong_bytes",
          `${name} wrote ${call.bytes.length} bytes that belong to no signed file`,
        );
      // A reader may still have a replaced file open, so only its mode and times may change.
      const changesData =
        call.call === "write"
          ? !disk.hasRewritten()
          : call.call === "truncate" || call.call === "clone_range";
      for (const [path, { inodes }] of hosts.get(name) ?? []) {
        const isCurrent = inodes.get(disk.inodeOf(call.handle) ?? -1);
        if (isCurrent === true || (isCurrent === false && changesData))
          throw new Violation("image_changed", `${name} called ${call.call} on a published file of ${path}`);
      }
    },
  };
};
