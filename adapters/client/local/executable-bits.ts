/**
 * Decides which files of a scanned source are executable, where the local file system does not have the last word.
 *
 * Windows stores no executable bit, so a file there inherits the bit of the same path in the version that it replaces.
 * On every system, the patterns of `--executable` then set or clear bits, and the last matching pattern wins.
 */
import ignore from "ignore";
import { findFile, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, KIND_FILE, KIND_LINK } from "../../../kernel/core/index/packed.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { Storage } from "../../runtime/ports.ts";
import { textOfPath } from "../report/text-formatting.ts";

export type ExecutableRules = {
  /** Patterns in gitignore syntax. One that starts with `!` clears the bit. */
  readonly patterns: readonly string[];
  /** The versions whose bits are inherited, or null if the local bits are real. */
  readonly replaced: readonly IndexBody[] | null;
};

export type MarkedTree = {
  /** The tree with its final bits. It is the same object if no bit has changed. */
  readonly tree: IndexBody;
  /** Files whose bit nothing determines: they are new, no pattern matches them, and there is no local bit. */
  readonly undecided: readonly ByteString[];
  readonly unusedPatterns: readonly string[];
};

/** Returns a source's tree with its final bits, and prints any warnings about them. */
export type ExecutableMarker = (source: string, tree: IndexBody) => IndexBody;

export function markExecutables(tree: IndexBody, { patterns, replaced }: ExecutableRules): MarkedTree {
  // Each pattern has its own matcher, because gitignore cannot negate a file in a directory that an earlier one matched.
  const matchers = patterns.map((pattern) => ({
    pattern,
    isUsed: false,
    files: ignore({ ignorecase: false, allowRelativePaths: true }).add(pattern.replace(/^!/, "")),
  }));
  const kinds = tree.kinds.slice();
  const undecided: ByteString[] = [];
  for (let at = 0; at < tree.entryCount; at++) {
    if (kinds[at] === KIND_DIRECTORY || kinds[at] === KIND_LINK) continue;
    const path = pathOf(tree, at);
    const matching = matchers.filter(({ files }) => files.ignores(textOfPath(path).slice(1)));
    for (const matcher of matching) matcher.isUsed = true;
    const last = matching.at(-1);
    if (last !== undefined) kinds[at] = last.pattern.startsWith("!") ? KIND_FILE : KIND_EXECUTABLE;
    else if (replaced !== null) {
      const before = replaced.map((version) => version.kinds[findFile(version, path)]);
      if (before.includes(KIND_EXECUTABLE)) kinds[at] = KIND_EXECUTABLE;
      else if (!before.includes(KIND_FILE)) undecided.push(path);
    }
  }
  return {
    tree: Buffer.compare(kinds, tree.kinds) === 0 ? tree : { ...tree, kinds },
    undecided,
    unusedPatterns: matchers.filter(({ isUsed }) => !isUsed).map(({ pattern }) => pattern),
  };
}

/**
 * Wraps an uploader's storage so that each scanned source passes through `mark` before its index is serialised. The
 * scan cache still receives the local bits, because the next scan compares it with the disk.
 */
export function withExecutableBits(disk: Storage, mark: ExecutableMarker | null): Storage {
  if (mark === null) return disk;
  const sources = new WeakMap<IndexBody, string>();
  const localKinds = new WeakMap<IndexBody, IndexBody["kinds"]>();
  return {
    run(request, done) {
      if (request.kind === "verify_source") sources.set(request.tree, request.root);
      if (request.kind === "keep_digests") {
        const kinds = localKinds.get(request.tree);
        if (kinds !== undefined)
          return disk.run({ ...request, tree: { ...request.tree, kinds }, text: new Uint8Array() }, done);
      }
      if (request.kind !== "seal_index") return disk.run(request, done);
      const source = sources.get(request.tree);
      const tree = source === undefined ? request.tree : mark(source, request.tree);
      if (tree === request.tree) return disk.run(request, done);
      // Omit the cached index text, whose lines have the local bits.
      disk.run({ kind: "seal_index", tree }, (result) => {
        if (result.ok && result.value.kind === "sealed")
          localKinds.set(result.value.index, request.tree.kinds);
        done(result);
      });
    },
  };
}
