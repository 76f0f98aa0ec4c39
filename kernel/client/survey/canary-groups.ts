/** Assigns the servers that a survey has found to the steps of a canary rollout. */
import { errorResult, okResult, type Result } from "../../core/base/result.ts";
import type { SurveyedServer } from "./survey.ts";

export type CanaryStep =
  /** The total number of servers that have the version after this step, including the servers of earlier steps. */
  | { readonly kind: "count"; readonly servers: number }
  | { readonly kind: "share"; readonly percent: number }
  /** A canary step that names a single server by host name or address. */
  | { readonly kind: "name"; readonly name: string };

/**
 * Assigns each responding server to the first step that selects it. Servers are sorted by name, so that every rollout
 * uses the same canaries. The detail of an error is the name that selects no server.
 */
export function assignCanaryGroups(
  servers: readonly SurveyedServer[],
  steps: readonly CanaryStep[],
): Result<readonly (readonly SurveyedServer[])[], "unknown_name"> {
  const nameOf = ({ hostname, address }: SurveyedServer) =>
    hostname === null ? address : `${hostname} (${address})`;
  let remaining = servers.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
  const groups: (readonly SurveyedServer[])[] = [];
  for (const step of steps) {
    if (step.kind === "name" && !servers.some((each) => matchesName(each, step.name)))
      return errorResult("unknown_name", step.name);
    const assigned = servers.length - remaining.length;
    const group = remaining.filter((each, at) =>
      step.kind === "name"
        ? matchesName(each, step.name)
        : assigned + at < cumulativeSizeOf(step, servers.length),
    );
    remaining = remaining.filter((each) => !group.includes(each));
    if (group.length > 0) groups.push(group);
  }
  return okResult(groups);
}

/** Returns how many of `total` servers have the version once a step has finished. */
export function cumulativeSizeOf(step: Exclude<CanaryStep, { kind: "name" }>, total: number): number {
  return step.kind === "count" ? Math.min(step.servers, total) : Math.ceil((total * step.percent) / 100);
}

export function matchesName({ hostname, addresses }: SurveyedServer, name: string): boolean {
  return hostname === name || addresses.some((address) => address === name || address.startsWith(`${name}:`));
}
