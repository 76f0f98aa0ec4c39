/**
 * Checks the metrics of an idle server and the bytes that each download fetches. Also checks that the version history
 * is correct and survives a restart.
 */
import type { NodeState } from "../../kernel/node.ts";
import type { VPath } from "../../kernel/ids.ts";
import { historyPagePath } from "../../kernel/page.ts";
import type { HistoryPage, Metric } from "../../kernel/status.ts";
import { contentBytes, newIn } from "../disk/content.ts";
import { imageAt } from "../run/histories.ts";
import { Violation } from "../oracle/oracle.ts";
import type { Host } from "../world/host-types.ts";
import { SECOND } from "../world/timeline.ts";
import {
  contentAt,
  failsAfter,
  type Has,
  OF_DISK,
  OF_LIES,
  pageAt,
  type Said,
  type Watched,
  type Watcher,
} from "./watcher.ts";

/** Bytes fetched and linked by the downloads that one process has completed. */
type Moved = { fetched: number; linked: number };

export function watchFigures(cluster: Watched, has: Has): Watcher {
  const { script, world, clients, nodes } = cluster;
  /**
   * By server and path: when the last download finished, and the image that was in place when the next one started
   * (null if too soon after).
   */
  const doneAt = new Map<string, number>();
  const found = new Map<string, string | null>();
  const moved = new Map<string, Moved>();
  /**
   * The version history that each server reported before its last exit, unless a disk request was about to change it.
   */
  const shown = new Map<string, ReadonlyMap<string, string>>();

  function historiesOf(host: Host): ReadonlyMap<string, HistoryPage["versions"]> {
    const paths = new Set(Array.from(clients.values(), ({ upload }) => upload.path as VPath));
    const versionsAt = (path: VPath): HistoryPage["versions"] =>
      (pageAt(host, historyPagePath(path)) as HistoryPage | null)?.versions ?? [];
    return new Map(Array.from(paths, (path) => [path, versionsAt(path)]));
  }

  /**
   * Serialises each path's history for comparison. It ignores `after_failed` for the current version, which recovery
   * loads later, and for rolled-back versions, whose records omit it.
   */
  function textsOf(host: Host): ReadonlyMap<string, string> {
    return new Map(
      Array.from(historiesOf(host), ([path, rows]) => [
        path,
        JSON.stringify(
          rows.map((row) =>
            row.state === "present" || row.taken_back ? { ...row, after_failed: false } : row,
          ),
        ),
      ]),
    );
  }

  /** Checks that a download fetched only changed files. Files of the previous version must be linked instead. */
  function judgeFetched({ name }: Host, { mark, fields, path, image }: Said): void {
    const [place, now] = [`${name} ${path}`, world.timeline.now()];
    if (mark === "download_started")
      found.set(place, now - (doneAt.get(place) ?? 0) > SECOND ? imageAt(cluster, name, path) : null);
    if (mark !== "download_done") return;
    doneAt.set(place, now);
    if (has(name, ...OF_DISK, "reload", "slow", "hang", "freeze", "pause") || has("*", ...OF_LIES)) return;
    const before = contentAt(cluster, path, found.get(place) ?? null);
    const most = contentBytes(newIn(contentAt(cluster, path, image), before));
    if (Number(fields["fetched_bytes"]) > most)
      throw new Violation(
        "fetched_again",
        `${name} downloaded more of ${path} than the ${most} bytes that changed`,
      );
  }

  /** Returns the first path whose history wrongly reports whether its `after` hook failed. */
  function misjudgedAt(host: Host): string | undefined {
    if (script.cluster.hooks?.timeout != null || has(host.name, ...OF_DISK)) return undefined;
    return [...historiesOf(host)].find(([path, rows]) =>
      rows.some(({ state, image, after_failed }) =>
        failsAfter(cluster, path, image) ? state === "present" && !after_failed : after_failed,
      ),
    )?.[0];
  }

  /** Returns the permitted minimum and maximum of each metric. */
  function expected(host: Host): Readonly<Record<string, readonly [number, number]>> {
    const exactly = (count: number) => [count, count] as const;
    const { problems = [] } = pageAt(host, "/status/") as { readonly problems?: readonly unknown[] };
    const images = [...historiesOf(host).values()].flat().filter(({ state }) => state === "present");
    const peers = Object.keys(pageAt(host, "/peers/") ?? {}).length;
    const { fetched = 0, linked = 0 } = moved.get(host.name) ?? {};
    return {
      images: exactly(images.length),
      downloads: exactly(0),
      stalled_downloads: exactly(0),
      missing_blocks: exactly(0),
      problems: exactly(problems.length),
      paths_behind: [0, problems.length],
      uploads: [0, clients.size],
      known_peers: exactly(peers),
      listed_peers: [nodes.get(host.name)?.peers.length ?? 0, Infinity],
      fetched_bytes_total: [fetched, Infinity],
      linked_bytes_total: [linked, Infinity],
    };
  }

  return {
    started: ({ name }) => void moved.set(name, { fetched: 0, linked: 0 }),
    ending(host) {
      if (host.station.state === "closed") return; // recovery has not finished
      shown.delete(host.name);
      // A commit may have finished on disk while its result is still waiting for the server's next tick.
      const state: Partial<NodeState> | null = host.inspect();
      const downloads = [...(state?.downloads?.running.values() ?? [])];
      if (downloads.some(({ phase }) => phase.kind === "committing")) return;
      if (host.requests().size === 0 && !has(host.name, ...OF_DISK, "reload"))
        shown.set(host.name, textsOf(host));
    },
    said(host, said) {
      const { mark, fields } = said;
      judgeFetched(host, said);
      const own = moved.get(host.name);
      if (mark === "download_done" && own !== undefined) {
        own.fetched += Number(fields["fetched_bytes"]);
        own.linked += Number(fields["linked_bytes"]);
      }
      const before = mark === "recovered" ? shown.get(host.name) : undefined;
      if (before === undefined) return;
      shown.delete(host.name);
      const now = textsOf(host);
      const [path] = [...before].find(([each, text]) => now.get(each) !== text) ?? [];
      if (path !== undefined)
        throw new Violation(
          "wrong_history",
          `${host.name} reports different versions or signatures of ${path} after a restart`,
        );
    },
    rests(host) {
      const path = misjudgedAt(host);
      if (path !== undefined)
        return new Violation("wrong_history", `${host.name} reports the wrong hook result for ${path}`);
      const metrics = pageAt(host, "/metrics") as readonly Metric[];
      for (const [name, [least, most]] of Object.entries(expected(host))) {
        const samples = metrics.find((each) => each.name === `ciruela_${name}`)?.samples ?? [];
        const value = samples.reduce((sum, each) => sum + each.value, 0);
        if (value < least || value > most)
          return new Violation(
            "wrong_page",
            `${host.name} reports ${value} in ciruela_${name}, expected ${least} to ${most}`,
          );
      }
      return null;
    },
  };
}
