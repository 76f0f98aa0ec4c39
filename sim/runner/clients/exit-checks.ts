/**
 * Checks when uploading clients exit. A client must exit soon after a connected server supersedes its version, and a
 * rollback must not fail merely because one server missed the version that it replaces.
 */
import { hasOnlyClientFaults } from "../checks/fault-free-scripts.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import { isOlderVersion } from "../../invariants/black-box/upload-ledger.ts";
import { type Script, actionsOf } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { Violation } from "../../invariants/violation.ts";
import { committedImageAt } from "../../invariants/white-box/checker.ts";
import { DOWNLOAD_END_EVENTS } from "../../invariants/dispatch.ts";

/** A client waits 3 s for other servers to report, and then 2 s for a survey that explains their delay. */
const EXIT_LIMIT_MICROS = 6 * SECOND;

/**
 * Handles a server's trace event. If it supersedes a connected client's version, checks later that the client has
 * exited.
 */
export function checkSupersededClientsExit(
  cluster: SimulatedCluster,
  server: Host,
  mark: string,
  fields: TraceFields,
): void {
  const { clients, world, hostile, script, disturbedAt } = cluster;
  const downloadKey = (image: unknown): string => `${server.name} ${String(fields["path"])} ${String(image)}`;
  if (mark === "download_started") cluster.givenUp.delete(downloadKey(fields["image"]));
  if (!DOWNLOAD_END_EVENTS.includes(mark)) return;
  if (mark === "download_aborted" && fields["reason"] !== "canary_failed")
    return void cluster.givenUp.add(downloadKey(fields["image"]));
  if (hostile.size > 0) return;
  const since = world.timeline.now();
  for (const spec of clients.values()) {
    const client = world.host(spec.name);
    if (client === undefined || !isSuperseded(cluster, spec, mark, fields)) continue;
    // The server has already reported the abort, so the client is waiting for other servers.
    if (cluster.givenUp.has(downloadKey(cluster.signedBy(spec.name)?.image))) continue;
    // Likewise if the server never had the version, because it refused the upload for another reason.
    const refusal = cluster.refused.get(`${spec.name} ${server.station.address}`) ?? "older";
    if (!/older|newer/.test(refusal) && !cluster.oracle.ledger.hasAccepted(server.name, spec.id)) continue;
    // A conditional upload waits for the verdict of the voters, which a fault on any of them can delay.
    if (spec.oldImage !== null && !hasOnlyClientFaults(script)) continue;
    const process = client.machine();
    const isStillConnected = (): boolean =>
      client.state() === "running" &&
      client.machine() === process &&
      server.state() === "running" &&
      !cluster.damaged.has(spec.name) &&
      world.links.areConnected(client.station, server.station);
    const isUndisturbed = ({ name }: Host): boolean => (disturbedAt.get(name) ?? -1) < since;
    if (!isStillConnected()) continue;
    // Allow for the data that is already queued on the server's uplink.
    const queue = Math.max(0, Math.ceil(server.station.up.freeAt) - since);
    world.timeline.after(EXIT_LIMIT_MICROS + longestDelay(script) + queue, () => {
      if (!isStillConnected() || !isUndisturbed(client) || !isUndisturbed(server)) return;
      // The voters decide a conditional change, and a fault on any other server can delay them.
      const mayLackVoters = [...cluster.nodes.keys()].some(
        (name) => name !== server.name && disturbedAt.has(name),
      );
      if (spec.oldImage !== null && mayLackVoters) return;
      throw new Violation(
        "end_untold",
        `#${spec.id} was superseded on ${server.name}, but its client is still waiting`,
      );
    });
  }
}

/**
 * Checks that a client whose rollback failed had tried every reachable server that holds the version to be replaced.
 */
export function checkFailedRollback(
  cluster: SimulatedCluster,
  { name, upload, known, oldImage }: ClientSpec,
): void {
  const { clients, disturbedAt, hostile, nodes, refused, signedBy, world } = cluster;
  const client = world.host(name);
  const rejections = [...refused].filter(([key]) => key.startsWith(`${name} `));
  const own = signedBy(name)?.timestamp ?? 0;
  const isLast = [...clients.values()].every(
    (each) => each.upload.path !== upload.path || (signedBy(each.name)?.timestamp ?? 0) <= own,
  );
  if (known === null || oldImage === null || client === undefined || disturbedAt.has(name)) return;
  if (!isLast || hostile.size > 0 || rejections.length === 0) return;
  if (rejections.some(([, reason]) => reason !== "replace_doesnt_match_index")) return;
  const missed = world
    .hosts()
    .find(
      ({ name: server, station }) =>
        nodes.has(server) &&
        station.state === "up" &&
        committedImageAt(cluster, server, upload.path) === oldImage &&
        !refused.has(`${name} ${station.address}`) &&
        world.network.connects(client.station, station, "large"),
    );
  if (missed !== undefined)
    throw new Violation(
      "gave_up_early",
      `${name} gave up, although ${missed.name} has the version that it wants to replace`,
    );
}

function isSuperseded(
  { clients, signedBy }: SimulatedCluster,
  { name, upload }: ClientSpec,
  mark: string,
  { path, image, timestamp }: TraceFields,
): boolean {
  const own = signedBy(name);
  if (own === null || upload.path !== path) return false;
  // If several clients signed the same image, the trace event does not say whose version was superseded.
  const isOnlyUploader = [...clients.values()].every(
    (each) => each.name === name || each.upload.path !== path || signedBy(each.name)?.image !== image,
  );
  if (mark !== "download_done") return own.image === image && isOnlyUploader;
  // An append is never superseded by another image, because each server keeps the image that it received first.
  if (upload.mode === "append") return false;
  return own.image !== image && isOlderVersion(own, { image: String(image), timestamp: Number(timestamp) });
}

/** Returns the longest round-trip delay that the script configures. */
function longestDelay(script: Script): number {
  const links = actionsOf(script).filter((action) => action.kind === "link");
  return 2 * Math.max(0, ...links.map(({ delay, long = 0 }) => (delay?.max ?? 0) + long));
}
