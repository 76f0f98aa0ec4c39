/**
 * Executes the operator actions that `script/operator-verbs.ts` defines, such as reloading the configuration, changing keys or mounting
 * a volume.
 */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { ServerSettings } from "../../../kernel/boundary/config.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { WALL_ZERO_MS } from "../../world/hosts/clock.ts";
import { IMAGES_ROOT, SITE_KEY } from "../../world/network/addresses.ts";
import { baseOf } from "../../model/configuration.ts";
import { readRecords, subtreeAt } from "../observation/inspect-server.ts";
import { withKeyRule } from "../cluster/config-changes.ts";
import { policySettingsOf, settingsOf } from "../cluster/create-server.ts";
import { installDiskErrorHook } from "./disk-errors.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { movedRootName } from "../../world/disk/calls/file-system-calls.ts";
import { createForeignDirectory } from "../../world/disk/content/foreign-files.ts";
import type { Address, Digest } from "../../../kernel/core/model/ids.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";
import { keepListEvents } from "../../scenarios/script/keep-lists.ts";
import type { OperatorVerb } from "../../scenarios/script/operator-verbs.ts";
import { unitNameOf } from "../../scenarios/script/unit-rules.ts";
import { startReplayAttack } from "./replay-attacker.ts";
import { setNameResolution } from "./dns-changes.ts";
import { changeSecurity } from "./security-changes.ts";
import { mountVolume, unmountVolumes } from "./volume-mounts.ts";
import type { SigningKeyRule, NodeSpec } from "../protocols/protocol-interface.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { configure, type SimulatedCluster } from "../cluster/cluster-state.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { checkStatusPages } from "../../invariants/protocol/status-endpoints.ts";

const MIB = 2 ** 20;
const DISK_BYTES = 100 * 1024 * MIB;
const SPACE_POLL_MICROS = 5 * SECOND; // interval between free space reports to a server

/** Executes one operator action on a server. Returns false if it had no effect. */
export function performOperatorAction(cluster: SimulatedCluster, host: Host, verb: OperatorVerb): boolean {
  const spec = cluster.nodes.get(host.name);
  if (spec === undefined || cluster.protocol.told === undefined) return false;
  switch (verb.kind) {
    case "reload": {
      const { directory, append, levels, clean, hooks, isBroken = false } = verb;
      const why = isBroken ? "configs/site.yaml: line 1: not understood" : null;
      host.feed({ kind: "files_kept", files: "configuration", why });
      if (isBroken) return true;
      const rules = clean === null ? spec.clean : clean === "no" ? null : clean;
      const clusterHooks = spec.isOld === true ? undefined : cluster.script.cluster.hooks;
      if (hooks !== undefined && clusterHooks === undefined) return false;
      const hookRules = hooks === undefined ? (spec.hooks ?? null) : hooks ? (clusterHooks ?? null) : null;
      const settings =
        hooks === undefined ? spec.settings : settingsOf(cluster.script.cluster, spec.name, hookRules);
      const moved = spec.directories.map(({ key, root }) => ({ key, root: movedRootName(root) }));
      // The operator who moves a directory also updates the absolute paths in its keep list.
      const keepList =
        verb.isMoved === true
          ? spec.keepList?.replaceAll(`${spec.directories[0]?.root}/`, `${moved[0]?.root}/`)
          : spec.keepList;
      return applyConfig(cluster, host, {
        ...spec,
        hooks: hookRules,
        ...(settings === undefined ? {} : { settings: withSettings(settings, verb) }),
        directories: verb.isMoved === true ? moved : spec.directories,
        isServing: directory ?? spec.isServing,
        append: append ?? spec.append,
        levels: levels ?? spec.levels,
        clean: rules,
        keepList: rules?.list === true ? (keepList ?? "") : null,
      });
    }
    case "keys": {
      const keys = withKeyRule(spec.keys, verb.key, ruleOf(cluster, verb));
      return applyConfig(cluster, host, { ...spec, keys });
    }
    case "applied": {
      if (spec.isOld === true) return false;
      const digest = (verb.isForked === true ? "f" : "a").repeat(64) as Digest;
      const applied = verb.generation === 0 ? null : { generation: verb.generation, digest };
      configure(cluster, { ...spec, applied });
      host.feed({ kind: "applied_changed", applied });
      return true;
    }
    case "put":
      return putForeignDirectory(cluster, host, verb.path);
    case "space": {
      cluster.coverage.hit("space", host);
      cluster.monitor.impair(host.name, "disk_full");
      const root = verb.place === "images" ? (spec.directories[0]?.root ?? IMAGES_ROOT) : null;
      // Report a new file-system identity, so that the server treats the disk as a different file system with the same
      // contents.
      const identity = `with ${verb.free} MiB`;
      const space = { root, totalBytes: DISK_BYTES, freeBytes: verb.free * MIB, identity };
      configure(cluster, {
        ...spec,
        space: [...spec.space.filter((each) => each.root !== root), space],
      });
      reportFreeSpace(cluster, host);
      return true;
    }
    case "mount":
      return mountVolume(cluster, host, verb);
    case "unmount":
      return unmountVolumes(cluster, host);
    case "systemctl":
      return cluster.systemd.get(host.name)?.operate(verb.command, unitNameOf(verb.unit)) ?? false;
    case "look":
      return checkStatusPages(cluster, host);
    case "names":
      return setNameResolution(cluster, host, verb.name, verb.leads);
    case "record":
      return host.record();
    case "secure":
      return changeSecurity(cluster, verb);
    case "deceive":
      cluster.coverage.hit("deceive", host);
      // Only a closed server rejects every forged datagram.
      if (spec.security?.mode !== "closed") cluster.monitor.impair(host.name, "corrupt_message");
      startReplayAttack(cluster.world, host, verb.lasting, () => cluster.healed);
      return true;
    case "speak":
      host.station.sourceAddress =
        verb.address === 0 ? host.station.address : otherAddress(host, verb.address);
      // Make the server reachable at the address that it now sends from.
      cluster.world.network.addAddress(host.station, host.station.sourceAddress);
      cluster.coverage.hit("speak", host);
      return true;
    default:
      return unreachable(verb);
  }
}

/**
 * Applies the options of `server.yaml`. Simulated directories have no `download-keys`, so enforcing them locks
 * out all users.
 */
function withSettings(settings: ServerSettings, verb: VerbOf<"reload">): ServerSettings {
  const { versions, readers: hasReaders, voters, forceVoters, voterCount } = verb;
  const { everywhere, enforceDownloadKeys: before } = settings;
  const enforceDownloadKeys = hasReaders === undefined ? before : hasReaders ? [] : [SITE_KEY];
  const keepVersions = versions ?? everywhere.keepVersions;
  const voting = {
    ...(voters === undefined ? {} : { voters }),
    ...(forceVoters === undefined ? {} : { forceVoters }),
    ...(voterCount === undefined ? {} : { voterCount }),
  };
  return {
    ...settings,
    enforceDownloadKeys,
    everywhere: { ...everywhere, keepVersions, ...voting, ...policySettingsOf(verb) },
  };
}

/** Returns an alternative address for a host, which no peer file lists. */
function otherAddress({ station: { address } }: Host, nth: number): Address {
  return address.replace(/^10\.\d+\./, `10.${200 + nth}.`) as Address;
}

/** Changes a signing key on all servers, including those that join later. */
export function changeKeys(cluster: SimulatedCluster, verb: VerbOf<"keys">): boolean {
  cluster.commonKeys.set(verb.key, ruleOf(cluster, verb));
  const hosts = [...cluster.nodes.keys()].flatMap((name) => cluster.world.host(name) ?? []);
  return hosts
    .map((host) => performOperatorAction(cluster, host, { ...verb, host: host.name }))
    .includes(true);
}

/** Restores a server's free disk space when the faults end. */
export function restoreFreeSpace(cluster: SimulatedCluster, host: Host): void {
  const spec = cluster.nodes.get(host.name);
  if (spec === undefined || spec.space.length === 0) return;
  const space = spec.space.map((each) => ({ ...each, freeBytes: each.totalBytes }));
  configure(cluster, { ...spec, space });
  host.feed({ kind: "space", places: space });
}

/**
 * Reports free space periodically for the whole run, as the daemon does, because a download that waits for space needs
 * a later measurement.
 */
function reportFreeSpace(cluster: SimulatedCluster, host: Host): void {
  const volumes = cluster.nodes.get(host.name)?.space ?? [];
  if (volumes.length === 0) return;
  const frozen = host.isFrozen() ? ({ isFrozen: true } as const) : {};
  host.feed({ kind: "space", places: volumes.map((volume) => ({ ...volume, ...frozen })) });
  cluster.world.timeline.after(SPACE_POLL_MICROS, () => reportFreeSpace(cluster, host));
}

/** Applies a new configuration to a server: a running process is notified, and later processes start with it. */
function applyConfig(cluster: SimulatedCluster, host: Host, spec: NodeSpec): boolean {
  const before = cluster.nodes.get(host.name);
  cluster.coverage.hit(before?.keys === spec.keys ? "reload" : "keys", host);
  configure(cluster, spec);
  cluster.monitor.record({ kind: "reload_queued", host: host.name });
  const events: readonly Event[] = [...(cluster.protocol.told?.(spec) ?? []), ...keepListEvents(spec)];
  for (const event of events) host.feed(event);
  return true;
}

function ruleOf(
  { world, publicKeyOf }: SimulatedCluster,
  { key, term }: VerbOf<"keys">,
): SigningKeyRule | null {
  if (term === "no") return null;
  const rule = { key, publicKey: publicKeyOf(key), until: null, uploads: true };
  if (term === "yes") return rule;
  const end = term === "retired" ? world.timeline.now() : term;
  return { ...rule, until: WALL_ZERO_MS + Math.floor(end / MILLISECOND), uploads: term !== "retired" };
}

/** Creates a foreign directory at an image path, unless the path is occupied or a commit is running. */
function putForeignDirectory(cluster: SimulatedCluster, host: Host, path: string): boolean {
  const inside = byteStringOfText(path.slice(SITE_KEY.length + 2));
  if (host.requests().has("commit") || host.disk.subtree(IMAGES_ROOT, inside) !== null) return false;
  // A deployed version also occupies the paths below it, and the next version discards what was added there.
  for (let above = baseOf(path); above !== ""; above = baseOf(above))
    if (readRecords(host, above).committed !== null && subtreeAt(host, above) !== null) return false;
  host.disk.setFaultHook(null);
  createForeignDirectory(host.disk, IMAGES_ROOT, inside, host.name, path);
  installDiskErrorHook(cluster, host);
  cluster.coverage.hit("put", host);
  cluster.monitor.reviewTrees(host, "fault");
  return true;
}
