/**
 * Applies reloaded server settings. A changed `check` hook clears earlier rejections, since those versions may now
 * pass. A lower limit on retained versions takes effect after a delay, since it may be a mistake.
 */
import { type ServerSettings, settingsOf } from "../../../boundary/config.ts";
import { clearRetryBackoffs } from "../../state/replication/retry-backoff.ts";
import { delayVersionLimits } from "../../state/releases/history.ts";
import { keyOf, parentOf, type VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { invalidateReconciledBase } from "../../state/replication/anti-entropy.ts";
import { persistHookState, cacheHookState } from "./persistent-state.ts";
import { updateHookProblem } from "./report-failures.ts";

export function reloadSettings(node: NodeState, settings: ServerSettings): void {
  const before = node.config.settings;
  delayVersionLimits(node, node.now);
  node.config = { ...node.config, settings };
  const hasCheckChanged = (path: VPath): boolean => {
    const [one, other] = [before, settings].map((each) => settingsOf(each, keyOf(path)).check);
    return JSON.stringify(one) !== JSON.stringify(other);
  };
  clearRetryBackoffs(node.downloads, hasCheckChanged);
  for (const directory of node.config.directories) {
    const refused = [...node.hooks.persisted].filter(
      ([path]) => keyOf(path) === directory.key && hasCheckChanged(path),
    );
    for (const [path, hookState] of refused) {
      if (hookState.refused === null) continue;
      const cleared = { ...hookState, refused: null };
      cacheHookState(node, path, cleared);
      updateHookProblem(node, path);
      persistHookState(node, { path, image: hookState.refused.image, stage: null }, cleared, directory);
      const base = parentOf(path);
      if (base !== null) invalidateReconciledBase(node.antiEntropy, base); // peers may still offer the rejected version
    }
  }
}
