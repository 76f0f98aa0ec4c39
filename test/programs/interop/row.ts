/**
 * Defines a row, which is one test case of the interop suite: its cluster, its steps, and an injected fault that must
 * make it fail.
 */
import type { Role } from "./role.ts";
import type { Fault, Scene } from "./scene.ts";

/** A feature that 0.6.12 does not have. A row that needs it is skipped if an external command plays the role. */
export type Need = { readonly role: Role; readonly feature: string };

/**
 * The fault that `--plant` injects into a row, with its description (`what`) and the failure message that it must cause
 * (`expectedError`).
 */
export type Plant = Fault & {
  readonly what: string;
  readonly expectedError: RegExp;
};

export type Row = {
  /** A stable ID, which scripts pass to `--only`. */
  readonly id: string;
  readonly title: string;
  /**
   * One letter per server, starting with server 1: `s` runs the `--server` command, `o` the `--other-server` command,
   * and `f` the first release.
   */
  readonly cluster: string;
  /** Set if the row needs the executables of the first release. */
  readonly first?: true;
  readonly needs?: readonly Need[];
  readonly run: (scene: Scene) => Promise<void>;
  readonly plant: Plant;
};

/** Requires a feature of both server roles. */
export function servers(feature: string): readonly Need[] {
  return [
    { role: "server", feature },
    { role: "other-server", feature },
  ];
}

export function client(feature: string): readonly Need[] {
  return [{ role: "client", feature }];
}
