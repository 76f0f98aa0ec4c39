/**
 * Scenario template: a series of small updates to one image, on servers that recycle replaced trees as stages or use the
 * verified-file cache, with faults that affect those trees and versions.
 *
 * Only a few entries vary, so an update often reverts an earlier change.
 */
import { SMALL_CHANGE_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import type { TemplateRandom } from "../generator-context.ts";
import { randomMountArguments } from "../faults/operator-actions.ts";

/**
 * The context of a fault that accompanies the `nth` upload. `upload` returns a line that uploads a given version again
 * from another client.
 */
type UpdateContext = TemplateRandom & {
  readonly time: number;
  readonly nth: number;
  readonly apartMs: number;
  readonly upload: (client: number, version: number, more?: string) => string;
};

const CRASHES = ["crash n1 disk=weak", "crash n1 disk=weak", "crash n1 disk=ordered", "crash n1 disk=kept"];

const UPDATE_FAULTS: readonly ((context: UpdateContext) => string)[] = [
  // Kill the server or cut its power while it recycles a spare tree, during or just after the commit, or while it trims
  // a replaced tree.
  ({ at, pick, below, time }) =>
    `${at(time - 100)} when n1 ${pick(`preparing call=rename:${1 + below(8)}`, `committing call=*:${1 + below(150)}`, `cleaning call=*:${1 + below(40)}`)} ${pick(...CRASHES)}\n${at(time + 2_500)} start n1`,
  ({ at, time }) => `${at(time + 400)} crash n1 disk=weak\n${at(time + 500)} start n1`,
  // Restart the server cleanly, so that it saves and loads the verified-file cache. A file may be edited meanwhile.
  ({ at, pick, below, time }) =>
    `${at(time + 400)} restart n1${pick("", `\n${at(time + 450)} edit n1 images nth=${below(40)}`)}`,
  // Fail a disk call while the server prepares, commits or cleans up.
  ({ at, pick, below, time }) =>
    `${at(time - 100)} when n1 ${pick("preparing", "committing", "cleaning")} call=*:${1 + below(60)} fail n1 ${pick("rename", "sync", "*")} ${pick("io", "no_space")} count=${1 + below(2)}`,
  // Corrupt a file of the first version, which has no spare tree yet, or of a later one. The third variant repairs it
  // by uploading the version again.
  ({ at, pick, below }) => `${at(2_500)} ${pick("rot", "edit")} n1 images nth=${below(40)}`,
  ({ at, pick, below, time }) => `${at(time + 400)} ${pick("rot", "edit")} n1 images nth=${below(40)}`,
  ({ at, below, time, nth, upload }) =>
    `${at(time + 400)} rot n1 images nth=${below(40)}\n${at(time + 500)} ${upload(40 + nth, nth)}`,
  // Let another program add files to a replaced tree, both before and after the tree is trimmed.
  ({ at, below, time, apartMs }) =>
    [100, apartMs - 200].map((after) => `${at(time + after)} litter n1 nth=${below(12)}`).join("\n"),
  // Mount a volume in the current version, or in a replaced tree that would be recycled. The mount may outlast a
  // restart.
  (context) => {
    const { at, pick, below, time, apartMs } = context;
    const mount = `${at(time + (below(2) === 0 ? 500 : apartMs - 200))} mount n1 ${randomMountArguments(context)}`;
    return (
      mount +
      pick(
        "",
        "",
        `\n${at(time + 2 * apartMs + 300)} restart n1`,
        `\n${at(time + (1 + below(3)) * apartMs)} unmount n1`,
      )
    );
  },
  // Roll back to one of the two previous versions.
  ({ at, below, time, nth, upload }) => {
    const back = nth - 1 - below(2);
    return `${at(time + 500)} ${upload(50 + nth, back, ` back=c${back}`)}`;
  },
  // Upload a newer version while the stage is still being filled.
  ({ at, time, nth, apartMs, upload }) =>
    `${at(time - 200)} rate c${nth} up=40 down=0\n${at(time + apartMs / 2)} ${upload(60 + nth, 1)}`,
  // Briefly let the disk run low on free space.
  ({ at, time }) => `${at(time + 400)} space n1 images free=1\n${at(time + 700)} space n1 images free=100000`,
];

export function incrementalUpdatesTemplate(random: TemplateRandom): string {
  const { at, below, pick } = random;
  const isScrubbed = below(5) === 0;
  const servers = isScrubbed ? 2 : 1 + below(2);
  const isQuick = isScrubbed || below(4) > 0;
  const apartMs = isQuick ? 1_000 : 2_600;
  const size = isScrubbed ? "files=0 bytes=200" : `files=${below(4)} bytes=${pick("200", "200", "40000")}`;
  const first = below(SMALL_CHANGE_CONTENTS.bits);
  const contents = [below(2 ** SMALL_CHANGE_CONTENTS.bits)];
  const count = isScrubbed ? 9 : 6 + below(3);
  while (contents.length < count) {
    const bit = below(2) === 0 ? first : below(SMALL_CHANGE_CONTENTS.bits);
    contents.push((contents.at(-1) ?? 0) ^ (1 << bit));
  }
  const upload = (client: number, version: number, more = ""): string =>
    `upload c${client} /site/a #${SMALL_CHANGE_CONTENTS.from + (contents[version - 1] ?? 0)} ${size}${more} to n1`;
  const timeOf = (nth: number): number => 2_000 + (nth - 1) * apartMs;
  const canary = (): string => (servers > 1 && below(6) === 0 ? ` canary=${pick("n1", "n2")}` : "");
  const uploads = contents.map((_, nth) => `${at(timeOf(nth + 1))} ${upload(nth + 1, nth + 1, canary())}`);
  const faults = [3 + below(2), 5 + below(count - 4)].map((nth) =>
    pick(...UPDATE_FAULTS)({ ...random, time: timeOf(nth), nth, apartMs, upload }),
  );
  const rejected = SMALL_CHANGE_CONTENTS.from + (contents[3] ?? 0);
  const settings = [
    `cluster ${servers} `,
    pick("spareEntriesMin=1", "spareEntriesMin=1 verifiedCacheBytesMin=1", "verifiedCacheBytesMin=1"),
    isQuick ? pick(" oldTreeGraceMs=1", " oldTreeGraceMs=1", "") : "",
    pick("", "", " versions=1", " versions=2"),
    pick("", "", "", " check=yes", ` check=${rejected}`, " after=yes"),
  ];
  // Restart the server cleanly, which takes two seconds. Its first scrub then starts between two updates, after some
  // files were corrupted.
  const scrubLines = [
    ` scrubAfterMs=${timeOf(5) - 3_000} scrubBlocks=1`,
    "at 1s restart n1",
    ...[7, 8].map((nth) => `${at(timeOf(3) + 600)} rot n1 images nth=${nth + below(2) * 2}`),
  ];
  // Mount a volume in an early version, whose tree is certain to be deleted or recycled later.
  const volume =
    below(4) === 0
      ? [`${at(timeOf(1 + below(2)) + 700)} mount n1 visible nth=${below(24)}${pick("", " bind=yes")}`]
      : [];
  if (volume.length > 0 && below(2) === 0) volume.push(`${at(timeOf(count) + 700)} unmount n1`);
  return [
    settings.join("") + (isScrubbed ? scrubLines.join("\n") : ""),
    ...uploads,
    ...(isScrubbed ? [] : [...faults, ...volume]),
  ].join("\n");
}
