/** Implements the `secure` verb, which sets the cluster keys and security mode of servers as an operator would. */
import { OPEN_SECURITY, type Security } from "../../../kernel/boundary/security-mode.ts";
import { fakeKeyId } from "../../world/network/fake-crypto.ts";
import type { SecureVerb } from "../../scenarios/script/operator-verbs.ts";
import type { Script } from "../../scenarios/script/script.ts";
import { configure, type SimulatedCluster } from "../cluster/cluster-state.ts";

export function changeSecurity(cluster: SimulatedCluster, verb: SecureVerb): boolean {
  cluster.securityChanges.push(verb);
  const names = verb.host === "*" ? [...cluster.nodes.keys()] : [verb.host];
  return names.map((name) => applySecurity(cluster, name)).includes(true);
}

/** Applies the current security settings to a server. Returns false if there is no such server. */
function applySecurity(cluster: SimulatedCluster, name: string): boolean {
  const spec = cluster.nodes.get(name);
  const host = cluster.world.host(name);
  if (spec === undefined || host === undefined) return false;
  const security = scriptedSecurityOf(cluster.securityChanges, name, spec.isOld === true);
  if (isSame(security, spec.security ?? OPEN_SECURITY)) return true;
  configure(cluster, { ...spec, security });
  cluster.coverage.hit("secure", host);
  if (host.state() === "down") return true;
  host.station.secrets.security = security;
  host.feed({ kind: "security_changed", security });
  return true;
}

function isSame(a: Security, b: Security): boolean {
  return a.mode === b.mode && a.keys.join() === b.keys.join();
}

/**
 * Applies the last `secure` action to all servers if any two have incompatible settings, because they could never
 * converge. The user of a client that has missed a rotation accepts the new key.
 */
export function healSecurity(cluster: SimulatedCluster): void {
  const last = cluster.securityChanges.at(-1);
  if (last === undefined) return;
  for (const { station } of cluster.world.hosts()) station.secrets.trust.isUserPresent = true;
  const all = [...cluster.nodes.values()].map(({ security = OPEN_SECURITY }) => security);
  if (all.every((a) => all.every((b) => isCompatible(a, b)))) return;
  changeSecurity(cluster, { ...last, host: "*" });
}

function isCompatible(a: Security, b: Security): boolean {
  if (a.mode === "open" || b.mode === "open") return a.mode === b.mode;
  return a.keys[0] !== undefined && b.keys.includes(a.keys[0]);
}

/** Returns the `secure` actions at time zero, which apply before any server starts. */
export function initialSecureActions({ lines }: Script): SecureVerb[] {
  return lines.flatMap(({ at, verb }) => (at === 0 && verb.kind === "secure" ? [verb] : []));
}

/** Returns the settings of the last `secure` action that applies to this server. A 0.6.12 server is always open. */
export function scriptedSecurityOf(
  actions: readonly SecureVerb[],
  name: string,
  isLegacy: boolean,
): Security {
  const last = actions.findLast(({ host }) => host === "*" || host === name);
  if (last === undefined || isLegacy) return OPEN_SECURITY;
  return { mode: last.mode, keys: last.keys.map(fakeKeyId) };
}
