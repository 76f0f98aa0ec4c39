/** Implements the verbs `mount` and `unmount`, with which an operator mounts volumes inside a server's trees. */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { DiskSpace } from "../../../kernel/boundary/event.ts";
import { IMAGES_ROOT, VERSIONS_ROOT } from "../../world/network/addresses.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";

/** The interval at which the daemon reads the mount table. */
const POLL_MICROS = 5 * SECOND;
const EMPTY_DISK_BYTES = 2 ** 40;

/** Mounts a volume on the `nth` entry of the published or hidden trees. The root of each tree counts as an entry. */
export function mountVolume(cluster: SimulatedCluster, host: Host, verb: VerbOf<"mount">): boolean {
  const levels = cluster.nodes.get(host.name)?.levels ?? 1;
  // Do not mount during a commit or stage creation, because no server could detect a mount between its last check of a
  // tree and the rename.
  const requests = host.requests();
  if (cluster.healed || requests.has("commit") || requests.has("prepare_stage")) return false;
  const candidates = [...host.disk.tree(IMAGES_ROOT)].filter(([path, { kind }]) => {
    const tree = path.split("/")[levels - 1];
    return kind !== "link" && tree !== undefined && tree.startsWith(".tmp.") === (verb.tree === "hidden");
  });
  const [path] = candidates[verb.nth % Math.max(1, candidates.length)] ?? [];
  const isFirst = [IMAGES_ROOT, VERSIONS_ROOT].every((root) => host.disk.mountPoints(root).length === 0);
  const options = { isBind: verb.isBind === true, isReadOnly: verb.isReadOnly === true };
  if (path === undefined || !host.disk.mount(IMAGES_ROOT, path, options)) return false;
  cluster.world.trace.nameFile(path);
  cluster.monitor.impair(host.name, "disk_error"); // disk calls may now fail at the mount point
  if (isFirst) pollMounts(cluster, host);
  return true;
}

export function unmountVolumes(cluster: SimulatedCluster, host: Host): boolean {
  if (!host.disk.unmountAll()) return false;
  reportMounts(cluster, host);
  return true;
}

function pollMounts(cluster: SimulatedCluster, host: Host): void {
  if (reportMounts(cluster, host)) cluster.world.timeline.after(POLL_MICROS, () => pollMounts(cluster, host));
}

/** Sends the server its mount table and the free space that the script has set. Returns false if nothing is mounted. */
function reportMounts({ nodes }: SimulatedCluster, host: Host): boolean {
  const mounts = host.disk.mountPoints(IMAGES_ROOT) as readonly ByteString[];
  const versionMounts = host.disk.mountPoints(VERSIONS_ROOT) as readonly ByteString[];
  const { space = [], directories = [] } = nodes.get(host.name) ?? {};
  const root = directories[0]?.root ?? IMAGES_ROOT;
  const images: DiskSpace = space.find((each) => each.root === root) ?? {
    root,
    totalBytes: EMPTY_DISK_BYTES,
    freeBytes: EMPTY_DISK_BYTES,
  };
  const volumes = [
    ...space.filter((each) => each !== images),
    { ...images, mounts, ...(versionMounts.length > 0 && { versionMounts }) },
  ];
  const frozen = host.isFrozen() ? ({ isFrozen: true } as const) : {};
  host.feed({ kind: "space", places: volumes.map((volume) => ({ ...volume, ...frozen })) });
  return mounts.length + versionMounts.length > 0;
}
