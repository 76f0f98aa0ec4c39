/**
 * Scenario template: updates that edit parts of blocks, so that servers rebuild them from the previous version. Some
 * hosts have no support for block deltas or compression, and faults interrupt the rounds or change the old version.
 */
import { EDITED_CONTENTS } from "../../../world/disk/content/edited-trees.ts";
import type { TemplateRandom } from "../generator-context.ts";

const UPDATE_TIMES_MS = [5_000, 9_000];

const DELTA_FAULTS: readonly ((random: TemplateRandom, time: number) => string)[] = [
  () => "",
  // The server that has the update first forges its anchors, checksums and compressed streams.
  ({ at }, time) => `${at(time - 200)} betray n1 how=blocks`,
  ({ at, pick, below }, time) =>
    `${at(time - 100)} when ${pick("n1", "n2")} ${pick("fetching", "serving")} call=*:${1 + below(60)} ${pick("crash n1 disk=weak", "crash n2 disk=kept", "restart n1", "cut n1 *", "pause n1")}`,
  ({ at, pick, below }, time) =>
    `${at(time - 100)} when n2 ${pick("fetching", "serving")} call=*:${1 + below(60)} fail n2 ${pick("read", "write", "*")} ${pick("io", "no_space")} count=${1 + below(3)}`,
  // The old version is damaged, so that pieces are missing or wrong.
  ({ at, pick, below }, time) => `${at(time - 300)} ${pick("rot", "edit")} n2 images nth=${below(8)}`,
  // A newer version supersedes the update in the middle of its rounds.
  ({ at, below }, time) =>
    `${at(time + below(60))} upload c${time / 100} /site/a #${EDITED_CONTENTS.from + below(EDITED_CONTENTS.count)} files=5 bytes=70000 to n3`,
];

export function blockDeltasTemplate(random: TemplateRandom): string {
  const { at, pick, below } = random;
  const limits = [
    pick("", " followBlocksMin=0", " followBlocksMin=0"),
    pick("", " deltaBytesMin=1"),
    pick("", "", " basisBytesMax=40000"),
    pick("", "", " movedBytesMin=1"),
    pick("", "", "", " upload-rate=400000", " download-rate=400000"),
  ];
  const disabled = `disable ${pick("n1", "n2", "n3", "c2")} ${pick("block-deltas", "block-deltas", "compression")}`;
  const size = pick("files=8 bytes=70000", "files=4 bytes=200000", "files=24 bytes=9000");
  const first = EDITED_CONTENTS.from + below(EDITED_CONTENTS.count - UPDATE_TIMES_MS.length);
  const updates = UPDATE_TIMES_MS.flatMap((time, nth) => [
    `${at(time)} upload c${nth + 2} ${pick("/site/a", "/site/a", "/site/b")} #${first + nth + 1} ${size} to ${pick("n1", "n1", "n1 n2 n3")}`,
    pick(...DELTA_FAULTS)(random, time),
  ]);
  const lines = [
    `cluster ${pick("3", "4")}${limits.join("")}`,
    pick("", disabled),
    `${at(2_000)} upload c1 /site/a #${first} ${size} to n1`,
    ...updates,
  ];
  return lines.filter((line) => line !== "").join("\n");
}
