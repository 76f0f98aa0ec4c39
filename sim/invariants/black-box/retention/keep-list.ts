/**
 * A reference model of the keep list that uses plain text matching instead of the kernel's parser.
 *
 * An image is protected while its name appears in the file in any form, and for a grace period afterwards.
 */
import { SECOND } from "../../../world/hosts/timeline.ts";

/** One version of the keep list, as delivered to a server. `text` is null if the file was unreadable. */
export type KeepListSnapshot = { readonly time: number; readonly text: string | null };

/** Matches a keep list line whose file-system path is cut off above the image directories, such as `/srv/site`. */
const TRUNCATED_PATH = /^\/srv(\/site)?$/m;
/**
 * Lower and upper bounds of the two-minute grace period for a delisted image. They allow for a fast clock and for
 * further list changes.
 */
const GRACE_MIN_MICROS = 105 * SECOND;
const GRACE_MAX_MICROS = 160 * SECOND;

/**
 * Returns true if the image must be retained: the current keep list names it, or a recently replaced list did while the
 * image existed.
 */
export function mustRetainByKeepList(
  lists: readonly KeepListSnapshot[],
  path: string,
  time: number,
  existedAt: (time: number) => boolean,
): boolean {
  const delivered = lists.filter((list) => list.time <= time);
  return delivered.some((list, at) => {
    const until = delivered[at + 1]?.time;
    if (!mentionsPath(list, path)) return false;
    return until === undefined || (time - until < GRACE_MIN_MICROS && existedAt(until));
  });
}

/** Returns true if the image may be retained, because a keep list from the last few minutes names it. */
export function mayRetainByKeepList(lists: readonly KeepListSnapshot[], path: string, time: number): boolean {
  const delivered = lists.filter((list) => list.time <= time);
  const last = delivered.at(-1);
  if (last === undefined || mentionsPath(last, path)) return last !== undefined;
  return time - last.time < GRACE_MAX_MICROS && delivered.some((list) => mentionsPath(list, path));
}

/**
 * Returns true if the current keep list is unreadable or looks truncated, so the server must not remove any image.
 *
 * @param hadNames  true if the keep list had entries before the first of `lists`
 * @param paths  the paths of the current images, because the last line may be a truncated name of one
 * @param onlyIfCertain if true, returns false when the last line is also the complete name of an image, where the server may
 *   pause but need not
 */
export function isKeepListIncomplete(
  lists: readonly KeepListSnapshot[],
  time: number,
  hadNames: boolean,
  paths: readonly string[],
  onlyIfCertain: boolean,
): boolean {
  const delivered = lists.filter((list) => list.time <= time);
  const last = delivered.at(-1);
  if (last === undefined || last.text === null) return true;
  if (TRUNCATED_PATH.test(last.text)) return true;
  if (isKeepListEmpty(last)) return hadNames || delivered.some((list) => !isKeepListEmpty(list));
  const lastName = /[^\r\n/]*$/.exec(last.text)?.[0] ?? "";
  const present = paths.map((path) => path.slice(path.lastIndexOf("/") + 1));
  if (lastName === "" || (onlyIfCertain && present.includes(lastName))) return false;
  return present.some((name) => name !== lastName && name.startsWith(lastName));
}

/** Returns true if the keep list contains `=`, which makes its names ambiguous, so the server may suspend removals. */
export function isKeepListAmbiguous(lists: readonly KeepListSnapshot[], time: number): boolean {
  return /=/.test(lists.findLast((list) => list.time <= time)?.text ?? "");
}

/** Returns true if the keep list is unreadable or contains only comments and whitespace. */
export function isKeepListEmpty({ text }: KeepListSnapshot): boolean {
  return text === null || text.replaceAll(/#.*/g, "").trim() === "";
}

function mentionsPath({ text }: KeepListSnapshot, path: string): boolean {
  const name = path.split("/").slice(2).join("/");
  const words = (text ?? "").replace(/\p{Cc}\[[0-9;]*m/gu, " ");
  for (let at = words.indexOf(name); at >= 0; at = words.indexOf(name, at + 1)) {
    if (!/[\w.-]$/.test(words.slice(0, at)) && !/^[\w.-]/.test(words.slice(at + name.length))) return true;
  }
  return false;
}
