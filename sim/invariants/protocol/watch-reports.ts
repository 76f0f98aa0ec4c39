/**
 * A watcher reports only versions that a server has served, in order, and catches up once the faults have ended.
 *
 * It follows one server at a time, and may choose any that responds. It must therefore reach the oldest version among the
 * responding servers that it has been given or has contacted. Once they have converged, that is the final version.
 */
import { parseJsonPage, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { Address, OpId } from "../../../kernel/core/model/ids.ts";
import { imageOf, isOlder, type Version } from "../../model/facts.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { InvariantFactory, Pending } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { hasFixedLayout } from "./preconditions.ts";

/** A watcher keeps only this many of a server's peers, so it is not known to have any one of a longer list. */
const FALLBACKS_MAX = 4;

type Watcher = {
  readonly path: string;
  readonly from: readonly string[];
  readonly contacted: Set<string>;
  /** The latest peer list that it has received, and its pending request for one. */
  peers: readonly string[];
  peersRequest: OpId | null;
  last: Version | null;
};

export const faithfulWatchers: InvariantFactory = ({ model, world }) => {
  const watchers = new Map<string, Watcher>();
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

  function findLag(client: Host, watcher: Watcher, healthy: readonly Host[]): Pending | null {
    const { path, from, peers, contacted, last } = watcher;
    // A watcher ignores a peer that was not configured for the directory when it was listed.
    const fallbacks = peers.length > FALLBACKS_MAX ? [] : peers.filter((each) => hasFixedLayout(model, each));
    const known = [...from, ...fallbacks];
    const servers = world
      .hosts()
      .filter((each) => (known.includes(each.name) || contacted.has(each.name)) && responds(each, client));
    const witness = servers.find(
      (each) => known.includes(each.name) && healthy.includes(each) && admitsWatcher(each.name),
    );
    const isAhead = ({ name }: Host): boolean => {
      const { tree, version } = model.replica(name, path);
      return imageOf(tree) !== null && imageOf(tree) !== last?.image && isOlder(last, version);
    };
    if (witness === undefined || !servers.every(isAhead)) return null;
    const served = model.describe(path, model.replica(witness.name, path).version);
    return [
      "watch_stale",
      `${client.name} last reported ${model.describe(path, last)} at ${path}, but ${witness.name} has ${served}`,
    ];
  }

  return {
    onFact(fact) {
      if (fact.kind === "watch_started") {
        const { host, path, from } = fact;
        watchers.set(host, { path, from, contacted: new Set(), peers: [], peersRequest: null, last: null });
      }
      if (fact.kind !== "watch_reported") return;
      const [{ host, path, version }, watcher] = [fact, watchers.get(fact.host) as Watcher];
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
    onStep({ name }, { event, effects }) {
      const watcher = watchers.get(name);
      if (watcher === undefined) return;
      if (event.kind === "http_got" && event.op === watcher.peersRequest) {
        const rows = Object.values(parseJsonPage(event.body) ?? {});
        if (rows.length > 0) watcher.peers = rows.map((row) => hostAt(stringFieldOf(row, "addr")));
      }
      for (const effect of effects) {
        if (effect.kind !== "http_get") continue;
        watcher.contacted.add(hostAt(effect.address));
        if (effect.path === "/peers/") watcher.peersRequest = effect.op;
      }
    },
    findPending(healthy) {
      for (const [name, watcher] of watchers) {
        const client = world.host(name);
        const pending = client?.state() === "running" ? findLag(client, watcher, healthy) : null;
        if (pending !== null) return pending;
      }
      return null;
    },
  };
};
