/**
 * `ciruela_paths_behind` counts each path that a server knows not to have its version: one whose loss it has reported, or
 * whose new version it is downloading. After the faults, it counts no path that has the newest version, intact.
 */
import { directoryKeyOf, serves } from "../../model/configuration.ts";
import { imageOf, isOlder, newestOf } from "../../model/facts.ts";
import { readStatusPage } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { InvariantFactory } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { hasRecordedTree, hasReportedPresentTree, samplePaths } from "./disk-comparison.ts";

type Metric = { name: string; samples: readonly { labels: { directory: string }; value: number }[] };

function readSamples(server: Host): Metric["samples"] {
  const metrics = (readStatusPage(server, "/metrics") ?? []) as readonly Metric[];
  return metrics.find(({ name }) => name === "ciruela_paths_behind")?.samples ?? [];
}

export const truthfulBehindMetric: InvariantFactory = ({ model }) => {
  const pathsIn = (directory: string): readonly string[] =>
    [...model.signatures.keys()].filter((path) => `/${directoryKeyOf(path)}` === directory);

  function isKnownBehind(host: string, path: string): boolean {
    const { tree, history, download } = model.replica(host, path);
    if (!serves(model.config(host), path)) return false;
    // A version that waits for its canaries is not due yet.
    const isDue =
      download !== null && model.signaturesOf(path, download.image).every(({ steps }) => steps.length === 0);
    if (isDue && imageOf(tree) !== download.image) return true;
    const { committed } = model.env.records(host, path);
    if (committed === null || hasRecordedTree(model, host, path)) return false;
    // A server that starts without a tree gives up that version for any other, which it may then not want.
    const hasStartedWithout =
      tree.kind === "absent" && (history.at(-1)?.at ?? 0) <= model.host(host).startedAt;
    const hasRival = model.signatures.get(path)?.some(({ image }) => image !== committed.image) === true;
    return hasReportedPresentTree(model, host, path) && !(hasStartedWithout && hasRival);
  }

  function isCurrent(host: string, path: string): boolean {
    const { tree, version, isDamageKnown } = model.replica(host, path);
    const newest = newestOf(...(model.signatures.get(path) ?? []));
    return tree.kind === "image" && !tree.isDamaged && !isDamageKnown && !isOlder(version, newest);
  }

  return {
    ...samplePaths(model, (server, path) => {
      const host = server.name;
      if (!isKnownBehind(host, path)) return;
      const directory = `/${directoryKeyOf(path)}`;
      const behind = pathsIn(directory).filter((each) => isKnownBehind(host, each));
      const value = readSamples(server).find(({ labels }) => labels.directory === directory)?.value;
      if (value !== undefined && value < behind.length)
        throw new Violation(
          "wrong_metric",
          `ciruela_paths_behind of ${host} is ${value}, although it knows that it is behind at ${behind.join(", ")}`,
        );
    }),
    findPending(healthy) {
      for (const server of healthy)
        for (const { labels, value } of readSamples(server)) {
          if (value === 0) continue;
          const others = pathsIn(labels.directory).filter((path) => !isCurrent(server.name, path)).length;
          if (value > others)
            return [
              "wrong_metric",
              `ciruela_paths_behind of ${server.name} is ${value}, but only ${others} of its paths may be outdated`,
            ];
        }
      return null;
    },
  };
};
