/**
 * Detects command-line arguments that are not valid UTF-8.
 *
 * Node replaces invalid bytes with U+FFFD, which would silently change a file name. Reading `/proc/self/cmdline`
 * distinguishes such an argument from one that really contains U+FFFD.
 */
import { readFileSync } from "node:fs";
import { escapeBytes } from "../../../kernel/index/escape.ts";
import { type ByteString, textOfByteString } from "../../../kernel/text.ts";

const REPLACED = "\ufffd";

/** Returns an error message for the first argument that is not valid UTF-8, or null if all are valid. */
export function unreadableWord(words: readonly string[]): string | null {
  if (!words.some((word) => word.includes(REPLACED))) return null;
  const word = writtenWords(words.length).find((each) => textOfByteString(each) === null);
  if (word === undefined) return null;
  const advice =
    "list such files in `patch --changes FILE`, or use `sync` or `get` on the whole directory, which preserves their names";
  return `"${escapeBytes(word)}" is not valid UTF-8 and cannot be passed on the command line: ${advice}`;
}

/** Returns the raw bytes of this process's last `count` arguments, or an empty list if `/proc` is unavailable. */
function writtenWords(count: number): readonly ByteString[] {
  try {
    const written = readFileSync("/proc/self/cmdline", "latin1").split("\0").slice(0, -1);
    return written.slice(-count) as ByteString[];
  } catch {
    return [];
  }
}
