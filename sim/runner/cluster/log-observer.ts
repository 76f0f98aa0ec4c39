/**
 * Observes the trace events and reports of servers and clients, attributes each to an upload, and passes it to the
 * oracle.
 */
import { SOURCE_EMPTY } from "../../../kernel/client/upload/uploader.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { FUTURE_SIGNATURE_MAX_MS } from "../../invariants/black-box/replication/convergence.ts";
import type { LedgerVersion, UploadObservation } from "../../invariants/black-box/upload-ledger.ts";
import { type Script, type Verb, actionsOf } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type {
  ProtocolUnderTest,
  ClientSpec,
  RunLookup,
  NodeSpec,
  MachineOutput,
} from "../protocols/protocol-interface.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import { addSignatureEntry, renewSignatureEntry } from "../clients/signatures.ts";
import type { SimulatedCluster } from "./cluster-state.ts";
import { Violation } from "../../invariants/violation.ts";

export type LogObserver = {
  /** The version that each client has signed, by client name. */
  readonly signed: ReadonlyMap<string, LedgerVersion>;
  /** Handles a trace event from a server or client. */
  logged(cluster: SimulatedCluster, host: Host, output: Extract<MachineOutput, { kind: "mark" }>): void;
  /** Records the signature of an entry that `addSignatureEntry` has created. */
  recordSignature(cluster: SimulatedCluster, entry: ClientSpec, version: LedgerVersion): void;
  /** Handles a report from a client to its user. */
  reported(cluster: SimulatedCluster, host: Host, report: UploaderReport): void;
};

/**
 * If a client's clock is behind the current version's timestamp, it signs with that timestamp plus at most this many
 * milliseconds.
 */
const SUPERSEDE_GAP_MS = 2;

/** Verbs that can change the membership that servers see, or the images that they accept. */
const MEMBERSHIP_VERBS: readonly string[] = [
  "join",
  "leave",
  "peers",
  "names",
  "config",
  "reload",
  "keys",
  "start",
];

/** Returns true if the action may change the number of servers that a client must count. */
function changesMembership(action: Verb, confirm: "all" | "majority"): boolean {
  if (confirm === "majority" && action.kind === "start") return action.machine !== null;
  return MEMBERSHIP_VERBS.includes(action.kind);
}

/**
 * Creates the observer of server and client logs. `nodes` maps names to the run's servers, including those that join
 * later.
 */
export function createLogObserver(
  protocol: ProtocolUnderTest,
  nodes: ReadonlyMap<string, NodeSpec>,
): LogObserver {
  const signed = new Map<string, LedgerVersion>();
  const uploadsBySignature = new Map<string, number[]>();
  const signedAt = new Map<number, number>();
  const versions = new Map<number, { readonly at: string; readonly image: string }>();
  /** The signature timestamps so far, by path and signing key. */
  const timestampsByKey = new Map<string, readonly number[]>();
  /** The image that each server most recently accepted for a path and signature timestamp, keyed by all three. */
  const acceptedImages = new Map<string, string>();

  const lookup: RunLookup = {
    uploadsOf: (path, image, timestamp) => uploadsBySignature.get(`${path} ${image} ${timestamp}`) ?? [],
    hostOfMachine(machine) {
      const found = [...nodes.values()].filter((spec) => spec.machine === machine);
      // A cloned machine ID does not identify a single host.
      return found.length === 1 ? (found[0]?.name ?? null) : null;
    },
    hostOfAddress: (address) => [...nodes.values()].find((spec) => spec.address === address)?.name ?? null,
  };

  function observeOutput(cluster: SimulatedCluster, host: Host, output: MachineOutput): void {
    const isSignedAgain = output.kind === "mark" && output.mark === "signing" && signed.has(host.name);
    if (isSignedAgain && !prepareToSignAgain(cluster, host, output.fields)) return;
    const spec = nodes.get(host.name) ?? cluster.clients.get(host.name);
    if (spec === undefined) return;
    for (const observation of protocol.observe(spec, output, lookup)) observe(cluster, observation, host);
  }

  /**
   * Gives a client's further signature an entry in the ledger. Returns false if it is for another client's image, in
   * which case it has been recorded too.
   */
  function prepareToSignAgain(cluster: SimulatedCluster, { name }: Host, fields: TraceFields): boolean {
    const [client, before] = [cluster.clients.get(name), signed.get(name)];
    const version = { image: String(fields["image"]), timestamp: Number(fields["timestamp"]) };
    const content = cluster.oracle.ledger.contentOf(client?.upload.path ?? "", version.image);
    if (client === undefined || before === undefined || content === null)
      throw new Violation("unauthorised", `${name} signed an image that nobody has uploaded`);
    if (version.image === before.image) {
      signed.set(renewSignatureEntry(cluster, client, content).name, before);
      return true;
    }
    const { canary: _, ...plain } = client;
    const entry = addSignatureEntry(
      cluster,
      { ...plain, oldImage: version.image, known: version.image },
      content,
    );
    recordEntry(cluster, entry, version);
    return false;
  }

  function recordEntry(cluster: SimulatedCluster, { id, signer }: ClientSpec, version: LedgerVersion): void {
    const host = cluster.world.host(signer ?? "");
    if (host !== undefined) observe(cluster, { kind: "signed", upload: id, ...version }, host);
  }

  /** Returns true if the server has already accepted a different image with the same path and timestamp. */
  function hasTimestampTie(upload: number, host: string): boolean {
    const mine = versions.get(upload);
    if (mine === undefined) return false;
    const before = acceptedImages.get(`${host} ${mine.at}`);
    acceptedImages.set(`${host} ${mine.at}`, mine.image);
    return before !== undefined && before !== mine.image;
  }

  /**
   * Returns how many servers must confirm an upload. With `all` or `majority`, the number is certain only if the membership
   * never changes.
   */
  function requiredConfirmations(
    script: Script,
    { upload: { confirm = 0 } }: ClientSpec,
  ): { readonly hosts: readonly string[]; readonly count: number } {
    const hosts = [...nodes.keys()];
    if (typeof confirm === "number") return { hosts, count: confirm };
    const hasStableMembership = !actionsOf(script).some((action) => changesMembership(action, confirm));
    const count = confirm === "all" ? hosts.length : Math.floor(hosts.length / 2) + 1;
    return { hosts, count: hasStableMembership ? count : 1 };
  }

  function recordSignature(
    cluster: SimulatedCluster,
    observation: Extract<UploadObservation, { kind: "signed" }>,
    wall: number,
  ): void {
    const { clients, deliveries, oracle, checkedServers, coverage, world } = cluster;
    const [{ upload, image, timestamp }, now] = [observation, world.timeline.now()];
    signedAt.set(upload, now);
    deliveries.signed(upload, now);
    const spec = [...clients.values()].find((each) => each.id === upload || each.canary?.retreat === upload);
    const path = spec?.upload.path ?? "";
    if (spec?.id === upload) signed.set(spec.name, observation);
    if (protocol.speaks && isEmptyReplace(spec))
      throw new Violation("empty_signed", `${spec?.name} signed an image without files`);
    // A client may sign with a future timestamp only to supersede an earlier signature by its own key, because it
    // trusts no other key.
    const own = `${path} ${spec?.upload.key}`;
    const before = timestampsByKey.get(own) ?? [];
    timestampsByKey.set(own, [...before, timestamp]);
    const isAfterOwn = before.some((time) => timestamp > time && timestamp <= time + SUPERSEDE_GAP_MS);
    if (timestamp > wall + FUTURE_SIGNATURE_MAX_MS + SUPERSEDE_GAP_MS && !isAfterOwn)
      throw new Violation("signed_ahead", `${spec?.name} signed ${timestamp - wall} ms ahead of its clock`);
    const counts = (time: number): boolean =>
      time <= timestamp + FUTURE_SIGNATURE_MAX_MS - SUPERSEDE_GAP_MS || before.includes(time);
    // Until the first fault, every server responds to the client's query for the current version.
    if (spec?.upload.looks === true && coverage.trafficBeforeFault() === null)
      for (const to of spec.upload.to) {
        const server = checkedServers.get(to);
        if (server !== undefined) oracle.clientReads.signed(spec.name, server, path, timestamp, now, counts);
      }
    const name = `${path} ${image} ${timestamp}`;
    versions.set(upload, { at: `${path} ${timestamp}`, image });
    uploadsBySignature.set(name, [...(uploadsBySignature.get(name) ?? []), upload]);
  }

  function observe(cluster: SimulatedCluster, observation: UploadObservation, host: Host): void {
    const { clients, deliveries, hostile, oracle, checkedServers, clockSteppedAt, coverage, world } = cluster;
    if (observation.kind === "signed") recordSignature(cluster, observation, host.clock.now().wall);
    // If the server's clock was stepped after the client signed, the server may have validated the timestamp against
    // its clock before the step.
    const isClockUnchanged = (clockSteppedAt.get(host.name) ?? 0) <= (signedAt.get(observation.upload) ?? 0);
    if (observation.kind === "accepted" && hasTimestampTie(observation.upload, observation.host))
      coverage.countRareEvent("equal_timestamps_met");
    if (observation.kind === "accepted" && observation.fresh === true && isClockUnchanged) {
      const { timestamp = 0 } = oracle.ledger.signed.get(observation.upload) ?? {};
      const excessMs = timestamp - host.clock.now().wall - FUTURE_SIGNATURE_MAX_MS;
      const detail = `accepted #${observation.upload}, whose timestamp is ${Math.round(excessMs / 1000)} s beyond the limit`;
      if (excessMs > 0) throw new Violation("future_taken", `${host.name} ${detail}`);
    }
    const server =
      observation.kind === "acknowledged" && clients.has(host.name)
        ? checkedServers.get(observation.host)
        : undefined;
    if (server !== undefined && !oracle.mayBeCorrupt()) oracle.hooks.checkReceipt(server, observation.upload);
    if (observation.kind === "acknowledged")
      deliveries.reported(observation.upload, observation.host, world.timeline.now());
    // Acceptances and receipts from a Byzantine server guarantee nothing.
    if ("host" in observation && hostile.has(observation.host)) return;
    oracle.observe(observation);
  }

  return {
    signed,
    logged: observeOutput,
    recordSignature: recordEntry,
    reported(cluster, host, report) {
      const { clients, damaged, spuriouslyRejected, oracle, refused, script, checkedServers } = cluster;
      observeOutput(cluster, host, { kind: "report", report });
      const client = clients.get(host.name);
      if (report.type === "rejected") refused.set(`${host.name} ${report.host}`, report.reason);
      if (report.type === "rejected" && damaged.has(host.name)) spuriouslyRejected.add(host.name);
      const isHealthy = !cluster.disturbedAt.has(host.name) && !damaged.has(host.name);
      if (report.type === "error" && isHealthy && !(isEmptyReplace(client) && report.code === SOURCE_EMPTY))
        throw new Violation("source_blamed", `${host.name} reports ${report.code} of ${report.detail}`);
      if (client !== undefined)
        oracle.uploadResults.reported(
          client.id,
          report,
          (name) => (cluster.hostile.has(name) ? undefined : checkedServers.get(name)),
          requiredConfirmations(script, client),
        );
    },
  };
}

/** Returns true if the client must refuse its upload, because it would replace an image with an empty directory. */
function isEmptyReplace(client: ClientSpec | undefined): boolean {
  return client?.upload.isEmpty === true && client.upload.mode === "replace";
}
