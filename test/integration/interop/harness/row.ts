/**
 * Defines a row, which is one test case of the interop suite: its cluster, its steps, and an injected fault that must
 * make it fail.
 */
import type { InteropRole } from "./roles.ts";
import type { CheckpointFault, InteropHarness } from "./interop-harness.ts";

/** A feature that 0.6.12 does not have. A row that needs it is skipped if an external command plays the role. */
export type FeatureRequirement = { readonly role: InteropRole; readonly feature: string };

/**
 * The fault that `--plant` injects into a row, with its description (`what`) and the failure message that it must cause
 * (`expectedError`).
 */
export type RowFault = CheckpointFault & {
  readonly what: string;
  readonly expectedError: RegExp;
};

export type InteropRow = {
  /** A stable ID, which scripts pass to `--only`. */
  readonly id: string;
  readonly title: string;
  /**
   * One letter per server, starting with server 1: `s` runs the `--server` command, `o` the `--other-server` command,
   * `f` the first release and `l` the last release.
   */
  readonly cluster: string;
  /** Set if the row needs the executables of the first release. */
  readonly first?: true;
  /** Set if the row needs those of the last release. */
  readonly last?: true;
  readonly needs?: readonly FeatureRequirement[];
  readonly run: (harness: InteropHarness) => Promise<void>;
  readonly plant: RowFault;
};

/** Requires a feature of both server roles. */
export function requiresOfServers(feature: string): readonly FeatureRequirement[] {
  return [
    { role: "server", feature },
    { role: "other-server", feature },
  ];
}

export function requiresOfClient(feature: string): readonly FeatureRequirement[] {
  return [{ role: "client", feature }];
}
