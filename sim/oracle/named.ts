/**
 * What a keep list protects, judged by the letters of the file alone: an image stays while its name stands in the file, in any
 * form, and some time longer.
 */
import { SECOND } from "../world/timeline.ts";

/** A file that a server was told of; null when it cannot be read. */
export type ToldList = { readonly time: number; readonly text: string | null };

/** A path on the disk that ends on its way to the images. */
const UNENDED = /^\/srv(\/site)?$/m;
/** What was named stays two minutes more, by a clock that may be fast; and may stay longer while the list changes. */
const SURELY = 105 * SECOND;
const PERHAPS = 160 * SECOND;

/** It has to stay: the latest list names it, or one that was replaced a moment ago. `wasHere`: at a time. */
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

/** It may stay: some list of the last minutes names it. */
export function mayStay(lists: readonly ToldList[], path: string, time: number): boolean {
  const told = lists.filter((list) => list.time <= time);
  const last = told.at(-1);
  if (last === undefined || names(last, path)) return last !== undefined;
  return time - last.time < PERHAPS && told.some((list) => names(list, path));
}

/**
 * What the latest list protects is not known, so nothing may go.
 *
 * @param hadNames  before the first of these lists
 * @param paths  where images are: the last line may be the beginning of one
 * @param surely  not where that line is the whole name of an image: the server may wait then, and need not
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

/** Nothing may go while one of the names in it may be that of an image, or only a part of the line. */
export function isUnclear(lists: readonly ToldList[], time: number): boolean {
  return /=/.test(lists.findLast((list) => list.time <= time)?.text ?? "");
}

/** Comments name nothing. */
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
