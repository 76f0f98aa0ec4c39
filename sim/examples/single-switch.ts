/**
 * An example for `--invariant`: no server switches a path to the same image twice.
 *
 * Ciruela does not promise that, because an image can be deployed again, and a power cut can undo a switch. A hunt soon finds such a run.
 */
import type { UserInvariantFactory } from "../api.ts";

export const invariant: UserInvariantFactory = ({ model }) => {
  const switches = new Set<string>();
  return {
    onFact(fact) {
      if (fact.kind !== "tree_changed" || fact.by !== "server" || fact.tree.kind !== "image") return null;
      const { host, path, tree } = fact;
      const key = `${host} ${path} ${tree.image}`;
      if (switches.has(key)) return `${host} switches ${path} to ${model.describe(path, tree.image)} again`;
      switches.add(key);
      return null;
    },
  };
};
