/** Implements the `secure` verb, which changes the cluster keys and security mode of servers as an operator would. */
import { OPEN, type Security } from "../../kernel/security.ts";
import type { SecureVerb } from "../script/life.ts";
import type { Cluster } from "./cluster.ts";
import { securityOf } from "./secured.ts";

export function secure(cluster: Cluster, verb: SecureVerb): boolean {
  cluster.securityChanges.push(verb);
  const names = verb.host === "*" ? [...cluster.nodes.keys()] : [verb.host];
  return names.map((name) => refresh(cluster, name)).includes(true);
}

/** Applies the current security settings to a server. Returns false if there is no such server. */
function refresh(cluster: Cluster, name: string): boolean {
  const spec = cluster.nodes.get(name);
  const host = cluster.world.host(name);
  if (spec === undefined || host === undefined) return false;
  const security = securityOf(cluster.securityChanges, name, spec.isOld === true);
  if (isSame(security, spec.security ?? OPEN)) return true;
  cluster.nodes.set(name, { ...spec, security });
  cluster.coverage.hit("secure", host);
  if (host.state() === "down") return true;
  host.station.secrets.security = security;
  host.feed({ kind: "security_changed", security });
  return true;
}

function isSame(a: Security, b: Security): boolean {
  return a.mode === b.mode && a.follows === b.follows && a.keys.join() === b.keys.join();
}

/**
 * Applies the last `secure` action to all servers if any two have incompatible settings, because they could never
 * converge.
 */
export function healSecurity(cluster: Cluster): void {
  const last = cluster.securityChanges.at(-1);
  if (last === undefined) return;
  const all = [...cluster.nodes.values()].map(({ security = OPEN }) => security);
  if (all.every((a) => all.every((b) => understands(a, b)))) return;
  // The operator sets an explicit mode. Only a new server without one follows its peers.
  const { follows: _, ...explicit } = last;
  secure(cluster, { ...explicit, host: "*" });
}

function understands(a: Security, b: Security): boolean {
  if (a.mode === "open" || b.mode === "open") return a.mode === b.mode;
  return a.keys[0] !== undefined && b.keys.includes(a.keys[0]);
}
