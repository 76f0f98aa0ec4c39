/**
 * Detects command-line arguments that are not valid UTF-8.
 *
 * Node replaces invalid bytes with U+FFFD, which would silently change a file name. Reading `/proc/self/cmdline`
 * distinguishes such an argument from one that really contains U+FFFD.
 */
import { readFileSync } from "node:fs";
import { escapeBytes } from "../../../kernel/core/index/format/escape.ts";
import { type ByteString, textOfByteString } from "../../../kernel/core/base/text.ts";
import { tryOr } from "../../process/io/os-error.ts";

const REPLACEMENT_CHARACTER = "\ufffd";
const TEXT_OPTIONS = ["--message", "--meta", "--environment"];

/** Returns an error message for the first argument that is not valid UTF-8, or null if all are valid. */
export function checkArgumentEncoding(args: readonly string[]): string | null {
  if (!args.some((arg) => arg.includes(REPLACEMENT_CHARACTER))) return null;
  const raw = readRawArguments(args.length);
  const at = raw.findIndex((each) => textOfByteString(each) === null);
  const arg = raw[at];
  if (arg === undefined) return null;
  const isText = TEXT_OPTIONS.some((option) => raw[at - 1] === option || arg.startsWith(`${option}=`));
  const advice = isText
    ? "convert the text, for example with `iconv -f latin1 -t utf-8`"
    : "list such files in `patch --changes FILE`, or use `sync` or `get` on the whole directory, which preserves their names";
  return `"${escapeBytes(arg)}" is not valid UTF-8 and cannot be passed on the command line: ${advice}`;
}

/** Returns the raw bytes of this process's last `count` arguments, or an empty list if `/proc` is unavailable. */
function readRawArguments(count: number): readonly ByteString[] {
  const commandLine = tryOr("", () => readFileSync("/proc/self/cmdline", "latin1"));
  return commandLine.split("\0").slice(0, -1).slice(-count) as ByteString[];
}
