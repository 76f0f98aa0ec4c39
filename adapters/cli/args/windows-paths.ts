/** Recognises two mistakes that only Windows makes possible in arguments of the form `LOCAL:PATH`. */
import { IS_WINDOWS } from "../../process/platform.ts";

/**
 * Returns the position of the colon between a local path and an absolute path in an image, or -1. The local path may
 * contain colons, and on Windows the one in `C:/build` is never the separator.
 */
export function findPathSeparator(text: string, isWindows = IS_WINDOWS): number {
  const at = text.lastIndexOf(":/");
  return isWindows && /(?:^|;)[A-Za-z]$/.test(text.slice(0, Math.max(0, at))) ? -1 : at;
}

/**
 * Returns advice to append to an error if Git Bash has rewritten an argument. It converts `/site/current` to
 * `C:/Program Files/Git/site/current`, and `./build:/site/current` to a list of paths with a semicolon.
 */
export function pathConversionHint(args: readonly string[], environment = process.env): string {
  const isRewritten = args.some((arg) =>
    /(?:^|[;=])[A-Za-z]:[\\/](?:.*[\\/])?(?:Git|msys\d*)[\\/]/i.test(arg),
  );
  return environment["MSYSTEM"] !== undefined && isRewritten
    ? "; Git Bash rewrites arguments that look like paths: set MSYS_NO_PATHCONV=1"
    : "";
}
