/**
 * Checks that replaced trees are not deleted too early.
 *
 * A retained version stays on disk, even across restarts, until enough newer versions are retained. Any other replaced
 * tree stays intact for a grace period, for applications that are still reading it.
 */
import { versionOf } from "../../../kernel/reconciliation/version.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { retainedRecordFile } from "../../../kernel/storage/io/on-disk-names.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { isOlderVersion, type LedgerVersion } from "../black-box/upload-ledger.ts";
import { serverDirectoryAt, hiddenTreePath } from "../black-box/storage/published-trees.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import {
  type HasFault,
  DISK_FAULT_CAUSES,
  signersOf,
  type InspectedCluster,
  type WhiteBoxChecker,
  committedImageAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import { DOWNLOAD_END_EVENTS } from "../dispatch.ts";

/**
 * A retained version. Its `record` is `asked` while it may or may not be on disk, and `dropped` while it is being
 * deleted.
 */
type TrackedVersion = LedgerVersion & {
  readonly path: VPath;
  readonly isRolledBack: boolean;
  record: "asked" | "written" | "dropped";
};

type ServerRetention = {
  /** The retained versions, by stage name. */
  readonly retained: Map<string, TrackedVersion>;
  /** By stage name: the time at which this process committed an image, replacing the previous tree. */
  readonly replaced: Map<string, { readonly path: string; readonly at: number }>;
  /** The number of versions to retain per path, and (in `before`) its value before the last reload. */
  limit: number;
  before: { readonly limit: number; readonly until: number };
  /**
   * The images whose downloads ended in the server's current step, or null if that step completes start-up recovery.
   */
  ended: string[] | null;
};

/** After `keep-versions` is lowered, a server deletes nothing for a minute unless a new version arrives. */
const LOWERED_LIMIT_GRACE_MICROS = 55 * SECOND;
/** If a path has more replaced trees than this, the oldest are deleted without a grace period. */
const OLD_TREES_MAX = 8;

export function createRetentionChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { script, world, nodes, checkedServers } = cluster;
  const servers = new Map<string, ServerRetention>();
  // The server's clock may run fast, and it counts whole milliseconds, so a timer can fire up to one millisecond early.
  const grace = 0.95 * (cluster.limits.oldTreeGraceMs - 1) * MILLISECOND;
  const mayAutoClean = script.cluster.clean !== undefined || has("*", "config");

  /** Returns true if this server is a canary for the image and has just committed it. */
  function isCanaryFor(name: string, path: string, image: string): boolean {
    const [only, other] = signersOf(cluster, path, image);
    const isRollbackTarget = [...cluster.clients.values()].some(({ canary }) => canary?.before === image);
    const isAwaited =
      only?.upload.canary?.flat().includes(name) === true && other === undefined && !isRollbackTarget;
    return isAwaited && committedImageAt(cluster, name, path) === image && !has(name, ...DISK_FAULT_CAUSES);
  }

  function checkIndexDeletion({ name }: Host, { retained }: ServerRetention, image: string): void {
    const needing = [...retained.values()].find((each) => each.image === image && each.record === "written");
    if (needing !== undefined && !mayAutoClean && !has(name, "reload", "fail"))
      throw new Violation("index_lost", `${name} deleted the index of a retained version of ${needing.path}`);
  }

  function checkVersionDrop({ name }: Host, server: ServerRetention, version: TrackedVersion): void {
    const { ended, limit, before } = server;
    if (version.isRolledBack || mayAutoClean || ended === null || ended.includes(version.image)) return;
    if (has(name, "space", "full") || nodes.get(name)?.clean !== null) return;
    const newer = [...server.retained.values()].filter(
      (each) =>
        each.path === version.path &&
        each.record !== "dropped" &&
        !each.isRolledBack &&
        isOlderVersion(version, each),
    );
    const isSoon = ended.length === 0 && world.timeline.now() < before.until;
    // A version under canary test must not evict a retained version, because it may be rolled back.
    const canaryExtra = limit > 0 && ended.some((image) => isCanaryFor(name, version.path, image)) ? 1 : 0;
    const required = isSoon ? Math.max(limit, before.limit) : limit + canaryExtra;
    if (newer.length < required)
      throw new Violation(
        "version_lost",
        `${name} dropped ${version.image.slice(0, 8)} of ${version.path} while it retains only ${newer.length} of ${required} newer versions`,
      );
  }

  function checkTreeDeletion({ name }: Host, { replaced }: ServerRetention, stage: string): void {
    const since = world.timeline.now() - grace;
    const { path = "", at = -Infinity } = replaced.get(stage) ?? {};
    const recent = [...replaced.values()].filter((each) => each.path === path && each.at > since);
    if (at > since && 2 * recent.length <= OLD_TREES_MAX && !has(name, "space", "full", "reload"))
      throw new Violation(
        "reader_robbed",
        `${name} deleted the replaced tree of ${path} without a grace period`,
      );
  }

  function onDiskDone(server: ServerRetention, request: DiskRequest): void {
    const { kind } = request;
    if (kind === "commit")
      server.replaced.set(request.stage, { path: request.place.path, at: world.timeline.now() });
    if (kind === "forget_version") server.retained.delete(request.stage);
    const retained = kind === "keep_version" ? server.retained.get(request.stage) : undefined;
    if (retained?.record === "asked") retained.record = "written";
  }

  /** Returns the first retained version that was recorded but is missing from the disk. */
  function findMissingVersion({ name, disk }: Host): TrackedVersion | undefined {
    const checkedServer = checkedServers.get(name);
    if (checkedServer === undefined) return undefined;
    return [...(servers.get(name)?.retained ?? [])].find(([stage, { path, record, isRolledBack }]) => {
      if (record !== "written" || isRolledBack) return false;
      const own = serverDirectoryAt(checkedServer, path);
      const hasRecord = disk.names(DB_ROOT, `history/${own.key}`).includes(retainedRecordFile(path, stage));
      return !hasRecord || disk.subtree(own.root, hiddenTreePath(own, path, stage)) === null;
    })?.[1];
  }

  return {
    onStart({ name }) {
      const retained = servers.get(name)?.retained ?? new Map<string, TrackedVersion>();
      for (const each of retained.values()) if (each.record === "dropped") each.record = "asked";
      const limit = nodes.get(name)?.settings?.everywhere.keepVersions ?? 0;
      const before = { limit, until: 0 };
      if (nodes.has(name) && !has(name, "swap", "remove", "lose"))
        servers.set(name, { retained, replaced: new Map(), limit, before, ended: [] });
    },
    onTraceEvent({ name }, { mark, image }) {
      const server = servers.get(name);
      if (server === undefined) return;
      if (mark === "recovered" || mark === "directory_added") server.ended = null;
      else if (DOWNLOAD_END_EVENTS.includes(mark)) server.ended?.push(image);
    },
    onStep(host, { event, effects, finished }) {
      const server = servers.get(host.name);
      if (server === undefined) return;
      if (event.kind === "config_changed" && event.settings !== undefined) {
        server.before = { limit: server.limit, until: world.timeline.now() + LOWERED_LIMIT_GRACE_MICROS };
        server.limit = event.settings.everywhere.keepVersions;
      }
      if (finished?.result.ok === true) onDiskDone(server, finished.request);
      const dropped: TrackedVersion[] = [];
      for (const effect of effects) {
        if (effect.kind !== "disk") continue;
        const { request: next } = effect;
        if (next.kind === "drop_index") checkIndexDeletion(host, server, next.image);
        if (next.kind === "delete_old") checkTreeDeletion(host, server, next.stage);
        const version = next.kind === "keep_version" ? versionOf(next.state) : null;
        if (next.kind === "keep_version" && version !== null)
          server.retained.set(next.stage, {
            ...version,
            path: next.place.path,
            isRolledBack: next.isTakenBack,
            record: "asked",
          });
        const retained = next.kind === "forget_version" ? server.retained.get(next.stage) : undefined;
        if (retained?.record === "written") dropped.push(retained);
        if (retained !== undefined) retained.record = "dropped";
      }
      for (const retained of dropped) checkVersionDrop(host, server, retained);
      if (server.ended?.length !== 0) server.ended = [];
    },
    onPoll(host) {
      const lost = mayAutoClean ? undefined : findMissingVersion(host);
      if (lost !== undefined)
        throw new Violation(
          "version_lost",
          `${host.name} lost the retained version ${lost.image.slice(0, 8)} of ${lost.path}`,
        );
    },
  };
}
