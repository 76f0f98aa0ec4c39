/**
 * A watcher reports only versions that a server has served, in order, and catches up once the faults have ended.
 *
 * It follows one server at a time, and may choose any that responds. It must therefore reach the oldest version among the
 * responding servers that it has been given or has contacted. Once they have converged, that is the final version.
 * A server that is cut off from most of its peers is no excuse, if the watcher knows one that is not.
 *
 * A watcher reports an outage if all servers that it can reach are cut off, and its end if it knows a server that is not. The
 * warning that the servers are behind takes precedence, and `watch-comparison.ts` checks it.
 */
import { parseJsonPage, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { Address, OpId } from "../../../kernel/core/model/ids.ts";
import { type Fact, imageOf, isOlder, type Version } from "../../model/facts.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { DecodedStep } from "../dispatch.ts";
import { cborFieldOf, readCborItem } from "../frame-decoder.ts";
import type { InvariantFactory, Pending } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasFixedLayout, hasFullMesh } from "./preconditions.ts";
import { type Verdict, verdictOn } from "../../model/verdict.ts";
import { serves, trusts } from "../../model/configuration.ts";

/** A watcher keeps only this many of a server's peers, so it is not known to have any one of a longer list. */
const FALLBACKS_MAX = 4;

type Watcher = {
  readonly path: string;
  readonly from: readonly string[];
  readonly polls: boolean;
  readonly contacted: Set<string>;
  /** Its connections to the servers in `from`. */
  readonly namedConns: Set<number>;
  /** The latest peer addresses that it has received from one of those, and its pending request for them. */
  peers: readonly (string | null)[];
  peersRequest: OpId | null;
  last: Version | null;
  condition: Fact<"watch_status">["condition"];
};

export const faithfulWatchers: InvariantFactory = ({ model, world }) => {
  const watchers = new Map<string, Map<string, Watcher>>();
  const hostAt = (address: string | null): string => world.network.endpointAt(address as Address)?.name ?? "";

  function responds(server: Host, { station }: Host): boolean {
    const { network } = world;
    if (server.state() !== "running" || !model.config(server.name).isServing) return false;
    return network.reaches(station, server.station) && network.reaches(server.station, station);
  }

  function admitsWatcher(server: string): boolean {
    const { security, keys } = model.config(server);
    return security?.mode !== "closed" || keys.some(({ key, until }) => key === "known" && until === null);
  }

  /** Returns true if no packet reaches the server from half of the cluster or more. */
  function isCutOff(server: Host): boolean {
    const senders = world
      .hosts()
      .filter((each) => model.servers.has(each.name) && each.state() === "running")
      .filter((each) => world.network.reaches(each.station, server.station, "datagrams"));
    return 2 * senders.length <= model.servers.size && hasFullMesh(model);
  }

  function findLag(client: Host, watcher: Watcher, healthy: readonly Host[]): Pending | null {
    const { path, from, peers, contacted, last } = watcher;
    // A watcher ignores a peer that was not configured for the directory when it was listed, and cannot find one that has moved.
    const fallbacks =
      peers.length > FALLBACKS_MAX
        ? []
        : peers.map(hostAt).filter((each) => each !== "" && hasFixedLayout(model, each));
    const known = [...from, ...fallbacks];
    const servers = world
      .hosts()
      .filter((each) => (known.includes(each.name) || contacted.has(each.name)) && responds(each, client));
    const witnesses = servers.filter(
      (each) => known.includes(each.name) && healthy.includes(each) && admitsWatcher(each.name),
    );
    const isAhead = ({ name }: Host): boolean => {
      const { tree, version } = model.replica(name, path);
      // A later signature of the reported image changes no file, so the watcher does not report it.
      const isOvertaken = servers.some((each) => {
        const other = model.replica(each.name, path).version;
        return other !== null && other.image === last?.image && isOlder(version, other);
      });
      return (
        imageOf(tree) !== null && imageOf(tree) !== last?.image && isOlder(last, version) && !isOvertaken
      );
    };
    const names = new Set(healthy.map(({ name }) => name));
    const verdictsOn = ({ name: peer }: Host): readonly Verdict[] => {
      const { version } = model.replica(peer, path);
      // A watcher leaves a server that does not serve its path.
      const behind = servers.filter((each) => !isAhead(each) && serves(model.config(each.name), path));
      return version === null
        ? []
        : behind.map(({ name }) => verdictOn(model, name, { peer, path, version }, names));
    };
    const ahead = witnesses.filter(
      (each) =>
        isAhead(each) && verdictsOn(each).every(({ kind }) => kind === "required" || kind === "blocked"),
    );
    const witness = ahead[0] ?? witnesses[0];
    const hasMajority = 2 * healthy.length > model.servers.size && hasFullMesh(model);
    if (witness !== undefined && hasMajority && watcher.condition === "outage")
      return [
        "watch_outage",
        `${client.name} still reports an outage at ${path}, but ${witness.name} is healthy`,
      ];
    if (watcher.condition === "live" && servers.every(isCutOff))
      return [
        "watch_outage",
        `${client.name} reports no outage at ${path}, but its servers are down or cut off`,
      ];
    if (witness === undefined || ahead.length === 0) return null;
    const lagging = servers.filter((each) => !isAhead(each) && !(hasMajority && isCutOff(each)));
    // A server reports that it cannot take a version only if it knows of it.
    const isSilent = (server: Host): boolean =>
      !healthy.includes(server) ||
      !hasFullMesh(model) ||
      !model.config(server.name).features.includes("watch") ||
      watcher.polls;
    if (model.excuse("watcher_unaware_of_lag", lagging.some(isSilent))) return null;
    const keepsFirstVersion = ({ name }: Host): boolean =>
      model.config(name).append && last !== null && imageOf(model.replica(name, path).tree) === last.image;
    if (model.excuse("append_only", lagging.some(keepsFirstVersion))) return null;
    const { version } = model.replica(witness.name, path);
    const rejectsSigner = ({ name }: Host): boolean =>
      version !== null && !model.signaturesOf(path, version).some((each) => trusts(model.config(name), each));
    if (model.excuse("watcher_ignores_rejected_key", lagging.some(rejectsSigner))) return null;
    const served = model.describe(path, version);
    return [
      "watch_stale",
      `${client.name} last reported ${model.describe(path, last)} at ${path}, but ${witness.name} has ${served}`,
    ];
  }

  function trackServers(watcher: Watcher, { event, effects, received }: DecodedStep): void {
    if (event.kind === "http_got" && event.op === watcher.peersRequest) {
      const rows = Object.values(parseJsonPage(event.body) ?? {});
      if (rows.length > 0) watcher.peers = rows.map((row) => stringFieldOf(row, "addr"));
    }
    const report =
      received !== null && watcher.namedConns.has(received.conn) && cborFieldOf(received.body, "report");
    if (report instanceof Uint8Array) {
      const peers = ["paths", watcher.path, "peers"].reduce(cborFieldOf, readCborItem(report));
      if (Array.isArray(peers) && peers.length > 0) watcher.peers = peers;
    }
    for (const effect of effects) {
      if (effect.kind !== "http_get" && effect.kind !== "dial") continue;
      const server = hostAt(effect.address);
      watcher.contacted.add(server);
      if (!watcher.from.includes(server)) continue;
      if (effect.kind === "dial") watcher.namedConns.add(effect.conn);
      else if (effect.path === "/peers/") watcher.peersRequest = effect.op;
    }
  }

  return {
    onFact(fact) {
      if (fact.kind === "watch_started") {
        const { host, path, from, polls } = fact;
        const initial = {
          contacted: new Set<string>(),
          namedConns: new Set<number>(),
          peers: [],
          peersRequest: null,
          last: null,
          condition: "live" as const,
        };
        getOrCreate(watchers, host, () => new Map()).set(path, { path, from, polls, ...initial });
      }
      if (fact.kind !== "watch_reported" && fact.kind !== "watch_status") return;
      const watcher = watchers.get(fact.host)?.get(fact.path) as Watcher;
      if (fact.kind === "watch_status") {
        watcher.condition = fact.condition;
        return;
      }
      const { host, path, version } = fact;
      const report = `${host} reports ${model.describe(path, version)} at ${path}`;
      const wasServed = [...model.servers.keys()].some((each) =>
        model.replica(each, path).hasServed(version.image),
      );
      if (!wasServed || model.signaturesOf(path, version).length === 0)
        throw new Violation("watch_unserved", `${report}, which no server has served`);
      if (!isOlder(watcher.last, version))
        throw new Violation("watch_went_back", `${report} after ${model.describe(path, watcher.last)}`);
      watcher.last = version;
    },
    onStep({ name }, step) {
      for (const watcher of watchers.get(name)?.values() ?? []) trackServers(watcher, step);
    },
    findPending(healthy) {
      for (const [name, paths] of watchers) {
        const client = world.host(name);
        if (client?.state() !== "running") continue;
        for (const watcher of paths.values()) {
          const pending = findLag(client, watcher, healthy);
          if (pending !== null) return pending;
        }
      }
      return null;
    },
  };
};
