/** Checks the metrics of an idle server, and the bytes that each download fetches. */
import type { Metric } from "../../../kernel/server/monitoring/status/status.ts";
import { contentBytes, changedEntries } from "../../world/disk/content/generated-trees.ts";
import { committedImageAt } from "../../runner/checks/collect-version-history.ts";
import { Violation } from "../black-box/oracle.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import {
  contentAt,
  type HasFault,
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  problemsAt,
  readStatusPage,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "./checker.ts";
import { historiesOf } from "../model/history.ts";
import type { LoggedTraceEvent } from "../dispatch.ts";

/**
 * Totals over the completed downloads of one server process: bytes fetched over the network, and bytes reused through
 * hard links.
 */
type TransferTotals = { fetched: number; linked: number };

export function createMetricsChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { world, clients, nodes } = cluster;
  /**
   * By server and path: when the last download finished, and the image that was in place when the next one started
   * (null if too soon after).
   */
  const doneAt = new Map<string, number>();
  const previousImages = new Map<string, string | null>();
  const totals = new Map<string, TransferTotals>();

  /** Checks that a download fetched only changed files. Files of the previous version must be linked instead. */
  function checkFetchedBytes({ name }: Host, { mark, fields, path, image }: LoggedTraceEvent): void {
    const [location, now] = [`${name} ${path}`, world.timeline.now()];
    if (mark === "download_started")
      previousImages.set(
        location,
        now - (doneAt.get(location) ?? 0) > SECOND ? committedImageAt(cluster, name, path) : null,
      );
    if (mark !== "download_done") return;
    doneAt.set(location, now);
    if (
      has(name, ...DISK_FAULT_CAUSES, "reload", "slow", "hang", "freeze", "pause") ||
      has("*", ...FALSE_MESSAGE_CAUSES)
    )
      return;
    const before = contentAt(cluster, path, previousImages.get(location) ?? null);
    const max = contentBytes(changedEntries(contentAt(cluster, path, image), before));
    if (Number(fields["fetched_bytes"]) > max)
      throw new Violation(
        "fetched_again",
        `${name} downloaded more of ${path} than the ${max} bytes that changed`,
      );
  }

  /** Returns the permitted minimum and maximum of each metric. */
  function expected(host: Host): Readonly<Record<string, readonly [number, number]>> {
    const exactly = (count: number) => [count, count] as const;
    const problems = problemsAt(host);
    const images = [...historiesOf(cluster, host).values()].flat().filter(({ state }) => state === "present");
    const peers = Object.keys(readStatusPage(host, "/peers/") ?? {}).length;
    const { fetched = 0, linked = 0 } = totals.get(host.name) ?? {};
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
    onStart: ({ name }) => void totals.set(name, { fetched: 0, linked: 0 }),
    onTraceEvent(host, event) {
      const { mark, fields } = event;
      checkFetchedBytes(host, event);
      const own = totals.get(host.name);
      if (mark === "download_done" && own !== undefined) {
        own.fetched += Number(fields["fetched_bytes"]);
        own.linked += Number(fields["linked_bytes"]);
      }
    },
    checkQuiescent(host) {
      const metrics = readStatusPage(host, "/metrics") as readonly Metric[];
      for (const [name, [min, max]] of Object.entries(expected(host))) {
        const samples = metrics.find((each) => each.name === `ciruela_${name}`)?.samples ?? [];
        const value = samples.reduce((sum, each) => sum + each.value, 0);
        if (value < min || value > max)
          return new Violation(
            "wrong_page",
            `${host.name} reports ${value} in ciruela_${name}, expected ${min} to ${max}`,
          );
      }
      return null;
    },
  };
}
