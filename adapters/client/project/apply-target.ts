/** Completes options from a target of the project file. An option takes precedence over its environment variable, and that over the target. */
import { existsSync } from "node:fs";
import type { SelectedTarget } from "./target.ts";

type Values = Readonly<Record<string, unknown>>;

/**
 * Returns the option values with the target's settings filled in, and the target without the settings that are
 * overridden. Only options that the command has are set.
 *
 * @param isGiven returns true if the option with this name was given
 */
export function applyTarget(
  target: SelectedTarget,
  values: Values,
  isGiven: (name: string) => boolean,
  variables: Readonly<Record<string, string | undefined>>,
): { readonly values: Values; readonly target: SelectedTarget } {
  const unless = <Value>(options: readonly string[], variable: string, value: Value): Value | null =>
    options.some(isGiven) || (variables[variable] ?? "") !== "" ? null : value;
  const cluster = unless(["cluster"], "CIRUELA_CLUSTER", target.cluster);
  const identity = unless(["identityFiles", "identityVariables"], "CIRUELA_KEY", target.identity);
  // A CI job that is denied a secret gets an empty variable. If there is no key file either, report both.
  const isKeyMissing =
    identity !== null && variables["CIRUELA_KEY"] === "" && ![identity, `${identity}.pub`].some(existsSync);
  const proxy = unless(["proxy"], "CIRUELA_PROXY", target.proxy);
  const destination = ["dir", "all"].some(isGiven) ? null : target.destination;
  // A confirmation rule disables early success, so it would silently cancel these options.
  const confirm = ["confirm", "earlyMs", "earlyShare", "earlyHosts"].some(isGiven) ? null : target.confirm;
  const settings = {
    dir: destination,
    multiple: true,
    cluster,
    identityFiles: identity === null ? null : [identity],
    identityVariables: isKeyMissing ? ["CIRUELA_KEY"] : null,
    confirm,
    environment: isGiven("environment") ? null : target.environment,
    blockSize: isGiven("blockSize") ? null : target["block-size"],
    // The last matching pattern wins, so the options follow the target's patterns.
    executable: [...target.executable, ...((values["executable"] ?? []) as readonly string[])],
    retain: [...target.retain, ...((values["retain"] ?? []) as readonly string[])],
    retainForMs: isGiven("retainForMs") || target.retain.length === 0 ? null : target["retain-for"],
  };
  const applied = Object.entries(settings).filter(([name, value]) => name in values && value !== null);
  return {
    values: { ...values, ...Object.fromEntries(applied), ...(proxy === null ? {} : { proxy }) },
    target: { ...target, ownDestination: target.destination, destination, cluster, identity, proxy, confirm },
  };
}
