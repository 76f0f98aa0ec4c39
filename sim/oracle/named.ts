/**
 * A reference model of the keep list that uses plain text matching instead of the kernel's parser.
 *
 * An image is protected while its name appears in the file in any form, and for a grace period afterwards.
 */
import { SECOND } from "../world/timeline.ts";

/** One version of the keep list, as delivered to a server. `text` is null if the file was unreadable. */
export type ToldList = { readonly time: number; readonly text: string | null };

/** Matches a file-system path that is truncated before it reaches the images. */
const UNENDED = /^\/srv(\/site)?$/m;
/**
 * Lower and upper bounds of the two-minute grace period for a delisted image. They allow for a fast clock and for
 * further list changes.
 */
const SURELY = 105 * SECOND;
const PERHAPS = 160 * SECOND;

/**
 * Returns true if the image must be retained: the current keep list names it, or a recently replaced list did while the
 * image existed.
 */
export function mustStay(
  lists: readonly ToldList[],
  path: string,
  time: number,
  wasHere: (time: number) => boolean,
): boolean {
  const told = lists.filter((list) => list.time <= time);
  return told.some((list, at) => {
    const until = told[at + 1]?.time;
    if (!names(list, path)) return false;
    return until === undefined || (time - until < SURELY && wasHere(until));
  });
}

/** Returns true if the image may be retained, because a keep list from the last few minutes names it. */
export function mayStay(lists: readonly ToldList[], path: string, time: number): boolean {
  const told = lists.filter((list) => list.time <= time);
  const last = told.at(-1);
  if (last === undefined || names(last, path)) return last !== undefined;
  return time - last.time < PERHAPS && told.some((list) => names(list, path));
}

/**
 * Returns true if the current keep list is unreadable or looks truncated, so the server must not remove any image.
 *
 * @param hadNames  true if the keep list had entries before the first of `lists`
 * @param paths  the paths of the current images, because the last line may be a truncated name of one
 * @param surely if true, returns false when the last line is also the complete name of an image, where the server may
 *   pause but need not
 */
export function isOpen(
  lists: readonly ToldList[],
  time: number,
  hadNames: boolean,
  paths: readonly string[],
  surely: boolean,
): boolean {
  const told = lists.filter((list) => list.time <= time);
  const last = told.at(-1);
  if (last === undefined || last.text === null) return true;
  if (UNENDED.test(last.text)) return true;
  if (isEmpty(last)) return hadNames || told.some((list) => !isEmpty(list));
  const cut = /[^\r\n/]*$/.exec(last.text)?.[0] ?? "";
  const present = paths.map((path) => path.slice(path.lastIndexOf("/") + 1));
  if (cut === "" || (surely && present.includes(cut))) return false;
  return present.some((name) => name !== cut && name.startsWith(cut));
}

/** Returns true if the keep list contains `=`, which makes its names ambiguous, so the server may suspend removals. */
export function isUnclear(lists: readonly ToldList[], time: number): boolean {
  return /=/.test(lists.findLast((list) => list.time <= time)?.text ?? "");
}

/** Returns true if the keep list is unreadable or contains only comments and whitespace. */
export function isEmpty({ text }: ToldList): boolean {
  return text === null || text.replaceAll(/#.*/g, "").trim() === "";
}

function names({ text }: ToldList, path: string): boolean {
  const name = path.split("/").slice(2).join("/");
  const words = (text ?? "").replace(/\p{Cc}\[[0-9;]*m/gu, " ");
  for (let at = words.indexOf(name); at >= 0; at = words.indexOf(name, at + 1)) {
    if (!/[\w.-]$/.test(words.slice(0, at)) && !/^[\w.-]/.test(words.slice(at + name.length))) return true;
  }
  return false;
}
