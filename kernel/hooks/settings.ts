/**
 * Applies reloaded server settings. A changed `check` hook clears earlier rejections, since those versions may now
 * pass. A lower limit on retained versions takes effect after a delay, since it may be a mistake.
 */
import type { ServerSettings } from "../config.ts";
import { settingsOf } from "../config.ts";
import { forgetAvoided } from "../downloads/avoided.ts";
import { versionsWait } from "../history/state.ts";
import { keyOf, parentOf, type VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { forgetContained } from "../reconcile/state.ts";
import { putMark, remember } from "./owed.ts";

export function settingsChanged(node: NodeState, settings: ServerSettings): void {
  const before = node.config.settings;
  versionsWait(node, node.now);
  node.config = { ...node.config, settings };
  const hasOther = (path: VPath): boolean => {
    const [one, other] = [before, settings].map((each) => settingsOf(each, keyOf(path)).check);
    return JSON.stringify(one) !== JSON.stringify(other);
  };
  forgetAvoided(node.downloads, hasOther);
  for (const directory of node.config.directories) {
    const refused = [...node.hooks.persisted].filter(([path]) => keyOf(path) === directory.key && hasOther(path));
    for (const [path, mark] of refused) {
      if (mark.refused === null) continue;
      const left = { ...mark, refused: null };
      remember(node, path, left);
      problem(node, `hooks of ${path}`, null);
      putMark(node, { path, image: mark.refused.image, stage: null }, left, directory);
      const base = parentOf(path);
      if (base !== null) forgetContained(node.antiEntropy, base); // peers may still offer the rejected version
    }
  }
}
