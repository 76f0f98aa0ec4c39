/** The model of one systemd service: its state, and the files that it has loaded. */
import type { Build, UnitEvent, UnitState } from "../world/hosts/systemd.ts";

/** One start or reload of a unit. */
export type Load = Build & {
  readonly at: number;
  /** When the start or the reload finished. */
  readyAt: number | null;
  /** The process that has the files, which a reload keeps. A oneshot unit that has succeeded has no end. */
  readonly process: { endedAt: number | null };
};

export class UnitRecord {
  state: UnitState = "inactive";
  /** True if the unit is down because its operator has stopped it, or has not enabled it. */
  isStopped = true;
  /** When the unit was last in that state. */
  stoppedUntil = 0;
  /** Every start and reload, oldest first. */
  readonly loads: Load[] = [];

  apply(event: UnitEvent, at: number): void {
    if (event.type === "refused") return;
    const last = this.loads.at(-1);
    if (event.type === "loaded") {
      if (this.isStopped) [this.isStopped, this.stoppedUntil] = [false, at];
      const isReload = event.from === "active" && last !== undefined;
      const process = isReload ? last.process : { endedAt: null };
      this.loads.push({ ...event.build, at, readyAt: isReload ? at : null, process });
      return;
    }
    const { state, cause } = event;
    const wasRunning = this.state === "active" || this.state === "activating";
    this.state = state;
    if (cause === "stop" || cause === "power_cut") this.isStopped = true;
    if (last === undefined || !wasRunning) return;
    if (state === "active" || (state === "inactive" && cause === "exit")) last.readyAt = at;
    else last.process.endedAt = at;
  }
}
