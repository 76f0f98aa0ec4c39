/**
 * Words of the command line as they were written. Node puts U+FFFD where a word is no UTF-8, which makes another name of
 * it; what the kernel of the system keeps tells such a word from one that has this character.
 */
import { readFileSync } from "node:fs";
import { escapeBytes } from "../../../kernel/index/escape.ts";
import { type ByteString, textOfByteString } from "../../../kernel/text.ts";

const REPLACED = "\ufffd";

/** What is wrong with the first word that is no UTF-8, and what to do; null when there is none. */
export function unreadableWord(words: readonly string[]): string | null {
  if (!words.some((word) => word.includes(REPLACED))) return null;
  const word = writtenWords(words.length).find((each) => textOfByteString(each) === null);
  if (word === undefined) return null;
  const advice =
    "list such files in `patch --changes FILE`, or use `sync` or `get` on the whole directory, which preserves their names";
  return `"${escapeBytes(word)}" is not valid UTF-8 and cannot be passed on the command line: ${advice}`;
}

/** The last words of this process; none where the system does not tell. */
function writtenWords(count: number): readonly ByteString[] {
  try {
    const written = readFileSync("/proc/self/cmdline", "latin1").split("\0").slice(0, -1);
    return written.slice(-count) as ByteString[];
  } catch {
    return [];
  }
}
