/**
 * Small changes of one image, one after the other, on servers that make each version of a replaced tree; and what happens to these
 * trees and versions meanwhile. Few things change, so that they often change back.
 */
import { SMALL_CHANGES } from "../disk/content.ts";
import type { Draw } from "./dice.ts";
import { drawVolume } from "./life.ts";

/** `nth`: the upload that it follows. `upload`: the line of the version of that number once more, from another client. */
type Moment = Draw & {
  readonly time: number;
  readonly nth: number;
  readonly apartMs: number;
  readonly upload: (client: number, version: number, more?: string) => string;
};

const POWER = ["crash n1 disk=weak", "crash n1 disk=weak", "crash n1 disk=ordered", "crash n1 disk=kept"];

const TROUBLES: readonly ((moment: Moment) => string)[] = [
  // A kill or a power cut while a spare is taken, while its stage is committed, just after that, or while a tree is trimmed.
  ({ at, one, below, time }) =>
    `${at(time - 100)} when n1 ${one(`preparing call=rename:${1 + below(8)}`, `committing call=*:${1 + below(150)}`, `cleaning call=*:${1 + below(40)}`)} ${one(...POWER)}\n${at(time + 2_500)} start n1`,
  ({ at, time }) => `${at(time + 400)} crash n1 disk=weak\n${at(time + 500)} start n1`,
  // A call fails.
  ({ at, one, below, time }) =>
    `${at(time - 100)} when n1 ${one("preparing", "committing", "cleaning")} call=*:${1 + below(60)} fail n1 ${one("rename", "sync", "*")} ${one("io", "no_space")} count=${1 + below(2)}`,
  // A file is damaged: of the first version, which has no spare yet, or later; then the version may be uploaded again, and is repaired.
  ({ at, one, below }) => `${at(2_500)} ${one("rot", "edit")} n1 images nth=${below(40)}`,
  ({ at, one, below, time }) => `${at(time + 400)} ${one("rot", "edit")} n1 images nth=${below(40)}`,
  ({ at, below, time, nth, upload }) =>
    `${at(time + 400)} rot n1 images nth=${below(40)}\n${at(time + 500)} ${upload(40 + nth, nth)}`,
  // A program adds names in a replaced tree, before or after that is trimmed.
  ({ at, below, time, apartMs }) =>
    [100, apartMs - 200].map((after) => `${at(time + after)} litter n1 nth=${below(12)}`).join("\n"),
  // A volume is mounted in the current version, or in a replaced tree that would be recycled. It may outlast a restart.
  (moment) => {
    const { at, one, below, time, apartMs } = moment;
    const mount = `${at(time + (below(2) === 0 ? 500 : apartMs - 200))} mount n1 ${drawVolume(moment)}`;
    return (
      mount +
      one(
        "",
        "",
        `\n${at(time + 2 * apartMs + 300)} restart n1`,
        `\n${at(time + (1 + below(3)) * apartMs)} unmount n1`,
      )
    );
  },
  // A rollback.
  ({ at, below, time, nth, upload }) => {
    const back = nth - 1 - below(2);
    return `${at(time + 500)} ${upload(50 + nth, back, ` back=c${back}`)}`;
  },
  // A newer version comes while the stage is filled.
  ({ at, time, nth, apartMs, upload }) =>
    `${at(time - 200)} rate c${nth} up=40 down=0\n${at(time + apartMs / 2)} ${upload(60 + nth, 1)}`,
  // Room gets short.
  ({ at, time }) => `${at(time + 400)} space n1 images free=1\n${at(time + 700)} space n1 images free=100000`,
];

export function updateStory(draw: Draw): string {
  const { at, below, one } = draw;
  const isScrubbed = below(5) === 0;
  const servers = isScrubbed ? 2 : 1 + below(2);
  const isQuick = isScrubbed || below(4) > 0;
  const apartMs = isQuick ? 1_000 : 2_600;
  const size = isScrubbed ? "files=0 bytes=200" : `files=${below(4)} bytes=${one("200", "200", "40000")}`;
  const first = below(SMALL_CHANGES.bits);
  const contents = [below(2 ** SMALL_CHANGES.bits)];
  const count = isScrubbed ? 9 : 6 + below(3);
  while (contents.length < count) {
    const bit = below(2) === 0 ? first : below(SMALL_CHANGES.bits);
    contents.push((contents.at(-1) ?? 0) ^ (1 << bit));
  }
  const upload = (client: number, version: number, more = ""): string =>
    `upload c${client} /site/a #${SMALL_CHANGES.from + (contents[version - 1] ?? 0)} ${size}${more} to n1`;
  const timeOf = (nth: number): number => 2_000 + (nth - 1) * apartMs;
  const canary = (): string => (servers > 1 && below(6) === 0 ? ` canary=${one("n1", "n2")}` : "");
  const uploads = contents.map((_, nth) => `${at(timeOf(nth + 1))} ${upload(nth + 1, nth + 1, canary())}`);
  const troubles = [3 + below(2), 5 + below(count - 4)].map((nth) =>
    TROUBLES[below(TROUBLES.length)]?.({ ...draw, time: timeOf(nth), nth, apartMs, upload }),
  );
  const refused = SMALL_CHANGES.from + (contents[3] ?? 0);
  const settings = [
    `cluster ${servers} spareEntriesMin=1`,
    isQuick ? one(" oldTreeGraceMs=1", " oldTreeGraceMs=1", "") : "",
    one("", "", " versions=1", " versions=2"),
    one("", "", "", " check=yes", ` check=${refused}`, " after=yes"),
  ];
  // After an orderly stop of two seconds the first reading of all images begins among the updates, and some damage is older.
  const scrubbed = [
    ` scrubAfterMs=${timeOf(5) - 3_000} scrubBlocks=1`,
    "at 1s restart n1",
    ...[7, 8].map((nth) => `${at(timeOf(3) + 600)} rot n1 images nth=${nth + below(2) * 2}`),
  ];
  // A volume in an early version is sure to meet the deletion or recycling of its tree.
  const volume =
    below(4) === 0
      ? [`${at(timeOf(1 + below(2)) + 700)} mount n1 visible nth=${below(24)}${one("", " bind=yes")}`]
      : [];
  if (volume.length > 0 && below(2) === 0) volume.push(`${at(timeOf(count) + 700)} unmount n1`);
  return [
    settings.join("") + (isScrubbed ? scrubbed.join("\n") : ""),
    ...uploads,
    ...(isScrubbed ? [] : [...troubles, ...volume]),
  ].join("\n");
}
