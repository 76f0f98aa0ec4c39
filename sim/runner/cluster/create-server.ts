/** Creates the servers of a script, each with its initial configuration, peer file and disks. */
import {
  DEFAULT_SETTINGS,
  type DirectorySettings,
  type Hook,
  type ServerSettings,
} from "../../../kernel/boundary/config.ts";
import { byHookEvent, type HookEvent } from "../../../kernel/core/model/hook-events.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import { keyedPrng, nextUint32 } from "../../../kernel/core/base/prng.ts";
import type { Json } from "../../../kernel/server/monitoring/status/status.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { addressOf, DB_ROOT, IMAGES_ROOT, SITE_KEY, VERSIONS_ROOT } from "../../world/network/addresses.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { hasHook, type HookRules } from "../../scenarios/script/hook-rules.ts";
import { SIGNING_KEYS, type SigningKey } from "../../scenarios/script/operator-verbs.ts";
import { withRevocations } from "./signer-annotations.ts";
import { simulateHook } from "./simulated-hooks.ts";
import { installUnits } from "./simulated-units.ts";
import { unitActionsOf } from "../../scenarios/script/unit-rules.ts";
import type { Script, VerbOf } from "../../scenarios/script/script.ts";
import type { SigningKeyRule, NodeSpec } from "../protocols/protocol-interface.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { resolvePeers } from "./peer-resolution.ts";
import { withKeyRule } from "./config-changes.ts";
import { installDiskErrorHook } from "../faults/disk-errors.ts";
import { configure, currentAddressOf, type SimulatedCluster } from "./cluster-state.ts";
import { getOrCreate } from "../../invariants/tables.ts";
import { scriptedSecurityOf } from "../faults/security-changes.ts";

const IMAGES_DEVICE = 2; // a separate file system, so syncing the images does not sync the database
const CASE_INSENSITIVE_NAMES = { fold: (name: string) => name.toLowerCase(), bytesMax: 255 };
const HOOK_TIMEOUT_MICROS = 60 * SECOND;
/** The keys that may upload unless a `config` line overrides them. */
const TRUSTED_KEYS: readonly SigningKey[] = SIGNING_KEYS.filter((key) => key !== "stranger");

export function addNode(
  cluster: SimulatedCluster,
  name: string,
  peers: readonly string[],
  machine: string | null = null,
): Host {
  const { script, world, protocol } = cluster;
  const overrides = configOf(script, name);
  const append = overrides?.append ?? script.cluster.append;
  const levels = overrides?.levels ?? script.cluster.levels;
  const keys = overrides?.keys ?? TRUSTED_KEYS;
  const clean = overrides?.clean ?? script.cluster.clean ?? "no";
  const rules = clean === "no" ? null : clean;
  const isHookless = !protocol.speaks || overrides?.old === true || overrides?.isHookless === true; // custom protocols have no hooks
  const hooks = isHookless ? null : (script.cluster.hooks ?? null);
  const spec: NodeSpec = {
    name,
    address: addressOf(name),
    machine: machineOf(machine ?? name),
    db: DB_ROOT,
    directories: [{ key: SITE_KEY, root: IMAGES_ROOT }],
    beside: otherDirectoriesOf(script, name),
    levels,
    append,
    isServing: true,
    clean: rules,
    keepList: rules?.list === true ? "" : null,
    peers: peerFileOf(cluster, name, peers),
    ...(script.cluster.hasDnsName === true ? { hasDnsName: true } : {}),
    keys: [...cluster.commonKeys].reduce<readonly SigningKeyRule[]>(
      (rules, [key, rule]) => withKeyRule(rules, key, rule),
      keys.map((key) => ({ key, publicKey: cluster.publicKeyOf(key), until: null, uploads: true })),
    ),
    space: [],
    isOld: overrides?.old === true,
    folds: overrides?.folds === true,
    features: overrides?.old === true ? [] : featuresWithout(cluster.disabled.get(name) ?? []),
    settings: settingsOf(script.cluster, name, hooks),
    hooks,
    limits: script.cluster.limits ?? {},
    security: scriptedSecurityOf(cluster.securityChanges, name, overrides?.old === true),
  };
  configure(cluster, spec);
  const { layout, hooks: { units } = {} } = script.cluster;
  const layouts = keyedPrng(String(script.seed), "layout", name);
  const host = world.addHost({
    name,
    address: addressOf(name),
    listens: true,
    disk: script.cluster.disk,
    boot(start) {
      const hasCommands = script.lines.some(({ verb }) => verb.kind === "commands");
      const annotate = (page: Json): Json =>
        hasCommands ? withRevocations(cluster.model, name, page) : page;
      const before = cluster.nodes.get(name) as NodeSpec;
      const isLinked = layout === "linked" || (layout === "mixed" && nextUint32(layouts) % 3 > 0);
      if (isLinked !== (before.isLinked ?? false)) configure(cluster, { ...before, isLinked });
      const process = protocol.node(cluster.nodes.get(name) as NodeSpec, start, annotate);
      if (!protocol.speaks) return process;
      cluster.dnsCaches.delete(name);
      const events = process.events.map((each) =>
        each.kind === "peers_resolved" ? resolvePeers(cluster, name) : each,
      );
      return { ...process, events };
    },
    commandOf: (run, prng) => simulateHook(cluster, name, run, prng),
    ...(units && { systemd: installUnits(cluster, name, units) }),
  });
  if (script.cluster.hasClones === true) host.disk.enableCloning(script.cluster.hasWideClones && 128 * 1024);
  host.disk.makeRoot(DB_ROOT);
  host.disk.makeRoot(IMAGES_ROOT, IMAGES_DEVICE);
  if (layout !== undefined) host.disk.makeRoot(VERSIONS_ROOT, IMAGES_DEVICE);
  for (const root of spec.folds === true ? [IMAGES_ROOT, VERSIONS_ROOT] : [])
    host.disk.setNames(root, CASE_INSENSITIVE_NAMES);
  for (const { root } of spec.beside ?? []) host.disk.makeRoot(root, IMAGES_DEVICE);
  installDiskErrorHook(cluster, host);
  return host;
}

/**
 * Returns the server's additional directories. Their names are long, so that the full list does not fit in one packet.
 */
function otherDirectoriesOf({ cluster: { beside = 0 } }: Script, name: string): NodeSpec["directories"] {
  const count = Math.max(0, beside - (Number(name.slice(1)) % 2));
  return Array.from({ length: count }, (_, at) => {
    const key = `beside-${String(at).padStart(4, "0")}-${"long".repeat(12)}`;
    return { key, root: `/srv/${key}` as RootName };
  });
}

export function settingsOf(
  cluster: Script["cluster"],
  name: string,
  hooks: HookRules | null,
): ServerSettings {
  const { zones, versions = 0, uploadRate, downloadRate } = cluster;
  const timeoutMs = (hooks?.timeout ?? HOOK_TIMEOUT_MICROS) / MILLISECOND;
  const hookOf = (event: HookEvent): Hook | null => {
    if (hooks === null || !hasHook(hooks, event)) return null;
    const units = event === "after" ? hooks.units : undefined;
    return {
      command: hooks[event] === null ? [] : [event],
      ...(units && { units: unitActionsOf(units), settleMs: Math.ceil(units.settle / MILLISECOND) }),
      timeoutMs,
    };
  };
  return {
    ...DEFAULT_SETTINGS,
    everywhere: { ...byHookEvent(hookOf), keepVersions: versions, ...policySettingsOf(cluster) },
    zone: zoneOf(zones, name),
    uploadRate: uploadRate ?? null,
    downloadRate: downloadRate ?? null,
  };
}

type PolicySettings = Pick<
  DirectorySettings,
  "requiredSignatures" | "environment" | "allowDelete" | "keepLog"
>;

/** Returns the settings that a line's `POLICY_OPTIONS` give. */
export function policySettingsOf(
  line: { readonly [Name in keyof PolicySettings]: PolicySettings[Name] | undefined } & {
    readonly mtimeStep?: string | undefined;
  },
): PolicySettings & Pick<DirectorySettings, "mtimeStepMs"> {
  const { requiredSignatures, environment, allowDelete, keepLog, mtimeStep } = line;
  const mtimeStepMs = mtimeStep && (mtimeStep === "1ms" ? 1 : 1_000);
  const given = Object.entries({ requiredSignatures, environment, allowDelete, keepLog, mtimeStepMs });
  return Object.fromEntries(given.filter(([, value]) => value !== undefined));
}

export function zoneOf(zones: number | undefined, name: string): string | null {
  return zones === undefined ? null : `zone${Number(/\d+$/.exec(name)?.[0] ?? "0") % zones}`;
}

/** Returns the script's `config` line for a server, if there is one. */
function configOf({ lines }: Script, name: string): VerbOf<"config"> | undefined {
  return lines.flatMap(({ verb }) => (verb.kind === "config" && verb.host === name ? verb : []))[0];
}

export function peerFileOf(
  cluster: SimulatedCluster,
  name: string,
  peers: readonly string[],
): NodeSpec["peers"] {
  return peers
    .filter((peer) => peer !== name)
    .map((peer) => {
      const [entry, address] = [
        getOrCreate(peerEntries, peer, () => ({ name: peer, address: addressOf(peer) })),
        currentAddressOf(cluster, peer),
      ];
      return entry.address === address ? entry : { name: peer, address };
    });
}

/** Shares peer entries between peer files, because a run may have a thousand files of a thousand entries each. */
const peerEntries = new Map<string, NodeSpec["peers"][number]>();

export function machineOf(name: string): string {
  const stream = keyedPrng("machine", name);
  return Array.from({ length: 4 }, () => nextUint32(stream).toString(16).padStart(8, "0")).join("");
}
