/** What the servers and clients of a run say to their logs and users: which upload it is about, and what the oracle learns from it. */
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

/** The cluster that is heard. */
type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  readonly tally: Tally;
  readonly deliveries: Deliveries;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly sites: ReadonlyMap<string, Site>;
  readonly hostile: ReadonlySet<string>;
  readonly damaged: ReadonlySet<string>;
  readonly steps: ReadonlyMap<string, number>;
  readonly refused: Map<string, string>;
  readonly misheard: Set<string>;
};

export type Witness = {
  /** What each client has signed, by the client's name. */
  readonly signed: ReadonlyMap<string, Signed>;
  /** A server or client has written a line to its log. */
  logged(cluster: Cluster, host: Host, seen: Extract<Seen, { kind: "mark" }>): void;
  /** A client has told its user something. */
  reported(cluster: Cluster, host: Host, report: Report): void;
  /** A fault has hit this client. */
  disturbed(client: string): void;
  /** Some message was damaged. */
  doubt(): void;
};

/** An upload is signed so much later than the version before, where the clock is behind that. */
const AFTER_MS = 2;

/** Lines after which servers know of others than all, or some take other images. */
const MEMBERS: readonly string[] = ["join", "leave", "peers", "names", "config", "reload", "keys", "start"];

/** @param nodes  the servers of the run, by name; others may come */
export function createWitness(cast: Cast, nodes: ReadonlyMap<string, NodeSpec>): Witness {
  const troubled = new Set<string>();
  const signed = new Map<string, Signed>();
  const signings = new Map<string, number[]>();
  const signedAt = new Map<number, number>();
  const versions = new Map<number, { readonly at: string; readonly image: string }>();
  /** By path and key, the times that were signed. */
  const timesBy = new Map<string, readonly number[]>();
  let isFlipped = false;
  /** By server, by path and timestamp, the image that it accepted last. */
  const met = new Map<string, Map<string, string>>();

  const lookup: Lookup = {
    uploadsOf: (path, image, timestamp) => signings.get(`${path} ${image} ${timestamp}`) ?? [],
    hostOfMachine(machine) {
      const found = [...nodes.values()].filter((spec) => spec.machine === machine);
      return found.length === 1 ? (found[0]?.name ?? null) : null; // a cloned id names no single host
    },
    hostOfAddress: (address) => [...nodes.values()].find((spec) => spec.address === address)?.name ?? null,
  };

  function hear(cluster: Cluster, host: Host, seen: Seen): void {
    const spec = nodes.get(host.name) ?? cluster.clients.get(host.name);
    if (spec === undefined) return;
    for (const observation of cast.observe(spec, seen, lookup)) observe(cluster, observation, host);
  }

  /** The same server has accepted another image with this timestamp at this path. */
  function hasEqual(upload: number, host: string): boolean {
    const mine = versions.get(upload);
    const there = met.get(host) ?? new Map<string, string>();
    met.set(host, there);
    if (mine === undefined) return false;
    const before = there.get(mine.at);
    there.set(mine.at, mine.image);
    return before !== undefined && before !== mine.image;
  }

  /** Of a cluster that stays as it is, a client that wants all knows how many these are. */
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
    const { clients, deliveries, oracle, sites, tally, world } = cluster;
    signedAt.set(seen.upload, world.timeline.now());
    deliveries.signed(seen.upload, world.timeline.now());
    const spec = [...clients.values()].find(
      (each) => each.id === seen.upload || each.canary?.retreat === seen.upload,
    );
    if (spec?.id === seen.upload) signed.set(spec.name, seen);
    if (cast.speaks && isRefused(spec))
      throw new Violation("empty_signed", `${spec?.name} signed an image without files`);
    // A client trusts its own key alone.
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
    // Before the first fault every server has answered it.
    if (spec?.upload.looks === true && tally.calm() === null)
      for (const to of spec.upload.to) {
        const site = sites.get(to);
        const { path } = spec.upload;
        if (site !== undefined)
          oracle.readings.signed(spec.name, site, path, seen.timestamp, world.timeline.now(), counts);
      }
    const name = `${spec?.upload.path} ${seen.image} ${seen.timestamp}`;
    versions.set(seen.upload, { at: `${spec?.upload.path} ${seen.timestamp}`, image: seen.image });
    signings.set(name, [...(signings.get(name) ?? []), seen.upload]);
  }

  function observe(cluster: Cluster, seen: Observation, host: Host): void {
    const { clients, deliveries, hostile, oracle, sites, steps, tally, world } = cluster;
    if (seen.kind === "signed") sign(cluster, seen, host.clock.now().wall);
    // It may have been judged by the clock as it was before it was set.
    const steady = (steps.get(host.name) ?? 0) <= (signedAt.get(seen.upload) ?? 0);
    if (seen.kind === "accepted" && hasEqual(seen.upload, seen.host)) tally.saw("equal_timestamps_met");
    if (seen.kind === "accepted" && seen.fresh === true && steady) {
      oracle.expectPresent(seen.upload, host.name, host.clock.now().wall + FUTURE_MS);
    }
    const site = seen.kind === "acknowledged" && clients.has(host.name) ? sites.get(seen.host) : undefined;
    if (site !== undefined && !isFlipped && hostile.size === 0) oracle.hooks.received(site, seen.upload);
    if (seen.kind === "acknowledged") deliveries.reported(seen.upload, seen.host, world.timeline.now());
    // What a server that lies accepts or reports is no promise.
    if ("host" in seen && hostile.has(seen.host)) return;
    oracle.observe(seen);
  }

  return {
    signed,
    logged: hear,
    reported(cluster, host, report) {
      const { clients, damaged, misheard, oracle, refused, script, sites } = cluster;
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
    doubt: () => void (isFlipped = true),
  };
}

/** Without a file in its directory it replaces nothing. */
function isRefused(client: ClientSpec | undefined): boolean {
  return client?.upload.isEmpty === true && client.upload.mode === "replace";
}
