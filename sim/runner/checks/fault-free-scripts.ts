/** Recognises scripts without server or network faults, to which stricter checks apply. */
import { type Script, actionsOf } from "../../scenarios/script/script.ts";

const NON_FAULT_VERBS = ["upload", "read", "look", "record", "disable", "run"];

/**
 * Returns true if the only faults are slow or crashing clients. Scripts with auto-clean or an index memory limit, which
 * can delay images, are excluded.
 */
export function hasOnlyClientFaults(script: Script): boolean {
  const { cluster } = script;
  if (cluster.limits?.downloadIndexBytesMax !== undefined || cluster.clean !== undefined) return false;
  return actionsOf(script).every((action) => {
    const isClientFault = (action.kind === "crash" || action.kind === "rate") && action.host.startsWith("c");
    return isClientFault || NON_FAULT_VERBS.includes(action.kind);
  });
}
