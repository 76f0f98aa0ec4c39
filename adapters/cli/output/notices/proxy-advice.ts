/**
 * Explains an unreachable server in terms of proxies: either the proxy in use has failed, or the environment names one
 * that the client does not use. A process runs a single command, so the records are global.
 */
import type { Address } from "../../../../kernel/core/model/ids.ts";
import { printable } from "../../../client/report/text-formatting.ts";

/** The variables that other programs use. The client ignores them, because its traffic is not HTTP on port 443. */
const PROXY_VARIABLES = ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy", "HTTP_PROXY", "http_proxy"];

let unusedVariable: string | null = null;
const failures = new Map<string, string>();

/** Records that this process connects directly, and which proxy variable it ignores, if any. */
export function recordDirectAccess(environment: Readonly<Record<string, string | undefined>>): void {
  unusedVariable = PROXY_VARIABLES.find((name) => (environment[name] ?? "") !== "") ?? null;
}

/** Records that a tunnel is being opened, so that a deadline that expires meanwhile is not blamed on the server. */
export function recordTunnelStart(address: Address, proxyLabel: string): void {
  const advice = "check the proxy, or allow more time with --deadline";
  if (!failures.has(address))
    failures.set(address, `the proxy ${proxyLabel} has not yet opened a tunnel to ${address}; ${advice}`);
}

/** Records the outcome of the latest tunnel to an address. `failure` is null if it was opened. */
export function recordTunnelAttempt(address: Address, failure: string | null): void {
  if (failure === null) failures.delete(address);
  else failures.set(address, failure);
}

/**
 * Returns the advice for a server that did not respond: the proxy's failure if there was one, or else `advice`.
 *
 * @param address omit it to explain why no server responded
 */
export function withProxyAdvice(advice: string, address?: string): string {
  const [failure] = address === undefined ? failures.values() : [failures.get(address)];
  if (failure !== undefined) return printable(failure);
  return unusedVariable === null
    ? advice
    : `${advice}; ${unusedVariable} is set but not used: to connect through that proxy, add --proxy "$${unusedVariable}"`;
}
