/** Warns on Windows, which has no executable bit, about new files that look like programs but will not be executable. */
import type { PathLike } from "node:fs";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { pluralise } from "../../plural.ts";
import { type Reporter, printWarning } from "../report/reporter.ts";
import { quoted, textOfPath, truncatedList } from "../report/text-formatting.ts";
import { readHead } from "../../process/io/open-file.ts";
import { tryOr } from "../../process/io/os-error.ts";

const NAMES_MAX = 3;
/** Opening a file is slow on Windows, so we examine only names without an extension or with that of a program. */
const PROGRAM_NAME = /\/[^/.]+$|\.(?:sh|bash|zsh|py|pl|rb|php|cgi|fcgi|run|bin|appimage)$/i;
const PROGRAM_HEADERS = ["#!", "\x7fELF"];
const HEADER_BYTES = 4;

/**
 * @param localPathOf  returns the local file that is uploaded to a path in the image
 * @param remedy       the option or command that sets the bit
 */
export function warnAboutUnmarkedPrograms(
  paths: readonly ByteString[],
  localPathOf: (path: ByteString) => PathLike,
  remedy: string,
  reporter: Reporter,
): void {
  const programs = paths.filter((path) => PROGRAM_NAME.test(path) && hasProgramHeader(localPathOf(path)));
  if (programs.length === 0) return;
  const list = truncatedList(programs.map(textOfPath).map(quoted), NAMES_MAX);
  const message = `Windows has no executable bit, so ${pluralise(programs.length, "new program")} will not be executable (${list}): set the bit with ${remedy}`;
  printWarning(reporter, { reason: "executable_bits", message });
}

function hasProgramHeader(file: PathLike): boolean {
  // The upload reports a file that has become unreadable.
  const header = tryOr("", () => readHead(file, HEADER_BYTES).toString("latin1"));
  return PROGRAM_HEADERS.some((each) => header.startsWith(each));
}
