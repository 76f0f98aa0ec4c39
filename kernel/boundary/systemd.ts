/**
 * The kernel's interface to systemd. The adapter runs one `systemctl` command for each request and reports its result;
 * `server/releases/services/` makes every decision.
 */
import type { HookOutcome } from "../core/model/hook-report.ts";
import type { UnitVerb } from "./config.ts";

/** The start of the response of `/caught-up` while a new server has all data, and waits only for hooks and services. It is frozen. */
export const STARTING_SERVICES = "starting services: ";

/** The commands that change a unit. Each is also the verb that polkit sees. */
export type UnitCommand = UnitVerb | "start" | "reset-failed";

/** The commands that a setting may need. `reload` has no `restart`, so it can never interrupt an active unit. */
export const COMMANDS_OF_VERB: { readonly [Verb in UnitVerb]: readonly UnitCommand[] } = {
  restart: ["reset-failed", "restart"],
  reload: ["reload", "reset-failed", "start"],
};

/** `systemctl` waits for the command's job, and is killed after `timeoutMs`. The job then continues in systemd. */
export type SystemctlRequest = {
  readonly command: UnitCommand | "show";
  readonly unit: string;
  readonly timeoutMs: number;
};

export type SystemctlResult = HookOutcome & {
  /** Set if polkit has refused the command. */
  readonly isDenied?: true;
  /** The response to a successful `show`. It is absent if the program is a substitute that reports no state. */
  readonly status?: UnitStatus;
};

/** The properties of a service, in systemd's own words. */
export type UnitStatus = {
  /** `ActiveState`: `active`, `reloading`, `inactive`, `failed`, `activating` or `deactivating`. */
  readonly state: string;
  /** `SubState`, such as `running`. It is `auto-restart` while the unit waits for `RestartSec`. */
  readonly subState: string;
  /** `Result`, such as `success`, `exit-code` or `start-limit-hit`. */
  readonly result: string;
  readonly isOneshot: boolean;
  /** `InvocationID`, which changes at each start. It may be empty while the unit is inactive. */
  readonly invocation: string;
  /** `NRestarts`: the automatic restarts since the last `reset-failed`, or since the unit was stopped. */
  readonly restarts: number;
  /** The time since the unit last became active. */
  readonly uptimeMs: number;
  /** `StartLimitBurst` starts are allowed in each `StartLimitIntervalSec`. Null if the unit has no limit. */
  readonly startLimit: { readonly burst: number; readonly intervalMs: number } | null;
};
