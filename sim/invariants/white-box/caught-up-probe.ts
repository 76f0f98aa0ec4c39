/**
 * Checks the `/caught-up` probe. It must not succeed while the server is still missing a version that all other servers had
 * when it started, and it must succeed once the cluster is idle.
 */
import type { Health } from "../../../kernel/server/monitoring/status/status.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { LedgerVersion } from "../black-box/upload-ledger.ts";
import {
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  readStatusPage,
  signersOf,
  versionsAt,
  type WhiteBoxChecker,
  committedImageAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";

/** After a minute, a server that has data may stop waiting for peers that it cannot reach. */
const TIMEOUT_MICROS = 59 * SECOND;

type Expectation = { readonly startedAt: number; readonly images: ReadonlyMap<string, LedgerVersion> };

export function createCaughtUpChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { script, world, nodes, clients } = cluster;
  // With these causes, servers may have different peers or may legitimately keep different versions.
  const causes = ["config", "reload", "keys", "peers", "names", "leave", "clone", "clock"] as const;
  if (has("*", ...causes, ...FALSE_MESSAGE_CAUSES) || script.cluster.clean !== undefined) return {};
  const canLoseData = has("*", ...DISK_FAULT_CAUSES.filter((cause) => cause !== "swap"));
  const expectations = new Map<string, Expectation>();
  const probe = (host: Host): Health | null => readStatusPage(host, "/caught-up") as Health | null;

  return {
    onStart({ name }) {
      if (!nodes.has(name) || canLoseData) return;
      // Another server that starts now may have lost its disk, so the others' expectations no longer hold.
      if (has(name, "swap")) expectations.clear();
      const others = [...nodes.keys()].filter((each) => each !== name);
      const images = [...clients.values()].flatMap(({ upload: { path } }) => {
        const [image = null, ...more] = new Set(others.map((each) => committedImageAt(cluster, each, path)));
        // A client that signs an image again may not have reached any server, so only the servers know its timestamp.
        const timestamp = Math.min(...others.map((each) => versionsAt(world.host(each), path).timestamp));
        return image === null || more.length > 0 ? [] : [[path, { image, timestamp }] as const];
      });
      expectations.set(name, { startedAt: world.timeline.now(), images: new Map(images) });
    },
    onPoll(host) {
      const expected = expectations.get(host.name);
      if (expected === undefined || probe(host)?.ok !== true) return;
      expectations.delete(host.name);
      if (world.timeline.now() - expected.startedAt >= TIMEOUT_MICROS) return;
      for (const [path, { image, timestamp }] of expected.images) {
        const { committed: own, promised, timestamp: ownTimestamp } = versionsAt(host, path);
        // A server stays in service with its previous version until it learns that the earlier canary steps have passed.
        const isLaterStep = ({ upload }: ClientSpec): boolean =>
          upload.canary?.[0]?.includes(host.name) === false;
        if (own !== null && promised === image && signersOf(cluster, path, image).some(isLaterStep)) continue;
        // In an append-only directory, a server keeps its own image even if the others have a different one.
        if (own === null || (!script.cluster.append && own !== image && ownTimestamp < timestamp))
          throw new Violation(
            "wrong_page",
            `${host.name} reports that it has caught up, but is missing ${path}`,
          );
      }
    },
    checkQuiescent(host) {
      const { ok = true, reason = "" } = probe(host) ?? {};
      return ok ? null : new Violation("wrong_page", `${host.name} is idle, but reports: ${reason}`);
    },
  };
}
