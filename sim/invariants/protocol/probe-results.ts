/**
 * `/caught-up` tells a load balancer the truth about a server's disk.
 *
 * - It first passes only when the server has the versions that its peers had when it started, unless it has given up on them.
 * - It passes for a wrong tree only with `verifying`, and then not while a reachable peer confirms its own copy.
 * - Once it has passed, only a lost tree or a change of configuration fails it. Bit rot, downloads and switches do not.
 * - After the faults, it no longer says `verifying` of an intact tree.
 */
import { serves } from "../../model/configuration.ts";
import { isOlder } from "../../model/facts.ts";
import { keeps, verdictOn } from "../../model/verdict.ts";
import { readStatusPage, runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { describeDisk, hasRecordedTree, mayReportAsServed, samplePaths } from "./disk-comparison.ts";
import { hasFullMesh, hasTrueMessages } from "./preconditions.ts";

/** The shortest time after which the manual lets a server stop waiting for a peer. */
const PEER_TIMEOUT_MICROS = 10_000_000;
/** The manual promises a comparison with every peer up to this number. */
const COMPARED_PEERS_MAX = 8;
/** How long a server may overlook that a peer has verified its copy, or has returned. */
const DISCOVERY_MICROS = 10_000_000;

type Health = { readonly ok: boolean; readonly reason: string };

function probe(server: Host, path: string | null): Health {
  const query = path === null ? "" : `?path=${encodeURIComponent(path)}`;
  return readStatusPage(server, `/caught-up${query}`) as Health;
}

export const truthfulProbes: InvariantFactory = ({ model, world }) => {
  const processOf = perProcess(() => ({
    hasPassed: false,
    /** The paths for which the probe has passed without `verifying`. */
    passed: new Set<string>(),
    /** By path, since when the probe has passed for a wrong tree although a peer had a verified copy. */
    overlookedSince: new Map<string, number>(),
  }));

  function peersOf(server: Host): readonly Host[] {
    return world.hosts().filter((each) => each !== server && model.servers.has(each.name));
  }

  function checkFirstPass(server: Host): void {
    const host = server.name;
    const { startedAt } = model.host(host);
    if (model.env.now() - startedAt >= PEER_TIMEOUT_MICROS || model.servers.size > COMPARED_PEERS_MAX + 1)
      return;
    const servers = new Set(model.servers.keys());
    for (const { name: peer } of peersOf(server))
      for (const [path, { confirmed: version, committedAt, download, isDamageKnown }] of model.host(peer)
        .replicas) {
        if (version === null || committedAt >= startedAt || download !== null || isDamageKnown) continue;
        const own = model.replica(host, path);
        if (own.hasServed(version.image) || !isOlder(model.env.records(host, path).committed, version))
          continue;
        // A version that waits for its canaries does not delay the probe.
        if (model.signaturesOf(path, version.image).some(({ steps }) => steps.length > 0)) continue;
        if (!serves(model.config(peer), path) || !keeps(model, peer, path, version)) continue;
        if (verdictOn(model, host, { peer, path, version }, servers).kind !== "required") continue;
        if (hasFullMesh(model) && hasTrueMessages(model))
          throw new Violation(
            "wrong_probe",
            `${host} passes /caught-up with ${describeDisk(model, host, path)} at ${path}, but ${peer} has ${model.describe(path, version)}`,
          );
      }
  }

  function confirmsOwnCopy(peer: Host, server: Host, path: string): boolean {
    const { network } = world;
    const isReachable =
      network.reaches(server.station, peer.station) && network.reaches(peer.station, server.station);
    if (!isReachable || peer.state() !== "running" || model.config(peer.name).isOld === true) return false;
    const page = readStatusPage(peer, `/confirmation${encodeURIComponent(path).replaceAll("%2F", "/")}/`);
    return typeof (page as { image?: string } | null)?.image === "string";
  }

  function checkPassingProbe(server: Host, path: string, { reason }: Health): void {
    const [host, now] = [server.name, model.env.now()];
    const { overlookedSince } = processOf(server);
    const { committed, pending } = model.env.records(host, path);
    const isRight = [committed, pending].some(
      (each) => each && mayReportAsServed(model, host, path, each.image),
    );
    const finding = `${host} passes /caught-up for ${path} with ${describeDisk(model, host, path)}`;
    const isChanging = model.replica(host, path).removing !== null && committed === null;
    if (!isRight && !isChanging && !reason.startsWith("verifying"))
      throw new Violation("wrong_probe", `${finding} instead of ${model.describe(path, committed)}`);
    const holder = isRight ? undefined : peersOf(server).find((peer) => confirmsOwnCopy(peer, server, path));
    if (holder === undefined) return void overlookedSince.delete(path);
    const since = overlookedSince.get(path) ?? now;
    overlookedSince.set(path, since);
    if (now - since > DISCOVERY_MICROS && hasFullMesh(model) && hasTrueMessages(model))
      throw new Violation("wrong_probe", `${finding}, although ${holder.name} serves a verified copy`);
  }

  function checkFailingProbe(server: Host, path: string, { reason }: Health): void {
    const host = server.name;
    const { passed, overlookedSince } = processOf(server);
    overlookedSince.delete(path);
    if (!passed.has(path)) return;
    const { startedAt } = model.host(host);
    const { history, removing } = model.replica(host, path);
    const wasLost =
      removing !== null || history.some(({ at, tree }) => at >= startedAt && tree.kind !== "image");
    if (wasLost || model.configsSince(host, startedAt).length > 1) return;
    // A disk error can hide a tree.
    if (model.isImpairedSince(host, startedAt, "disk_error")) return;
    throw new Violation(
      "wrong_probe",
      `${host} has passed /caught-up for ${path}, and now reports ${reason}`,
    );
  }

  const sampler = samplePaths(model, (server, path) => {
    const health = probe(server, path);
    if (!health.ok) return checkFailingProbe(server, path, health);
    checkPassingProbe(server, path, health);
    if (!health.reason.startsWith("verifying")) processOf(server).passed.add(path);
  });

  return {
    onFact: sampler.onFact,
    onStep(server, step) {
      sampler.onStep(server, step);
      if (step.event.kind !== "wake" || !model.servers.has(server.name)) return;
      const state = processOf(server);
      if (state.hasPassed || runningStateOf(server) === null || !probe(server, null).ok) return;
      state.hasPassed = true;
      checkFirstPass(server);
      for (const path of model.signatures.keys()) sampler.sampleSoon(server.name, path);
    },
    findPending(healthy) {
      for (const server of healthy)
        for (const [path, { tree, isDamageKnown }] of model.host(server.name).replicas) {
          const isIntact =
            tree.kind === "image" &&
            !tree.isDamaged &&
            !isDamageKnown &&
            hasRecordedTree(model, server.name, path);
          if (isIntact && probe(server, path).reason.startsWith("verifying"))
            return ["wrong_probe", `/caught-up of ${server.name} still reports that it is verifying ${path}`];
        }
      return null;
    },
  };
};
