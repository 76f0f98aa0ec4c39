/**
 * The reference model of a shutdown. A server that was stopped while idle knows at its next start that it shut down
 * cleanly, and one that was killed or lost power knows that it did not, because it must then verify its images.
 */
import { Violation } from "../violation.ts";
import { DISK_FAULT_CAUSES, type HasFault, type WhiteBoxChecker } from "../white-box/checker.ts";

type ProcessRecord = {
  readonly pendingRequests: Set<number>;
  /** Whether an exit at this point would be clean, or null if either outcome is valid. */
  isClean: boolean | null;
  hasReceivedStop: boolean;
  readonly wasPreviousClean: boolean | null;
};

export function createShutdownChecker(_: unknown, has: HasFault): WhiteBoxChecker {
  const processes = new Map<string, ProcessRecord>();
  return {
    onStart({ name }) {
      const { isClean = null, pendingRequests } = processes.get(name) ?? {};
      const isUncertain = isClean === true && (pendingRequests?.size !== 0 || has(name, "crash"));
      const wasPreviousClean = isUncertain || has(name, ...DISK_FAULT_CAUSES) ? null : isClean;
      processes.set(name, {
        pendingRequests: new Set(),
        isClean: null,
        hasReceivedStop: false,
        wasPreviousClean,
      });
    },
    onStep({ name }, { event, effects }) {
      const own = processes.get(name);
      if (own === undefined) return;
      if (event.kind === "disk_done") {
        own.pendingRequests.delete(event.op);
        const result = event.result.ok ? event.result.value : null;
        if (result?.kind === "recovered" && result.wasClean !== (own.wasPreviousClean ?? result.wasClean))
          throw new Violation(
            "wrong_shutdown",
            `${name} takes its last shutdown for ${result.wasClean ? "a clean one" : "a crash"}`,
          );
      }
      if (event.kind === "stop" && !own.hasReceivedStop) {
        own.hasReceivedStop = true;
        own.isClean = own.isClean === false && own.pendingRequests.size === 0 ? true : null;
      }
      for (const effect of effects) {
        if (effect.kind === "disk") own.pendingRequests.add(effect.op);
        if (effect.kind === "ready" && !own.hasReceivedStop) own.isClean = false;
      }
    },
  };
}
