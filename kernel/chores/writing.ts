/** Reports directories that cannot be written to, even while no upload is running. */
import type { About } from "../about.ts";
import type { Space } from "../event.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { directoryMended } from "../problems/texts.ts";
import { wordsOfDisk } from "../storage/words.ts";
import { nameOfPlace } from "./space.ts";

export function writingTried(node: NodeState, places: readonly Space[]): void {
  const served = new Set(node.config.directories.map(({ root }) => root));
  const barred = new Map<About, string>();
  for (const { root, refusal } of places) {
    if (refusal === undefined || (root !== null && !served.has(root))) continue; // reported as a separate problem
    barred.set(aboutDisk(root), `cannot write new files there: ${wordsOfDisk(refusal)}`);
    // Replace the equivalent startup problem, which would not be cleared when the directory becomes writable.
    if (root !== null) directoryMended(node, root);
  }
  for (const about of node.problems.list.keys())
    if (about.startsWith(DISK) && !barred.has(about)) problem(node, about, null);
  for (const [about, what] of barred) problem(node, about, what);
}
const DISK = "disk of ";

function aboutDisk(root: Space["root"]): About {
  return `${DISK}${nameOfPlace(root)}`;
}
