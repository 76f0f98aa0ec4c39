/** Records what uploading clients sign, and what a custom protocol says about its uploads. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { rollbackTimestampOf } from "../../../kernel/reconciliation/version-role.ts";
import { Violation } from "../../invariants/violation.ts";
import { isOlder, isSame, type Signature, type Version } from "../../model/facts.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { statementsIn } from "../clients/signatures.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import type { ClientSpec, MachineOutput, RunLookup } from "../protocols/protocol-interface.ts";

export function observeOutput(cluster: SimulatedCluster, { name }: Host, output: MachineOutput): void {
  const { nodes, clients, protocol, model, monitor, deliveries, signed, world } = cluster;
  const spec = nodes.get(name) ?? clients.get(name);
  for (const observation of spec === undefined ? [] : protocol.observe(spec, output, lookupIn(cluster))) {
    const client = [...clients.values()].find(({ id }) => id === observation.upload);
    if (client === undefined) continue;
    if (observation.kind === "signed") {
      recordSignature(cluster, client, observation);
      continue;
    }
    const [{ host }, { path }, version] = [observation, client.upload, signed.get(client.name)];
    if (observation.kind === "acknowledged") deliveries.reported(client.id, host, world.timeline.now());
    if (version === undefined) continue;
    const isTie = (other: Version): boolean =>
      other.timestamp === version.timestamp && other.image !== version.image;
    if (model.replica(host, path).admitted.some(isTie))
      cluster.coverage.countRareEvent("equal_timestamps_met");
    if (protocol.speaks) continue; // `server-facts.ts` observes the kernel directly.
    if (observation.kind === "accepted") model.apply({ kind: "recording", host, path, version });
    else if (!isOlder(version, model.replica(host, path).version))
      monitor.record({ kind: "receipt_sent", host, path, image: version.image });
  }
}

/** Records the deployment records that any client signs, and the outcome that it reports for each version. */
export function observeClientEffects(
  { nodes, clients, commandKeys, protocol, model, monitor }: SimulatedCluster,
  { name }: Host,
  effects: readonly Effect[],
): void {
  if (!protocol.speaks || nodes.has(name)) return;
  for (const effect of effects) {
    const statements = effect.kind === "sign" ? effect.payloads.flatMap(statementsIn) : [];
    for (const statement of statements.filter(({ kind }) => kind === "deploy")) {
      const record = {
        ...statement,
        client: name,
        key: clients.get(name)?.upload.key ?? commandKeys.get(name) ?? "known",
        signedAt: model.env.now(),
      };
      monitor.record({ kind: "record_signed", record });
    }
    if (effect.kind !== "report" || effect.report.type !== "finished") continue;
    const { path, image, offer, ok, outcome, elapsedMs } = effect.report;
    if (offer !== undefined)
      monitor.record({
        kind: "outcome_reported",
        outcome: { client: name, path, image, timestamp: offer.timestamp, ok },
        isCurrent: outcome?.kind === "made" && outcome.replacedBy === null,
        elapsedMs,
      });
  }
}

function recordSignature(cluster: SimulatedCluster, client: ClientSpec, { image, timestamp }: Version): void {
  const { model, monitor, signed, sources, deliveries } = cluster;
  const {
    name,
    upload: { path, key, mode },
    canary,
  } = client;
  // A conditional upload may sign its own image again, or complete the change of another client.
  const isOwn = (signed.get(name)?.image ?? image) === image;
  const content = isOwn ? sources.get(name) : model.contentOf(path, image);
  if (content === undefined || content === null)
    throw new Violation("unauthorised", `${name} signed an image that no client has uploaded`);
  const common = { path, client: name, key, signedAt: model.env.now() };
  const own = isOwn
    ? {
        condition: client.oldImage,
        steps: canary?.steps ?? [],
        // The user of `release retry` asks for the failed version, on all servers at once.
        isAutomatic: client.rollback !== undefined && client.upload.back !== "retry",
        hasFiles: client.known === null && client.part === null,
      }
    : { condition: image, steps: [], isAutomatic: true, hasFiles: false };
  const signature = { ...common, ...own, image, timestamp, content, mode };
  monitor.record({ kind: "signed", signature });
  if (!isOwn) return;
  signed.set(name, { image, timestamp });
  deliveries.signed(client.id, common.signedAt);
  recordFallback(cluster, signature, canary?.before ?? null);
}

/** Records the rollback that a client signs together with a canary rollout. */
export function recordFallback(
  { model, monitor }: SimulatedCluster,
  { path, client, key, signedAt, timestamp }: Signature,
  image: string | null,
): void {
  const [fallback] = model.signaturesOf(path, image ?? "");
  if (fallback === undefined) return;
  const rollback = {
    timestamp: rollbackTimestampOf({ timestamp }),
    condition: null,
    steps: [],
    isAutomatic: true,
    hasFiles: false,
  };
  monitor.record({
    kind: "signed",
    signature: { ...fallback, client, key, signedAt, ...rollback, mode: "replace" },
  });
}

function lookupIn({ nodes, clients, signed }: SimulatedCluster): RunLookup {
  return {
    uploadsOf: (path, image, timestamp) =>
      [...clients.values()]
        .filter(
          ({ name, upload }) =>
            upload.path === path && isSame(signed.get(name) ?? null, { image, timestamp }),
        )
        .map(({ id }) => id),
    hostOfMachine(machine) {
      const found = [...nodes.values()].filter((spec) => spec.machine === machine);
      // A cloned machine ID does not identify a single host.
      return found.length === 1 ? (found[0]?.name ?? null) : null;
    },
    hostOfAddress: (address) => [...nodes.values()].find((spec) => spec.address === address)?.name ?? null,
  };
}
