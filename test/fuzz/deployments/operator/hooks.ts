/**
 * Hooks that the test controls through files. They decide by image ID, because a newer version can replace the live
 * directory while an `after` hook runs.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { DeploymentCluster } from "../cluster.ts";

export type HookEvent = "check" | "after";

/**
 * The hooks of each base directory. The hooks of a path run one at a time, so a version can go live during the `after`
 * hook of its predecessor only if there is no `check` hook.
 */
export const HOOKS = { shop: ["after"], api: ["check", "after"] } as const;
export type HookedBase = keyof typeof HOOKS;
export const HOOKED_BASES = Object.keys(HOOKS) as readonly HookedBase[];

/** Its argument is the server's number. */
const SCRIPT = `run=$CIRUELA_IMAGE.$CIRUELA_EVENT
echo "$1" >> "$run.started"
while [ -e "$run.paused" ]; do sleep 0.05; done
[ ! -e "$run.fails.$1" ]`;

export class Hooks {
  readonly #directory: string;

  /** Configures the servers, which must not have started yet. */
  constructor(cluster: DeploymentCluster) {
    this.#directory = cluster.path("hooks");
    mkdirSync(this.#directory);
    for (const server of cluster.servers) {
      const command = ["/bin/sh", "-c", SCRIPT, "hook", String(server)];
      const settingsOf = (base: HookedBase): object => ({
        "keep-versions": 20,
        "hook-directory": this.#directory,
        "hook-timeout": "10min",
        ...Object.fromEntries(HOOKS[base].map((event) => [event, command])),
      });
      const directories = Object.fromEntries(HOOKED_BASES.map((base) => [base, settingsOf(base)]));
      writeFileSync(join(cluster.configOf(server), "server.yaml"), JSON.stringify({ directories }));
    }
  }

  fail(image: string, event: HookEvent, servers: readonly number[]): void {
    for (const server of servers) writeFileSync(this.#fileOf(image, event, `fails.${server}`), "");
  }

  /** Keeps the hook running on every server until the returned function is called. */
  pause(image: string, event: HookEvent): () => void {
    const file = this.#fileOf(image, event, "paused");
    writeFileSync(file, "");
    return () => rmSync(file);
  }

  /** Returns the servers on which the hook has started, once for each run. */
  startedOn(image: string, event: HookEvent): readonly number[] {
    const file = this.#fileOf(image, event, "started");
    return existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1).map(Number) : [];
  }

  failedOn(image: string, event: HookEvent): readonly number[] {
    return this.startedOn(image, event).filter((server) =>
      existsSync(this.#fileOf(image, event, `fails.${server}`)),
    );
  }

  #fileOf(image: string, event: HookEvent, suffix: string): string {
    return join(this.#directory, `${image}.${event}.${suffix}`);
  }
}
