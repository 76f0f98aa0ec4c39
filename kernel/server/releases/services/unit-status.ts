/** Interprets and describes the status that systemd reports for a unit. */
import type { UnitStatus } from "../../../boundary/systemd.ts";
import type { ServicesState } from "../../state/releases/services.ts";

export function isUp({ state }: UnitStatus): boolean {
  return state === "active" || state === "reloading";
}

/** Returns true if the unit's process has exited, and systemd has either given up or is waiting to start it again. */
export function hasCrashed({ state, subState }: UnitStatus): boolean {
  return state === "failed" || subState.startsWith("auto-restart");
}

/** Returns true if systemd is starting or stopping the unit, or is about to. */
export function isInTransition(status: UnitStatus): boolean {
  return !isUp(status) && status.state !== "inactive" && status.state !== "failed";
}

/** Returns true if systemd has restarted the unit, which has not stayed up for `settleMs` since. */
export function isInCrashLoop(status: UnitStatus, settleMs: number): boolean {
  if (status.subState.startsWith("auto-restart")) return true;
  return status.restarts > 0 && (isUp(status) ? status.uptimeMs < settleMs : isInTransition(status));
}

/** Returns true if the unit is inactive because we have reset it, and not because an operator has stopped it. */
export function isOwedStart({ starting }: ServicesState, name: string, status: UnitStatus): boolean {
  const failed = starting.get(name);
  // systemd forgets the invocation when it unloads an inactive unit.
  return failed !== undefined && status.state === "inactive" && ["", failed].includes(status.invocation);
}

/** Formats a status as `systemctl status` does, such as `failed (Result: exit-code)`. */
export function describeStatus({ state, subState, result }: UnitStatus): string {
  const detail = subState === "" || subState === state ? "" : ` (${subState})`;
  return `${state}${detail}${result === "" || result === "success" ? "" : ` (Result: ${result})`}`;
}

/** The only special character in a valid name is the backslash of an escape. */
export function journalCommandOf(name: string): string {
  return `journalctl -u ${name.includes("\\") ? `'${name}'` : name} -n 50`;
}
