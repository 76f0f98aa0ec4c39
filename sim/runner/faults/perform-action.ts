/** Executes the actions of a script, most of which inject a fault into the cluster. */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import { createStrayFile } from "../../world/disk/content/foreign-files.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";
import { DB_ROOT, IMAGES_ROOT, VERSIONS_ROOT, SITE_KEY } from "../../world/network/addresses.ts";
import { makeByzantine } from "./byzantine-server.ts";
import { addNode, machineOf, peerFileOf } from "../cluster/create-server.ts";
import { setKeepList, setPeers } from "../cluster/config-changes.ts";
import { changeAddress, setDnsResponse } from "./address-changes.ts";
import { changeSecurity } from "./security-changes.ts";
import { startRecordCommand } from "../clients/record-commands.ts";
import { startSync } from "../clients/syncing-client.ts";
import { startDeployment } from "../clients/deploying-clients.ts";
import { startTimedCommand } from "../sequences/timed-command.ts";
import { startUpload } from "../clients/uploading-clients.ts";
import { startWatcher } from "../clients/watching-client.ts";
import { startVotersCommand } from "../clients/voters-command.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { HostPairs } from "../../world/network/network.ts";
import type { DiskImage } from "../../world/disk/disk.ts";
import { isOperatorVerb, type DiskLocation } from "../../scenarios/script/operator-verbs.ts";
import { changeKeys, performOperatorAction } from "./operator-actions.ts";
import type { Verb, WhenVerb, VerbOf } from "../../scenarios/script/script.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { configure, secretOf, type SimulatedCluster } from "../cluster/cluster-state.ts";
import { diskPathOf, hasHeldDownload } from "../observation/inspect-server.ts";

const HOUR_MICROS = 3_600 * SECOND;
const YEAR_MICROS = 8_766 * HOUR_MICROS;

/** Executes one action. Returns false if it had no effect, for example because its target does not exist. */
export function performAction(cluster: SimulatedCluster, verb: Exclude<Verb, WhenVerb>): boolean {
  const { world, nodes, coverage, protocol } = cluster;
  const { network, links } = world;
  switch (verb.kind) {
    case "run":
      return true;
    case "commands":
      return protocol.speaks; // The runner performs them after the timed lines.
    case "upload":
      startUpload(cluster, verb);
      return true;
    case "change":
      if (protocol.speaks) cluster.changes.start(cluster, verb, secretOf(cluster.script, "known"));
      return protocol.speaks;
    case "deploy":
      if (protocol.speaks) startDeployment(cluster, verb, secretOf(cluster.script, "known"));
      return protocol.speaks;
    case "command":
      if (protocol.speaks) startTimedCommand(cluster, verb);
      return protocol.speaks;
    case "outage":
      cluster.outages.set(verb.host, world.timeline.now() + verb.lasting);
      return (cluster.script.cluster.hooks?.after ?? null) !== null;
    case "sync":
      if (protocol.speaks) startSync(cluster, verb, secretOf(cluster.script, "known"));
      return protocol.speaks;
    case "delete":
    case "approve":
      return protocol.speaks && startRecordCommand(cluster, verb);
    case "voters": {
      const retire = (): void => {
        for (const host of verb.retires === true && !cluster.healed ? (verb.remove ?? []) : [])
          performAction(cluster, { kind: "leave", host });
      };
      if (protocol.speaks) startVotersCommand(cluster, verb, retire);
      return protocol.speaks;
    }
    case "read":
      return cluster.readers.start(cluster, verb);
    case "watch":
      if (protocol.speaks) startWatcher(cluster, verb);
      return protocol.speaks;
    case "link": {
      const { kind: _, from, to, delay, ...rule } = verb;
      network.addRule(from, to, { ...rule, ...(delay && { delayMin: delay.min, delayMax: delay.max }) });
      return true;
    }
    case "cut":
    case "heal": {
      const { from, to, oneWay, only } = verb;
      return network[verb.kind](oneWay ? [[from, to]] : bothDirections(from, to), only) > 0;
    }
    case "reset":
    case "halve": {
      const ended = links[verb.kind === "halve" ? "makeHalfOpen" : "reset"](verb.from, verb.to);
      const at = [verb.from, verb.to]
        .map((name) => world.host(name))
        .find((host) => host?.state() !== "down");
      if (ended > 0) coverage.hit(verb.kind, at ?? null);
      return ended > 0;
    }
    case "flap":
      return flap(cluster, verb);
    case "split":
      return split(cluster, verb);
    case "join":
      return join(cluster, verb);
    case "config":
      return nodes.has(verb.host); // the configuration was applied when the server was created
    case "disable":
      return disable(cluster, verb);
    case "fail": {
      // Store the disk fault under the host's name, because it may target a client whose host does not exist yet.
      const known = cluster.faults.get(verb.host) ?? [];
      const { call, code, count } = verb;
      cluster.faults.set(verb.host, [...known, { call, code, count, left: count }]);
      return true;
    }
    default:
      break;
  }
  if (
    (verb.kind === "crash" ||
      verb.kind === "start" ||
      verb.kind === "keep" ||
      verb.kind === "dns" ||
      verb.kind === "starve") &&
    verb.host === "*"
  )
    return applyToAllServers(cluster, verb);
  if (verb.kind === "keys" && verb.host === "*") return changeKeys(cluster, verb);
  if (verb.kind === "secure" && verb.host === "*") return changeSecurity(cluster, verb);
  const host = world.host(verb.host);
  // The script line that created the host was removed, for example by the shrinker.
  if (host === undefined) return false;
  if (isOperatorVerb(verb)) return performOperatorAction(cluster, host, verb);
  const recordHit = (): void => coverage.hit(verb.kind, host);
  const recordHang = (until: number): void => {
    recordHit();
    cluster.busyUntil = Math.max(cluster.busyUntil, until);
  };
  switch (verb.kind) {
    case "rate":
      host.station.up.bitsPerSecond = verb.up === 0 ? Infinity : verb.up * 1_000;
      host.station.down.bitsPerSecond = verb.down === 0 ? Infinity : verb.down * 1_000;
      cluster.deliveries.rateChanged(cluster.world.timeline.now());
      recordHit();
      return true;
    case "crash":
      return crash(cluster, host, verb.disk, verb.only);
    case "save":
      cluster.diskSnapshots.set(host.name, host.disk.snapshot());
      return nodes.has(host.name);
    case "start":
      cluster.stopped.delete(verb.host);
      // Only servers can be started. A client that has exited stays down.
      if (!nodes.has(verb.host) || cluster.left.has(verb.host) || host.state() !== "down") return false;
      if (verb.machine !== null) changeMachineId(cluster, host, verb.machine);
      if (verb.address !== undefined) changeAddress(cluster, host, verb.address);
      host.start();
      return true;
    case "dns":
      coverage.hit("peers", host);
      return setDnsResponse(cluster, host.name, verb.peers);
    case "leave":
      return leaveCluster(cluster, host);
    case "peers":
      recordHit();
      if (verb.isLasting === true)
        cluster.peerFiles.set(verb.host, peerFileOf(cluster, verb.host, verb.peers));
      return setPeers(cluster, verb.host, peerFileOf(cluster, verb.host, verb.peers));
    case "keep":
      if (!setKeepList(cluster, host.name, verb)) return false;
      recordHit();
      return true;
    case "pause":
      if (host.state() !== "running") return false;
      recordHit();
      host.pause();
      return true;
    case "resume":
      if (host.state() !== "paused") return false;
      host.resume();
      return true;
    case "stop":
    case "restart":
      if (host.state() !== "running" || !nodes.has(host.name)) return false;
      coverage.hit("restart", host);
      if (verb.kind === "stop") cluster.stopped.add(host.name);
      host.feed({ kind: "stop" });
      return true;
    case "stall":
      if (host.state() === "down") return false;
      recordHit();
      host.station.stalledUntil = world.timeline.now() + verb.lasting;
      return true;
    case "clock":
      recordHit();
      if (Math.abs(verb.step) >= YEAR_MICROS) coverage.countRareEvent("clock_stepped_years");
      else if (Math.abs(verb.step) >= HOUR_MICROS) coverage.countRareEvent("clock_stepped_hours");
      stepClock(cluster, host, Math.round(verb.step / MILLISECOND));
      host.clock.setDrift(verb.drift);
      return true;
    case "slow":
      recordHit();
      host.setSlowness(verb.factor);
      return true;
    case "starve":
      host.starve(verb.factor, verb.factor * verb.compression);
      return true;
    case "hang":
      host.hang(verb.call, verb.lasting, () => recordHang(world.timeline.now() + verb.lasting));
      return true;
    case "freeze": {
      const until = world.timeline.now() + verb.lasting;
      host.freeze(until, () => recordHang(until));
      return true;
    }
    case "lose":
      recordHit();
      cluster.monitor.impair(host.name, "disk_error");
      host.disk.loseWrites(verb.isTold);
      return true;
    case "rot":
    case "edit":
      return corruptFile(cluster, host, verb);
    case "litter":
      return addStrayFile(cluster, host, verb.nth);
    case "lock": {
      const release = host.disk.lockTree(...diskPathOf(verb.path));
      if (release !== null) world.timeline.after(verb.lasting, release);
      return release !== null;
    }
    case "remove":
      return deleteImage(cluster, host, verb);
    case "touch":
      if (host.requests().has("commit") || !host.disk.touchTree(...diskPathOf(verb.path))) return false;
      cluster.monitor.record({ kind: "times_lost", host: host.name, path: verb.path });
      return true;
    case "betray":
      recordHit();
      cluster.monitor.impair(host.name, "byzantine");
      makeByzantine(host, verb.how, world);
      return true;
    default:
      return unreachable(verb);
  }
}

export function stepClock({ monitor }: SimulatedCluster, host: Host, ms: number): void {
  monitor.record({ kind: "clock_stepped", host: host.name, ms });
  host.clock.stepWall(ms);
}

function applyToAllServers(
  cluster: SimulatedCluster,
  verb: VerbOf<"crash" | "start" | "keep" | "dns" | "starve">,
): boolean {
  const results = Array.from(cluster.nodes.keys(), (name) => {
    const host = cluster.world.host(name);
    if (verb.kind === "crash" && (host === undefined || host.state() === "down")) return false;
    if (verb.kind === "crash") cluster.coverage.hit("mass_crash", host ?? null);
    return performAction(cluster, {
      ...verb,
      host: name,
      ...(verb.kind === "start" ? { machine: null } : {}),
    });
  });
  return results.includes(true);
}

/** Gives a server a new machine ID, and leaves its disk unchanged. */
function changeMachineId(cluster: SimulatedCluster, host: Host, machine: string): void {
  const spec = cluster.nodes.get(host.name);
  if (spec === undefined) return;
  cluster.coverage.hit("machine", host);
  cluster.coverage.countRareEvent("machine_changed");
  configure(cluster, { ...spec, machine: machineOf(machine) });
}

/** Disables protocol features on a host. A running process keeps its features until it restarts. */
function disable(cluster: SimulatedCluster, { host, features }: VerbOf<"disable">): boolean {
  const { disabled, nodes } = cluster;
  disabled.set(host, features);
  const spec = nodes.get(host);
  if (spec !== undefined) configure(cluster, { ...spec, features: featuresWithout(features) });
  return true;
}

/** Alternately cuts and heals a link, until the action's duration or the fault phase ends. */
function flap(cluster: SimulatedCluster, verb: VerbOf<"flap">): boolean {
  const { world, coverage } = cluster;
  const { network, timeline } = world;
  const { from, to, every } = verb;
  const ends = timeline.now() + verb.lasting;
  const toggle = (isCut: boolean): void => {
    if (cluster.healed) return;
    const over = timeline.now() >= ends;
    network[isCut || over ? "heal" : "cut"](bothDirections(from, to));
    if (!isCut && !over) coverage.hit("flap", world.host(from === "*" ? to : from) ?? null);
    if (!over) timeline.after(every, () => toggle(!isCut));
  };
  toggle(false);
  return true;
}

function bothDirections(a: string, b: string): HostPairs {
  return [
    [a, b],
    [b, a],
  ];
}

function split({ world, coverage, nodes }: SimulatedCluster, { from, to }: VerbOf<"split">): boolean {
  const { network } = world;
  const done = network.cut(from.flatMap((a) => to.flatMap((b) => bothDirections(a, b)))) > 0;
  const named = new Set([...from, ...to]);
  const whole = [...nodes.keys()].every((name) => named.has(name));
  for (const name of done ? from.filter((each) => nodes.has(each)) : [])
    coverage.hit(whole ? "split" : "partial", world.host(name) ?? null);
  return done;
}

function join(cluster: SimulatedCluster, verb: VerbOf<"join">): boolean {
  const { world, left, nodes } = cluster;
  const known = world.host(verb.host);
  if (known === undefined) {
    const host = addNode(cluster, verb.host, verb.peers, verb.machine);
    cluster.coverage.hit(verb.machine === null ? "join" : "clone", host);
    host.start();
    return true;
  }
  if (!left.delete(verb.host)) return false;
  for (const { name, peers } of nodes.values()) {
    if (name === verb.host) setPeers(cluster, name, peerFileOf(cluster, name, verb.peers));
    else setPeers(cluster, name, [...peers, ...peerFileOf(cluster, name, [verb.host])]);
  }
  cluster.coverage.hit("rejoin", known);
  cluster.stopped.delete(verb.host);
  known.start();
  return true;
}

/** Stops a server and removes it from every peer file. */
export function leaveCluster(cluster: SimulatedCluster, host: Host): boolean {
  const { nodes, left } = cluster;
  if (!cluster.nodes.has(host.name) || left.has(host.name)) return false;
  cluster.coverage.hit("leave", host);
  left.add(host.name);
  host.crash("kept");
  for (const { name, peers } of nodes.values()) {
    const others = peers.filter((peer) => peer.name !== host.name);
    if (others.length < peers.length) setPeers(cluster, name, others);
  }
  return true;
}

function crash(cluster: SimulatedCluster, host: Host, how: string, only?: DiskLocation): boolean {
  const { world, diskSnapshots, nodes, coverage } = cluster;
  if (how === "weak" || how === "ordered" || how === "kept") {
    if (host.state() === "down") return false;
    coverage.hit(`crash_${how}`, host);
    host.crash(how);
    return true;
  }
  if (!nodes.has(host.name)) return false;
  const other = world.host(how);
  const whole =
    how === "empty" ? null : how === "old" ? diskSnapshots.get(host.name) : other?.disk.snapshot();
  if (whole === undefined) return false;
  const disk =
    only === undefined
      ? whole
      : withRootsReplaced(
          host.disk.snapshot(),
          only === "images" ? [IMAGES_ROOT, VERSIONS_ROOT] : [DB_ROOT],
          whole,
        );
  coverage.hit(how === "empty" || how === "old" ? `disk_${how}` : "disk_copied", host);
  host.crash({ disk, name: how });
  // Copying a file gives it a new change time, by which a server recognises a restored database.
  if (only !== "images") host.disk.touchFiles(DB_ROOT);
  return true;
}

/** Returns a copy of the disk contents `current` in which some root directories are taken from `from` instead. */
function withRootsReplaced(
  current: DiskImage,
  roots: readonly RootName[],
  from: DiskImage | null,
): DiskImage {
  const disk = new Map(current);
  for (const root of roots) {
    const other = from?.get(root);
    if (other === undefined) disk.delete(root);
    else disk.set(root, other);
  }
  return disk;
}

/**
 * Corrupts or edits a file. It does nothing during a commit, because no server could detect damage between verifying a
 * stage and switching to it.
 */
function corruptFile(cluster: SimulatedCluster, host: Host, verb: VerbOf<"rot" | "edit">): boolean {
  if (!cluster.nodes.has(host.name) || host.requests().has("commit")) return false;
  if (verb.kind === "rot" && verb.place === "images" && hasHeldDownload(host)) return false;
  const root = verb.place === "images" ? IMAGES_ROOT : DB_ROOT;
  const stream = keyedPrng(String(cluster.script.seed), verb.kind, host.name, String(verb.nth));
  const only = verb.place === "images" ? "" : "indexes/";
  const inodes: number[] = [];
  const below = (limit: number): number => randomBelow(stream, limit);
  const path = host.disk.damage(root, verb.nth, below, verb.kind, only, (inode) => inodes.push(inode));
  if (path === null) return false;
  cluster.world.trace.nameFile(path);
  cluster.coverage.hit(verb.kind, host);
  if (verb.place === "images") recordDamage(cluster, host, inodes, verb.kind === "edit");
  else cluster.monitor.impair(host.name, "index_damaged");
  return true;
}

function recordDamage(
  { monitor }: SimulatedCluster,
  host: Host,
  inodes: readonly number[],
  isEdit: boolean,
): void {
  for (const inode of inodes) monitor.record({ kind: "file_damaged", host: host.name, inode, isEdit });
  monitor.reviewTrees(host, "fault");
}

/**
 * Adds a stray file to a replaced tree. It does nothing while the tree is being reused, because a file added just
 * before a rename would enter the new version.
 */
function addStrayFile({ world }: SimulatedCluster, host: Host, nth: number): boolean {
  const requests = host.requests();
  if (requests.has("prepare_stage") || requests.has("commit") || requests.has("keep_version")) return false;
  const path = createStrayFile(host.disk, IMAGES_ROOT, DB_ROOT, nth);
  if (path !== null) world.trace.nameFile(path);
  return path !== null;
}

function deleteImage(cluster: SimulatedCluster, host: Host, { path, keepsLink }: VerbOf<"remove">): boolean {
  const inside = byteStringOfText(path.slice(SITE_KEY.length + 2));
  if (
    !cluster.nodes.has(host.name) ||
    host.requests().has("commit") ||
    !host.disk.deleteTree(IMAGES_ROOT, inside, keepsLink)
  )
    return false;
  cluster.coverage.hit("remove", host);
  cluster.monitor.reviewTrees(host, "fault");
  return true;
}
