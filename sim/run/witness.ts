/**
 * Observes the trace events and reports of servers and clients, attributes each to an upload, and passes it to the
 * oracle.
 */
import { SOURCE_EMPTY } from "../../kernel/client/uploader.ts";
import type { Report } from "../../kernel/report.ts";
import { FUTURE_MS } from "../oracle/convergence.ts";
import type { Signed } from "../oracle/ledger.ts";
import { type Observation, type Oracle, type Site, Violation } from "../oracle/oracle.ts";
import { deedOf, type Script } from "../script/script.ts";
import type { Deliveries } from "../measure/traffic.ts";
import type { Host } from "../world/host-types.ts";
import type { World } from "../world/world.ts";
import type { Cast, ClientSpec, Lookup, NodeSpec, Seen } from "./participants.ts";
import type { Tally } from "./tally.ts";

/** The parts of the cluster state that the observer needs. */
type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  readonly coverage: Tally;
  readonly deliveries: Deliveries;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly checkedServers: ReadonlyMap<string, Site>;
  readonly hostile: ReadonlySet<string>;
  readonly damaged: ReadonlySet<string>;
  readonly clockSteppedAt: ReadonlyMap<string, number>;
  readonly refused: Map<string, string>;
  readonly spuriouslyRejected: Set<string>;
};

export type Witness = {
  /** The version that each client has signed, by client name. */
  readonly signed: ReadonlyMap<string, Signed>;
  /** Handles a trace event from a server or client. */
  logged(cluster: Cluster, host: Host, seen: Extract<Seen, { kind: "mark" }>): void;
  /** Handles a report from a client to its user. */
  reported(cluster: Cluster, host: Host, report: Report): void;
  /** Records that a fault has hit this client. */
  disturbed(client: string): void;
  /** Records that some message was corrupted in transit. */
  recordCorruptMessage(): void;
};

/** A client whose clock is behind the current version signs up to this many milliseconds after that version. */
const AFTER_MS = 2;

/** Verbs that can change the membership that servers see, or the images that they accept. */
const MEMBERS: readonly string[] = ["join", "leave", "peers", "names", "config", "reload", "keys", "start"];

/** @param nodes  the servers of the run by name, including those that join later */
export function createWitness(cast: Cast, nodes: ReadonlyMap<string, NodeSpec>): Witness {
  const troubled = new Set<string>();
  const signed = new Map<string, Signed>();
  const signings = new Map<string, number[]>();
  const signedAt = new Map<number, number>();
  const versions = new Map<number, { readonly at: string; readonly image: string }>();
  /** The signature timestamps so far, by path and signing key. */
  const timesBy = new Map<string, readonly number[]>();
  let isFlipped = false;
  /** By server, path and timestamp: the image that the server accepted last. */
  const met = new Map<string, Map<string, string>>();

  const lookup: Lookup = {
    uploadsOf: (path, image, timestamp) => signings.get(`${path} ${image} ${timestamp}`) ?? [],
    hostOfMachine(machine) {
      const found = [...nodes.values()].filter((spec) => spec.machine === machine);
      // A cloned machine ID does not identify a single host.
      return found.length === 1 ? (found[0]?.name ?? null) : null;
    },
    hostOfAddress: (address) => [...nodes.values()].find((spec) => spec.address === address)?.name ?? null,
  };

  function hear(cluster: Cluster, host: Host, seen: Seen): void {
    const spec = nodes.get(host.name) ?? cluster.clients.get(host.name);
    if (spec === undefined) return;
    for (const observation of cast.observe(spec, seen, lookup)) observe(cluster, observation, host);
  }

  /** Returns true if the server has already accepted a different image with the same path and timestamp. */
  function hasEqual(upload: number, host: string): boolean {
    const mine = versions.get(upload);
    const there = met.get(host) ?? new Map<string, string>();
    met.set(host, there);
    if (mine === undefined) return false;
    const before = there.get(mine.at);
    there.set(mine.at, mine.image);
    return before !== undefined && before !== mine.image;
  }

  /**
   * Returns how many servers must confirm an upload. With `--confirm all`, the number is certain only if the membership
   * never changes.
   */
  function wantedBy(
    { lines }: Script,
    { upload: { confirm = 0 } }: ClientSpec,
  ): { readonly hosts: readonly string[]; readonly count: number } {
    const hosts = [...nodes.keys()];
    if (confirm !== "all") return { hosts, count: confirm };
    const isSteady = !lines.some(({ verb }) => MEMBERS.includes(deedOf(verb).kind));
    return { hosts, count: isSteady ? hosts.length : 1 };
  }

  function sign(cluster: Cluster, seen: Extract<Observation, { kind: "signed" }>, wall: number): void {
    const { clients, deliveries, oracle, checkedServers: sites, coverage: tally, world } = cluster;
    signedAt.set(seen.upload, world.timeline.now());
    deliveries.signed(seen.upload, world.timeline.now());
    const spec = [...clients.values()].find(
      (each) => each.id === seen.upload || each.canary?.retreat === seen.upload,
    );
    if (spec?.id === seen.upload) signed.set(spec.name, seen);
    if (cast.speaks && isRefused(spec))
      throw new Violation("empty_signed", `${spec?.name} signed an image without files`);
    // A client trusts only its own key, so only its own earlier signatures justify a timestamp in the future.
    const own = `${spec?.upload.path} ${spec?.upload.key}`;
    const before = timesBy.get(own) ?? [];
    timesBy.set(own, [...before, seen.timestamp]);
    const isAfterOwn = before.some((time) => seen.timestamp > time && seen.timestamp <= time + AFTER_MS);
    if (seen.timestamp > wall + FUTURE_MS + AFTER_MS && !isAfterOwn)
      throw new Violation(
        "signed_ahead",
        `${spec?.name} signed ${seen.timestamp - wall} ms ahead of its clock`,
      );
    const counts = (time: number): boolean =>
      time <= seen.timestamp + FUTURE_MS - AFTER_MS || before.includes(time);
    // Until the first fault, every server responds to the client's query for the current version.
    if (spec?.upload.looks === true && tally.trafficBeforeFault() === null)
      for (const to of spec.upload.to) {
        const site = sites.get(to);
        const { path } = spec.upload;
        if (site !== undefined)
          oracle.clientReads.signed(spec.name, site, path, seen.timestamp, world.timeline.now(), counts);
      }
    const name = `${spec?.upload.path} ${seen.image} ${seen.timestamp}`;
    versions.set(seen.upload, { at: `${spec?.upload.path} ${seen.timestamp}`, image: seen.image });
    signings.set(name, [...(signings.get(name) ?? []), seen.upload]);
  }

  function observe(cluster: Cluster, seen: Observation, host: Host): void {
    const { clients, deliveries, hostile, oracle, checkedServers: sites, clockSteppedAt: steps, coverage: tally, world } = cluster;
    if (seen.kind === "signed") sign(cluster, seen, host.clock.now().wall);
    // If the clock was stepped after the signature, the server may have validated the timestamp against the earlier
    // time.
    const steady = (steps.get(host.name) ?? 0) <= (signedAt.get(seen.upload) ?? 0);
    if (seen.kind === "accepted" && hasEqual(seen.upload, seen.host)) tally.countRareEvent("equal_timestamps_met");
    if (seen.kind === "accepted" && seen.fresh === true && steady) {
      oracle.checkNotFromFuture(seen.upload, host.name, host.clock.now().wall + FUTURE_MS);
    }
    const site = seen.kind === "acknowledged" && clients.has(host.name) ? sites.get(seen.host) : undefined;
    if (site !== undefined && !isFlipped && hostile.size === 0) oracle.hooks.checkReceipt(site, seen.upload);
    if (seen.kind === "acknowledged") deliveries.reported(seen.upload, seen.host, world.timeline.now());
    // Acceptances and receipts from a Byzantine server guarantee nothing.
    if ("host" in seen && hostile.has(seen.host)) return;
    oracle.observe(seen);
  }

  return {
    signed,
    logged: hear,
    reported(cluster, host, report) {
      const { clients, damaged, spuriouslyRejected: misheard, oracle, refused, script, checkedServers: sites } = cluster;
      hear(cluster, host, { kind: "report", report });
      const client = clients.get(host.name);
      if (report.type === "rejected") refused.set(`${host.name} ${report.host}`, report.reason);
      if (report.type === "rejected" && damaged.has(host.name)) misheard.add(host.name);
      const isWell = !troubled.has(host.name) && !damaged.has(host.name);
      if (report.type === "error" && isWell && !(isRefused(client) && report.code === SOURCE_EMPTY))
        throw new Violation("source_blamed", `${host.name} reports ${report.code} of ${report.detail}`);
      if (client !== undefined)
        oracle.reported(client.id, report, (name) => sites.get(name), wantedBy(script, client));
    },
    disturbed: (client) => void troubled.add(client),
    recordCorruptMessage: () => void (isFlipped = true),
  };
}

/** Returns true if the client must refuse its upload, because it would replace an image with an empty directory. */
function isRefused(client: ClientSpec | undefined): boolean {
  return client?.upload.isEmpty === true && client.upload.mode === "replace";
}
