/**
 * Detects likely mistakes in the file names of a `patch --changes` file: a trailing comment, as in
 * `app.js  # new release`, or trailing whitespace. Servers would store such a name literally, so it is accepted only if
 * a file with that name already exists.
 */
import { existsSync } from "node:fs";
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import { findDirectory, findFile } from "../../../../kernel/core/index/accessors.ts";
import { type ByteString, bytesOf, textOfByteString } from "../../../../kernel/core/base/text.ts";
import { quoted, textOfPath } from "../../../client/report/text-formatting.ts";
import type { PatchChange } from "./patch-changes.ts";

const INLINE_COMMENT_PATTERN = /[\s\u200b\u2060]#/;
const TRAILING_WHITESPACE_PATTERN = /[\s\u200b\u2060]$/;

/**
 * Returns an error message for the first local file that does not exist and whose name ends in a comment or whitespace.
 * Returns null if there is none.
 */
export function findSuspiciousSource(changes: readonly PatchChange[]): string | null {
  for (const change of changes) {
    if (change.kind !== "put" || change.line === undefined) continue;
    const suspicion = describeSuspiciousName(change.local, true);
    if (suspicion !== null && !existsSync(Buffer.from(bytesOf(change.local))))
      return `line ${change.line}: ${quoted(textOfPath(change.local))} ${suspicion}`;
  }
  return null;
}

/**
 * Returns an error message for the first suspicious name that a change would create, or null. A name is allowed if it
 * appears in the source path, the image or an earlier change.
 */
export function findSuspiciousTarget(changes: readonly PatchChange[], index: IndexBody): string | null {
  const createdPaths = new Set<string>();
  for (const change of changes) {
    if (change.kind === "remove" || change.kind === "set_exec") continue;
    const [source, target] = change.kind === "put" ? [change.local, change.path] : [change.from, change.to];
    const sourceComponents = new Set(source.split("/"));
    let path = "";
    for (const name of target.split("/").slice(1)) {
      path += `/${name}`;
      const suspicion = describeSuspiciousName(name as ByteString, path.length === target.length);
      if (suspicion === null) continue;
      const isIntended = change.line === undefined || sourceComponents.has(name) || createdPaths.has(path);
      if (!isIntended && findFile(index, path as ByteString) < 0 && findDirectory(index, path) < 0)
        return `line ${change.line}: ${quoted(textOfPath(target))} ${suspicion}; to create a file with this name, use --${change.kind} on the command line`;
      createdPaths.add(path);
    }
  }
  return null;
}

/** Returns a hint to append to a "no such entry" error if the path looks mistyped. The hint is usually empty. */
export function suspiciousNameHint(change: PatchChange | undefined): string {
  if (change?.line === undefined || change.kind === "put") return "";
  const suspicion = describeSuspiciousName("from" in change ? change.from : change.path, true);
  return suspicion === null ? "" : `; the path in line ${change.line} ${suspicion}`;
}

function describeSuspiciousName(name: ByteString, isLast: boolean): string | null {
  const text = textOfByteString(name) ?? name; // In legacy code pages, byte 0xA0 is also a no-break space.
  if (INLINE_COMMENT_PATTERN.test(text))
    return "appears to contain a comment: comments must be on their own line";
  return isLast && TRAILING_WHITESPACE_PATTERN.test(text) ? "has trailing whitespace: remove it" : null;
}
