/** Brings a server into a state with story commands, so that a test can then call one replication module directly. */
import { createStory } from "../../../../support/story/interpreter.ts";
import { pathOf, START_WALL_MS, sentFrames, sentPackets } from "../../node-rig.ts";
import { parseArguments } from "../../../../support/story/notation.ts";

export const [A, B, C] = parseArguments("A B C").words;
export const PATH = pathOf("a");
/** The connection of the story's client `c1`. */
export const CLIENT = 1_000;
export const DONE = { ok: true, value: { kind: "done" } };
export const failureOf = (code, more = {}) => ({ ok: false, code, detail: "", ...more });
export const versionOf = (image, ms) => ({
  image,
  timestamp: START_WALL_MS + ms,
  signatures: [new Uint8Array(64)],
});

export function serverAfter(...commands) {
  const { scene, run } = createStory(...commands.filter(Boolean));
  const { rig } = scene;
  const { node } = rig;
  const take = () => node.effects.splice(0);
  return {
    rig,
    node,
    run,
    download: node.downloads.running.get(PATH),
    /** Moves the clocks without running any timer, and returns the node. */
    at: (mono) => {
      node.now = { mono, wall: START_WALL_MS + mono };
      return node;
    },
    // Each of these removes all effects of the direct calls so far.
    take,
    takeMessages: () => sentFrames(take()).map((each) => each[each.kind]),
    takeGossip: () => sentPackets(take()).map(({ packet }) => packet.message),
    takeDiskRequests: () => take().flatMap(({ request }) => request ?? []),
  };
}
