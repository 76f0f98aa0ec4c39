/** Recognises scripts without server or network faults, to which stricter checks apply. */
import { deedOf, type Script } from "../script/script.ts";

const HARMLESS = ["upload", "read", "look", "record", "disable", "run"];

/**
 * Returns true if the only faults are slow or crashing clients. Scripts with auto-clean or an index memory limit, which
 * can delay images, are excluded.
 */
export function isUnharmed({ cluster, lines }: Script): boolean {
  if (cluster.limits?.downloadIndexBytesMax !== undefined || cluster.clean !== undefined) return false;
  return lines.every(({ verb }) => {
    const deed = deedOf(verb);
    const isOfClient = (deed.kind === "crash" || deed.kind === "rate") && deed.host.startsWith("c");
    return isOfClient || HARMLESS.includes(deed.kind);
  });
}
