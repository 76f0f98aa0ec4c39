/**
 * Converts between the byte strings of an image and the paths of the local operating system.
 *
 * Linux and macOS take any bytes as a name. Windows takes Unicode, and gives some names a meaning: `..\x` leaves the
 * directory, `a:b` is a data stream of `a`, and `NUL` is a device. Every name from an image must therefore pass through
 * `childPath`. The rules are those of Microsoft's article on naming files, paths and namespaces.
 */
import { isUtf8 } from "node:buffer";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../process/io/os-error.ts";
import { IS_WINDOWS } from "../../process/platform.ts";

const SEPARATOR = IS_WINDOWS ? "\\" : "/";
const NOT_ASCII = /[\x80-\xff]/;
// oxlint-disable-next-line no-control-regex
const RESERVED_CHARACTER = /[\x00-\x1f"*:<>?\\|]/;
/** Matches a device name with any extension. Windows also reads the superscripts 1 to 3, here in UTF-8, as digits. */
const DEVICE_NAME =
  /^(?:CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(?:COM|LPT)(?:[0-9]|\xc2[\xb2\xb3\xb9])) *(?:\.|$)/i;

/** Returns true if Windows resolves the name to an entry of its directory, and to nothing else. */
function isWindowsComponent(name: string): boolean {
  return !RESERVED_CHARACTER.test(name) && (!NOT_ASCII.test(name) || isUtf8(Buffer.from(name, "latin1")));
}

/**
 * Returns true if a file with this name may be created on Windows. Node.js could create device names and names that end
 * in a dot or a space, but most other programs could then neither open nor delete them.
 */
export function isValidWindowsName(name: string): boolean {
  return isWindowsComponent(name) && !DEVICE_NAME.test(name) && !/[. ]$/.test(name);
}

/** Returns true if Windows stores this link target unchanged. An absolute target could name another machine. */
export function isValidWindowsTarget(target: string): boolean {
  return target
    .replace(/(?<=.)\/$/, "")
    .split("/")
    .every((name) => name === "." || name === ".." || (name !== "" && isValidWindowsName(name)));
}

/** Returns the path of an existing entry of a directory. Throws EINVAL if the name would resolve to anything else. */
export function childPath(directory: ByteString, name: string): ByteString {
  if (IS_WINDOWS && !isWindowsComponent(name)) throw new ErrnoError("EINVAL");
  return (directory.endsWith(SEPARATOR) ? directory + name : directory + SEPARATOR + name) as ByteString;
}

/** Like `childPath`, for an entry that is about to be created. */
export function newChildPath(directory: ByteString, name: string): ByteString {
  if (IS_WINDOWS && !isValidWindowsName(name)) throw new ErrnoError("EINVAL");
  return childPath(directory, name);
}

/** Returns the path that results from renaming `from` to `to`, which changes it only if it is at or below `from`. */
export function renamedPath(path: ByteString, from: ByteString, to: ByteString): ByteString {
  return path === from || path.startsWith(from + SEPARATOR)
    ? ((to + path.slice(from.length)) as ByteString)
    : path;
}

/** Returns the argument for `node:fs`. On Windows it is a string, for which Node.js lifts the limit of 260 characters. */
export function fsPath(path: ByteString): string | Buffer {
  if (!NOT_ASCII.test(path)) return path;
  const bytes = Buffer.from(path, "latin1");
  return IS_WINDOWS ? bytes.toString() : bytes;
}

/** Converts a link target from `readlink` to the form in an image, which separates components with slashes. */
export function imageLinkTarget(target: ByteString): ByteString {
  return IS_WINDOWS ? (target.replaceAll("\\", "/") as ByteString) : target;
}
