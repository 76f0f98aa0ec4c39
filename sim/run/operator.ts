/**
 * Executes the operator actions that `life.ts` defines, such as reloading the configuration, changing keys or mounting
 * a volume.
 */
import { unreachable } from "../../kernel/assert.ts";
import type { ServerSettings } from "../../kernel/config.ts";
import type { Event } from "../../kernel/event.ts";
import { WALL_ZERO_MS } from "../world/clock.ts";
import type { Cluster } from "./cluster.ts";
import { IMAGES, KEY } from "../network/addresses.ts";
import { setSite, withRule } from "./server-files.ts";
import { settingsOf } from "./servers.ts";
import { watchFaults } from "./failing-calls.ts";
import type { Host } from "../world/host-types.ts";
import { otherNameOf } from "../disk/calls.ts";
import { putForeign } from "../disk/foreign.ts";
import type { Address } from "../../kernel/ids.ts";
import { byteStringOfText } from "../../kernel/text.ts";
import { keepLists } from "../script/keep-lists.ts";
import type { LifeVerb } from "../script/life.ts";
import { lookAt } from "./look.ts";
import { deceive } from "./outsider.ts";
import { setLeads } from "./peer-names.ts";
import { secure } from "./security.ts";
import { mountVolume, unmountVolumes } from "./volumes.ts";
import type { Cast, KeyRule, NodeSpec } from "./participants.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

const MIB = 2 ** 20;
const DISK_BYTES = 100 * 1024 * MIB;
const LOOK = 5 * SECOND; // interval between free space reports to a server

/** Executes one operator action on a server. Returns false if it had no effect. */
export function operate(cluster: Cluster, cast: Cast, host: Host, verb: LifeVerb): boolean {
  const spec = cluster.nodes.get(host.name);
  if (spec === undefined || cast.told === undefined) return false;
  switch (verb.kind) {
    case "reload": {
      const { directory, append, levels, clean, hooks, versions, readers, isBroken = false } = verb;
      const why = isBroken ? "configs/site.yaml: line 1: not understood" : null;
      host.feed({ kind: "files_kept", files: "configuration", why });
      if (isBroken) return true;
      const rules = clean === null ? spec.clean : clean === "no" ? null : clean;
      const commands = hooks === undefined ? {} : commandsOf(cluster, spec, hooks);
      if (commands === null) return false;
      const settings = commands.settings ?? spec.settings;
      return change(cluster, cast, host, {
        ...spec,
        ...commands,
        ...(settings === undefined ? {} : { settings: changed(settings, versions, readers) }),
        directories: verb.isMoved === true ? spec.directories.map(moved) : spec.directories,
        isServing: directory ?? spec.isServing,
        append: append ?? spec.append,
        levels: levels ?? spec.levels,
        clean: rules,
        keepList: rules?.list === true ? (spec.keepList ?? "") : null,
      });
    }
    case "keys": {
      const keys = withRule(spec.keys, verb.key, ruleOf(cluster, verb));
      return change(cluster, cast, host, { ...spec, keys });
    }
    case "put":
      return put(cluster, host, verb.path);
    case "space": {
      cluster.coverage.hit("space", host);
      const root = verb.place === "images" ? (spec.directories[0]?.root ?? IMAGES) : null;
      // A new identity tells the server that a different file system, with the same contents, is mounted there.
      const identity = `with ${verb.free} MiB`;
      const space = { root, totalBytes: DISK_BYTES, freeBytes: verb.free * MIB, identity };
      cluster.nodes.set(host.name, {
        ...spec,
        space: [...spec.space.filter((each) => each.root !== root), space],
      });
      tellSpace(cluster, host);
      return true;
    }
    case "mount":
      return mountVolume(cluster, host, verb);
    case "unmount":
      return unmountVolumes(cluster, host);
    case "look":
      return lookAt(cluster, host);
    case "names":
      return setLeads(cluster, host, verb.name, verb.leads);
    case "record":
      return host.record();
    case "secure":
      return secure(cluster, verb);
    case "deceive":
      cluster.coverage.hit("deceive", host);
      deceive(cluster.world, host, verb.lasting, () => cluster.healed);
      return true;
    case "speak":
      host.station.sourceAddress = verb.address === 0 ? host.station.address : otherAddress(host, verb.address);
      // The server also receives at its new source address.
      cluster.world.network.addAddress(host.station, host.station.sourceAddress);
      cluster.coverage.hit("speak", host);
      return true;
    default:
      return unreachable(verb);
  }
}

/**
 * Applies the `versions` and `readers` options. Simulated directories have no `download-keys`, so enforcing them locks
 * out all users.
 */
function changed(settings: ServerSettings, versions?: number, hasReaders?: boolean): ServerSettings {
  const { everywhere, enforceDownloadKeys: before } = settings;
  const enforceDownloadKeys = hasReaders === undefined ? before : hasReaders ? [] : [KEY];
  const keepVersions = versions ?? everywhere.keepVersions;
  return { ...settings, enforceDownloadKeys, everywhere: { ...everywhere, keepVersions } };
}

function moved({ key, root }: NodeSpec["directories"][number]): NodeSpec["directories"][number] {
  return { key, root: otherNameOf(root) };
}

/**
 * Returns the settings that enable or disable hooks on a server, or null if the cluster has no hooks or the server
 * emulates 0.6.12.
 */
function commandsOf(
  { script }: Cluster,
  { name, isOld }: NodeSpec,
  hasThem: boolean,
): Pick<NodeSpec, "hooks" | "settings"> | null {
  if (script.cluster.hooks === undefined || isOld === true) return null;
  const hooks = hasThem ? script.cluster.hooks : null;
  return { hooks, settings: settingsOf(script.cluster, name, hooks) };
}

/** Returns an alternative address for a host, which no peer file lists. */
function otherAddress({ station: { address } }: Host, nth: number): Address {
  return address.replace(/^10\.0\./, `10.${200 + nth}.`) as Address;
}

/** Changes a signing key on all servers, including those that join later. */
export function changeKeys(cluster: Cluster, cast: Cast, verb: Extract<LifeVerb, { kind: "keys" }>): boolean {
  cluster.commonKeys.set(verb.key, ruleOf(cluster, verb));
  const hosts = [...cluster.nodes.keys()].flatMap((name) => cluster.world.host(name) ?? []);
  return hosts.map((host) => operate(cluster, cast, host, { ...verb, host: host.name })).includes(true);
}

/** Restores a server's free disk space when the faults end. */
export function freeSpace(cluster: Cluster, host: Host): void {
  const spec = cluster.nodes.get(host.name);
  if (spec === undefined || spec.space.length === 0) return;
  const space = spec.space.map((each) => ({ ...each, freeBytes: each.totalBytes }));
  cluster.nodes.set(host.name, { ...spec, space });
  host.feed({ kind: "space", places: space });
}

/**
 * Reports free space periodically for the whole run, as the daemon does, because a download that waits for space needs
 * a later measurement.
 */
function tellSpace(cluster: Cluster, host: Host): void {
  const places = cluster.nodes.get(host.name)?.space ?? [];
  if (places.length === 0) return;
  if (!cluster.healed) cluster.oracle.disturbed(host.name); // low disk space is a valid reason to reject an upload
  const frozen = host.isFrozen() ? ({ isFrozen: true } as const) : {};
  host.feed({ kind: "space", places: places.map((place) => ({ ...place, ...frozen })) });
  cluster.world.timeline.after(LOOK, () => tellSpace(cluster, host));
}

/** Applies a new configuration to a server: a running process is notified, and later processes start with it. */
function change(cluster: Cluster, cast: Cast, host: Host, spec: NodeSpec): boolean {
  const before = cluster.nodes.get(host.name);
  cluster.coverage.hit(before?.keys === spec.keys ? "reload" : "keys", host);
  cluster.nodes.set(host.name, spec);
  setSite(cluster, spec);
  const site = cluster.checkedServers.get(host.name);
  if (site !== undefined && before?.hooks !== spec.hooks) cluster.oracle.hooks.recordReconfigured(site);
  const events: readonly Event[] = [...(cast.told?.(spec) ?? []), ...keepLists(spec)];
  for (const event of events) host.feed(event);
  return true;
}

function ruleOf(
  { world, publicKeyOf }: Cluster,
  { key, term }: Extract<LifeVerb, { kind: "keys" }>,
): KeyRule | null {
  if (term === "no") return null;
  const rule = { key, publicKey: publicKeyOf(key), until: null, uploads: true };
  if (term === "yes") return rule;
  const end = term === "retired" ? world.timeline.now() : term;
  return { ...rule, until: WALL_ZERO_MS + Math.floor(end / MILLISECOND), uploads: term !== "retired" };
}

/** Creates a foreign directory at an image path, unless the path is occupied or a commit is running. */
function put(cluster: Cluster, host: Host, path: string): boolean {
  const site = cluster.checkedServers.get(host.name);
  const inside = byteStringOfText(path.slice(KEY.length + 2));
  if (site === undefined || host.requests().has("commit") || host.disk.subtree(IMAGES, inside) !== null)
    return false;
  host.disk.setFaultHook(null);
  putForeign(host.disk, IMAGES, inside, host.name, path);
  watchFaults(cluster, host);
  cluster.coverage.hit("put", host);
  cluster.oracle.recordForeignDirectory(site, path);
  return true;
}
