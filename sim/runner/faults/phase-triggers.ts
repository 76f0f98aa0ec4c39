/**
 * Implements `when` lines, which perform an action when a server enters a protocol phase. Faults at fixed times would
 * rarely hit the short phases.
 *
 *   armed --nth entry--> in phase --kth disk call, if specified--> due --delay--> done
 *
 * If the server is already in the phase when the trigger is armed, that counts as an entry. The action runs between two
 * disk calls, and never after the faults have ended.
 */
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { phaseOfRequest, REQUESTS_BY_PHASE } from "../../scenarios/script/server-phases.ts";
import type { WhenPhase, WhenVerb } from "../../scenarios/script/script.ts";
import type { Timeline } from "../../world/hosts/timeline.ts";

export type PhaseTriggers = {
  /**
   * Registers a `when` line, so that `act` runs when the server enters the line's phase. `text` identifies the line if
   * it never fires.
   */
  arm(verb: WhenVerb, text: string, act: () => void): void;
  /** Re-evaluates the `when` lines that wait for this host, because its phase may have changed. */
  changed(host: string): void;
  /** Counts a file-system call that a host made for a disk request of the given kind. */
  performed(host: string, call: FsCall["call"], request: DiskRequest["kind"]): void;
  /** Returns the number of triggers that have not fired yet. */
  waiting(): number;
  /**
   * Cancels the `when` lines that have not fired, and returns their texts in the order in which they were registered.
   */
  disarm(): readonly string[];
};

type ArmedTrigger = {
  readonly verb: WhenVerb;
  readonly text: string;
  readonly act: () => void;
  inside: boolean;
  entries: number;
  calls: number;
};

export function createTriggers(
  timeline: Timeline,
  phasesAt: (host: string) => ReadonlySet<WhenPhase>,
): PhaseTriggers {
  /** A trigger is waiting until its action runs, and armed until its delay begins. */
  const [waiting, armed] = [new Set<ArmedTrigger>(), new Set<ArmedTrigger>()];

  function isInside({ verb }: ArmedTrigger): boolean {
    const phases = phasesAt(verb.host);
    return verb.phase === "running" ? phases.size > 0 && !phases.has("down") : phases.has(verb.phase);
  }

  function updateTrigger(trigger: ArmedTrigger): void {
    const inside = isInside(trigger);
    if (inside && !trigger.inside) {
      trigger.entries += 1;
      if (trigger.verb.call === null && trigger.entries === trigger.verb.nth) fire(trigger);
    }
    trigger.inside = inside;
  }

  function fire(trigger: ArmedTrigger): void {
    armed.delete(trigger);
    timeline.after(trigger.verb.delay, () => {
      if (waiting.delete(trigger)) trigger.act();
    });
  }

  return {
    arm(verb, text, act) {
      const trigger: ArmedTrigger = { verb, text, act, inside: false, entries: 0, calls: 0 };
      waiting.add(trigger);
      armed.add(trigger);
      updateTrigger(trigger);
    },
    changed(host) {
      if (armed.size === 0) return;
      for (const trigger of armed) if (trigger.verb.host === host) updateTrigger(trigger);
    },
    performed(host, call, request) {
      if (armed.size === 0) return;
      for (const trigger of armed) {
        const { call: wanted, nth, phase } = trigger.verb;
        if (trigger.verb.host !== host || wanted === null || !trigger.inside || trigger.entries < nth)
          continue;
        if (wanted.name !== "*" && wanted.name !== call) continue;
        // A phase that consists of disk requests counts only their calls. Any other phase counts every call.
        if (phase in REQUESTS_BY_PHASE && phase !== "fetching" && phaseOfRequest(request) !== phase) continue;
        trigger.calls += 1;
        if (trigger.calls === wanted.nth) fire(trigger);
      }
    },
    waiting: () => waiting.size,
    disarm() {
      const unfired = Array.from(waiting, ({ text }) => text);
      waiting.clear();
      armed.clear();
      return unfired;
    },
  };
}
