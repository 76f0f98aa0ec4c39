/** The reference model of an idle server: its status pages, metrics and stored indexes follow from the scenario. */
import type { Metric } from "../../../kernel/server/monitoring/status/status.ts";
import { sumBy } from "../../runner/checking/counters.ts";
import type { NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { Violation } from "../violation.ts";
import {
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  problemsAt,
  readStatusPage,
  type WhiteBoxChecker,
} from "../white-box/checker.ts";
import { between, mismatchOf } from "./expectations.ts";
import { historiesOf } from "./history.ts";

/** `fetched` and `linked` are the bytes of the process's completed downloads. `changedAt` is the time of its last change. */
type ProcessRecord = { fetched: number; linked: number; changedAt: number };

export function createIdlePageChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { world, nodes, clients } = cluster;
  const hasPlainPeers = !has(
    "*",
    ...FALSE_MESSAGE_CAUSES,
    "deceive",
    "join",
    "leave",
    "peers",
    "names",
    "speak",
    "clone",
    "secure",
  );
  const processes = new Map<string, ProcessRecord>();

  function metricsPattern(host: Host, images: number): object {
    const { length: problems } = problemsAt(host);
    const { fetched = 0, linked = 0 } = processes.get(host.name) ?? {};
    return {
      images,
      problems,
      downloads: 0,
      stalled_downloads: 0,
      missing_blocks: 0,
      paths_behind: between(0, problems),
      uploads: between(0, clients.size),
      known_peers: Object.keys(readStatusPage(host, "/peers/") ?? {}).length,
      listed_peers: between(nodes.get(host.name)?.peers.length ?? 0, Infinity),
      fetched_bytes_total: between(fetched, Infinity),
      linked_bytes_total: between(linked, Infinity),
    };
  }

  function pagePatterns(
    { name, machine, settings, directories, beside = [], levels, append, clean }: NodeSpec,
    images: number,
  ): object {
    const peers = [...nodes.values()].filter((each) => each.name !== name);
    const byPeer = (patternOf: (peer: NodeSpec) => unknown): object =>
      Object.fromEntries(peers.map((each) => [each.machine, patternOf(each)]));
    const own = {
      machine_id: machine,
      hostname: name,
      zone: settings?.zone,
      state: "running",
      images,
      downloads: 0,
    };
    const counts = { listed: peers.length, known: peers.length };
    const config = { append_only: append, num_levels: levels, auto_clean: clean !== null };
    const features = (spec: NodeSpec): unknown => (has("*", "disable") ? undefined : spec.features);
    return {
      "/status/": {
        ...own,
        after_pending: [],
        datagrams_refused: { unlisted: 0, undecodable: 0 },
        peers: {
          ...counts,
          resolved: true,
          unresolved: [],
          silent: [],
          copies: [],
          other_features: has("*", "disable") ? undefined : [],
        },
      },
      "/overview/": {
        ...own,
        peers: counts,
        running: [],
        directories: [...beside, ...directories].map(({ key }) => key),
      },
      "/configs/": Object.fromEntries(directories.map(({ key }) => [key, config])),
      "/peers/": byPeer((each) => ({
        addr: each.address,
        name: each.name,
        zone: each.settings?.zone,
        features: features(each),
      })),
      "/cluster/configs/": byPeer((each) => ({
        configs: (paths: readonly string[]) => each.directories.every(({ key }) => paths.includes(`/${key}`)),
      })),
      "/diagnostics/": {
        peers: peers.map(() => ({
          machine_id: (id: string) => peers.some((each) => each.machine === id),
          silent_ms: between(0, 120_000),
        })),
      },
    };
  }

  return {
    onStart: ({ name }) =>
      void processes.set(name, { fetched: 0, linked: 0, changedAt: world.timeline.now() }),
    onTraceEvent({ name }, { mark, fields, image }) {
      const own = processes.get(name);
      if (own !== undefined && image !== "" && mark !== "index_dropped") own.changedAt = world.timeline.now();
      if (own === undefined || mark !== "download_done") return;
      own.fetched += Number(fields["fetched_bytes"]);
      own.linked += Number(fields["linked_bytes"]);
    },
    checkQuiescent(host) {
      const images = [...historiesOf(cluster, host).values()]
        .flat()
        .filter(({ state }) => state === "present").length;
      const spec = nodes.get(host.name);
      const patterns = hasPlainPeers && spec !== undefined ? pagePatterns(spec, images) : {};
      const metrics = (readStatusPage(host, "/metrics") as readonly Metric[]).map(
        ({ name, samples }) => [name.replace("ciruela_", ""), sumBy(samples, ({ value }) => value)] as const,
      );
      const pages = Object.keys(patterns).map((path) => [path, readStatusPage(host, path)] as const);
      const mismatch = mismatchOf(Object.fromEntries([...pages, ...metrics]), {
        ...metricsPattern(host, images),
        ...patterns,
      });
      return mismatch === null ? null : new Violation("wrong_page", `${host.name} is idle, but ${mismatch}`);
    },
    // Two garbage collection passes after the last change, only the indexes of the history remain.
    checkConverged(host, { config, downloads }) {
      const idleMs = (world.timeline.now() - (processes.get(host.name)?.changedAt ?? Infinity)) / 1_000;
      if (
        idleMs < 2 * config.limits.indexCollectMs ||
        downloads.running.size > 0 ||
        has(host.name, ...DISK_FAULT_CAUSES, "reload", "config")
      )
        return null;
      const used = [...historiesOf(cluster, host).values()].flat().map(({ image }) => image);
      const files = [...host.disk.tree(DB_ROOT).keys()];
      const unused = files.find(
        (file) => /^indexes\/..\/\w{64}/.test(file) && !used.some((image) => file.includes(image)),
      );
      return unused === undefined
        ? null
        : new Violation("kept_too_long", `${host.name} keeps the unused ${unused}`);
    },
  };
}
