/** Random edits to a tree whose content comes from real text and binary files. */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, extname, join } from "node:path";
import { chance, type Prng, randomBelow, sample } from "../../../kernel/core/base/prng.ts";
import type { Entry, FileEntry, Tree } from "./tree.ts";

/** The number of files stays in this range, which includes the size at which servers recycle old trees. */
const FILES_MIN = 600;
const FILES_MAX = 1_300;
const SMALL_BYTES_MAX = 3_000;
/** Large enough for several responses, each of which a server hands to a storage thread without copying. */
const LARGE_BYTES_MAX = 800_000;
const LARGE_ONE_IN = 100;
const BLOCK_BYTES = 32_768;
const DIRECTORY: Entry = { kind: "directory" };

export type TreeEditor = {
  create(): Tree;
  /** Applies a few of `SMALL_EDITS`. */
  editSome(tree: Tree): Tree;
  /** Inserts a line into every file, as a build date does. */
  editAll(tree: Tree): Tree;
  /** Gives every file a new hashed name, as a bundler does. */
  renameAll(tree: Tree): Tree;
};

/** @param corpus  a directory of real files */
export function createTreeEditor(prng: Prng, corpus: string): TreeEditor {
  const sources = readdirSync(corpus, { recursive: true, withFileTypes: true })
    .filter((each) => each.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => !path.slice(corpus.length).includes("/.")) // Tools keep caches in hidden directories.
    .toSorted();
  if (sources.length === 0) throw new Error(`${corpus} contains no files`);
  const binaries = sources.filter((path) => /\.(node|wasm|png|ttf|gz|so)$|\/bin\//.test(path));
  const below = (bound: number): number => randomBelow(prng, bound);
  const pick = <Item>(items: readonly Item[]): Item => items[below(items.length)] as Item;
  const filesOf = (tree: Tree) =>
    [...tree].filter((each): each is [string, FileEntry] => each[1].kind === "file");
  const directoriesOf = (tree: Tree) => [...tree.keys()].filter((path) => tree.get(path) === DIRECTORY);
  let names = 0;

  function excerpt(source: string, bytesMax: number): Buffer {
    const whole = readFileSync(source);
    const start = below(Math.max(1, whole.length - bytesMax));
    return Buffer.from(whole.subarray(start, start + 1 + below(bytesMax)));
  }

  function newName(like: string): string {
    const hash = createHash("sha256")
      .update(`${below(2 ** 30)} ${names++}`)
      .digest("hex");
    return `${basename(like)
      .replace(/[.-].*/s, "")
      .slice(0, 30)}-${hash.slice(0, 20)}${extname(like)}`;
  }

  function newPath(tree: Tree, like: string): string {
    return join(pick(["", ...directoriesOf(tree)]), newName(like));
  }

  function addFiles(tree: Map<string, Entry>, directory: string, count: number): void {
    if (directory !== "") tree.set(directory, DIRECTORY);
    for (let added = 0; added < count; added++) {
      const isLarge = chance(prng, 1, LARGE_ONE_IN);
      const source = pick(isLarge && binaries.length > 0 && chance(prng, 1, 2) ? binaries : sources);
      const bytes = excerpt(source, isLarge ? LARGE_BYTES_MAX : SMALL_BYTES_MAX);
      tree.set(join(directory, newName(source)), { kind: "file", bytes, isExecutable: chance(prng, 1, 20) });
    }
  }

  /** Removes an entry and everything below it, and returns them by their paths relative to it. */
  function remove(tree: Map<string, Entry>, path: string): [string, Entry][] {
    const removed = [...tree].filter(([each]) => each === path || each.startsWith(`${path}/`));
    for (const [each] of removed) tree.delete(each);
    return removed.map(([each, entry]) => [each.slice(path.length), entry]);
  }

  /** Replaces `removed` bytes with `inserted`, at an offset that is often the start, the end or a block boundary. */
  function splice(file: FileEntry, removed: number, inserted: Buffer): FileEntry {
    const { bytes } = file;
    const anywhere = below(bytes.length + 1);
    const at = pick([0, bytes.length, anywhere - (anywhere % BLOCK_BYTES), anywhere, anywhere]);
    return { ...file, bytes: Buffer.concat([bytes.subarray(0, at), inserted, bytes.subarray(at + removed)]) };
  }

  const someBytes = (): Buffer => excerpt(pick(sources), pick([10, 1_000, 70_000]));

  const SMALL_EDITS: Record<string, (tree: Map<string, Entry>, path: string, file: FileEntry) => void> = {
    insert: (tree, path, file) => tree.set(path, splice(file, 0, someBytes())),
    cut: (tree, path, file) => tree.set(path, splice(file, 1 + below(pick([10, 70_000])), Buffer.alloc(0))),
    overwrite(tree, path, file) {
      const bytes = Buffer.from(file.bytes);
      someBytes().copy(bytes, below(bytes.length + 1));
      tree.set(path, { ...file, bytes });
    },
    truncate(tree, path, file) {
      const length = pick([0, BLOCK_BYTES, below(file.bytes.length + 1)]);
      tree.set(path, { ...file, bytes: file.bytes.subarray(0, length) });
    },
    insertZeros: (tree, path, file) => tree.set(path, splice(file, 0, Buffer.alloc(below(4 * BLOCK_BYTES)))),
    toggleExecutable: (tree, path, file) => tree.set(path, { ...file, isExecutable: !file.isExecutable }),
    copy: (tree, path, file) => tree.set(newPath(tree, path), file),
    delete: (tree, path) => tree.delete(path),
    rename(tree, path, file) {
      tree.delete(path);
      tree.set(newPath(tree, path), chance(prng, 1, 2) ? file : splice(file, 0, someBytes()));
    },
    swap(tree, path, file) {
      const [otherPath, other] = pick(filesOf(tree));
      tree.set(path, other).set(otherPath, file);
    },
    fileToDirectory: (tree, path) => addFiles(tree, path, below(4)),
    fileToLink: (tree, path) => tree.set(path, { kind: "link", target: newName(path) }),
    replaceWithFile(tree, _, file) {
      const others = [...tree.keys()].filter((path) => tree.get(path)?.kind !== "file");
      const path = pick([...others, newName("file")]);
      remove(tree, path);
      tree.set(path, file);
    },
    directoryToLink(tree) {
      const path = pick([...directoriesOf(tree), newName("link")]);
      remove(tree, path);
      tree.set(path, { kind: "link", target: "." });
    },
    moveDirectory(tree) {
      const removed = remove(tree, pick([...directoriesOf(tree), newName("none")]));
      const to = newPath(tree, "moved");
      for (const [rest, entry] of removed) tree.set(to + rest, entry);
    },
    addDirectory: (tree) => addFiles(tree, newPath(tree, pick(["assets", "données", "a b"])), below(120)),
  };

  function keepSize(tree: Map<string, Entry>, filesMin: number): Tree {
    while (filesOf(tree).length < filesMin) addFiles(tree, newPath(tree, "pages"), 1 + below(80));
    const files = filesOf(tree);
    for (const [path] of sample(prng, files, Math.max(0, files.length - FILES_MAX))) tree.delete(path);
    return tree;
  }

  return {
    create: () => keepSize(new Map(), FILES_MIN + below(FILES_MAX - FILES_MIN)),
    editSome(before) {
      const tree = new Map(before);
      for (let count = 1 + below(pick([1, 5, 20])); count > 0; count--) {
        keepSize(tree, 1);
        // Half of the edits go to the largest files, because those have several blocks.
        const files = filesOf(tree).toSorted(([, a], [, b]) => b.bytes.length - a.bytes.length);
        pick(Object.values(SMALL_EDITS))(tree, ...pick(chance(prng, 1, 2) ? files.slice(0, 10) : files));
      }
      // Replacing a directory removes many files at once, so the tree sometimes has to grow again.
      return keepSize(tree, chance(prng, 1, 8) ? FILES_MAX - 100 : FILES_MIN);
    },
    editAll(before) {
      const line = Buffer.from(`<!-- build ${below(2 ** 30)} -->\n`);
      return new Map([
        ...before,
        ...filesOf(before).map(([path, file]) => [path, splice(file, 0, line)] as const),
      ]);
    },
    renameAll: (before) =>
      new Map(
        [...before].map(([path, entry]) => [
          entry.kind === "file" ? join(dirname(path), newName(path)) : path,
          entry,
        ]),
      ),
  };
}
