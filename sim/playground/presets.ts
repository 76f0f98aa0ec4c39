/** The playground's prepared scripts. `test/simulation/playground-scenes.test.ts` checks their captions. */
import { MILLISECOND, SECOND } from "../world/hosts/timeline.ts";
import { deploymentLines, joinLines, linesAt, rateLine } from "./actions.ts";

export type Preset = { readonly title: string; readonly caption: string; readonly script: string };

const SERVERS = ["n1", "n2", "n3"];
const clusterWith = (settings: string): string =>
  `seed 1\ncluster 3 ${settings}\nlink *>* delay=200ms..250ms\n${linesAt(0, SERVERS.map(rateLine))}`;
const CLUSTER = clusterWith("");
/** This image is large enough for the servers to share its blocks. They each fetch a small one from the client. */
const FIRST_UPLOAD = linesAt(200 * MILLISECOND, deploymentLines("c1", 1, "n1", "files=48 bytes=100000"));
const SMALL_UPLOAD = linesAt(200 * MILLISECOND, deploymentLines("c1", 1, "n1"));
const CANARY_UPLOAD = linesAt(7 * SECOND, deploymentLines("c2", 2, "n1", "files=4 bytes=12000 canary=n1"));

export const PRESETS: readonly [Preset, ...Preset[]] = [
  {
    title: "Upload",
    caption:
      "A client deploys v1. The servers share its blocks, and each one switches only when it has them all.",
    script: `${CLUSTER}${FIRST_UPLOAD}run until 20s\n`,
  },
  {
    title: "Client dies",
    caption:
      "The client dies before any server has all of v1. Together they have every block, so they finish without it.",
    script: `${CLUSTER}${FIRST_UPLOAD}at 7500ms crash c1\nrun until 20s\n`,
  },
  {
    title: "Partition",
    caption:
      "n3 is cut off and misses v1. When one link returns at 11 s, gossip reveals the gap and n3 catches up.",
    script: `${CLUSTER}cut n1 n3\ncut n2 n3\ncut c1 n3\n${FIRST_UPLOAD}at 11s heal n2 n3\nrun until 25s\n`,
  },
  {
    title: "New server",
    caption: "n4 joins at 11 s with an empty disk. It fetches v1 from its peers, without a client.",
    script: `${CLUSTER}${FIRST_UPLOAD}${linesAt(11 * SECOND, joinLines("n4", SERVERS))}run until 25s\n`,
  },
  {
    title: "Canary",
    caption: "v2 is broken. Only the canary n1 switches to it, fails its health check, and returns to v1.",
    script: `${clusterWith("versions=2 after=2 hook-takes=2s")}${SMALL_UPLOAD}${CANARY_UPLOAD}run until 20s\n`,
  },
  {
    title: "Bit rot",
    caption:
      "A bit flips on the disk of n2 at 6 s. Its scrub finds the damage, and a peer supplies the block.",
    script: `${clusterWith("scrubEveryMs=10000")}${SMALL_UPLOAD}at 6s rot n2 images\nrun until 20s\n`,
  },
];
