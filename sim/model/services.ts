/** The state of each systemd service, and the documented rules on what it must run. */
import type { UnitRules } from "../scenarios/script/unit-rules.ts";
import type { Build, UnitEvent, UnitState } from "../world/hosts/systemd.ts";
import type { Model } from "./model.ts";
import { isSameRelease } from "./releases.ts";
import { listsContent } from "./rollouts.ts";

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

/** Returns true if a unit that loads the server's present trees crashes. */
export function crashesUnits(model: Model, host: string, { crashes, needsFiles }: UnitRules): boolean {
  const contents = [...model.host(host).replicas].flatMap(([path, { tree }]) =>
    tree.kind === "image" ? (model.contentOf(path, tree.image) ?? []) : [],
  );
  return contents.length === 0 ? needsFiles === true : contents.some((each) => listsContent(crashes, each));
}

/** Returns true if a load has the release that an image belongs to. */
export function hasLoaded(model: Model, { images }: Load, path: string, image: string): boolean {
  return isSameRelease(model, path, images.get(path) ?? null, image);
}
