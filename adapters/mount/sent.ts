/**
 * What was sent of the changes of a mount, until it is known what has become of it: an upload may have reached the servers although its
 * command was killed. `N.index` has the tree that the mount had then, and `N.json` the images that were uploaded with it. They are on
 * the disk before anything leaves this machine.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ImageId } from "../../kernel/ids.ts";
import { indexOfText, type Printed } from "../cli/steps/local-index.ts";
import { removeRecursively } from "../disk/remove-directory.ts";
import { osErrorName } from "../os-error.ts";
import { readUtf8, writeUtf8 } from "../utf8-file.ts";
import { syncFolder } from "./tree/journal.ts";

export type Sent = Printed & {
  /** More than one after changes of others were put below it. */
  readonly images: readonly ImageId[];
  /** Half of the servers had one of them. */
  readonly hasArrived: boolean;
};

export type SentNotes = {
  /** Whether something was sent of changes of this version. */
  isOpen(base: ImageId): boolean;
  /** What that was, the last one first. */
  read(base: ImageId): Promise<readonly Sent[]>;
  /** Notes the tree, for images that have it. */
  begin(base: ImageId, own: Printed): SentNote;
  has(base: ImageId, image: ImageId): boolean;
  /** Half of the servers have this image. */
  arrived(base: ImageId, image: ImageId): void;
  /** The changes were settled, or dropped. */
  clear(): void;
};

export type SentNote = {
  /** Before it leaves this machine. */
  add(image: ImageId): void;
  /** The servers have agreed on another one, and will not take it any more. */
  drop(image: ImageId): void;
};

type Note = {
  readonly format: 1;
  /** The version that the changes were made in. */
  readonly base: ImageId;
  /** Of the tree itself. */
  readonly own: ImageId;
  readonly images: readonly ImageId[];
  readonly hasArrived?: true;
};

/** Each commit without an answer leaves one. */
const NOTES_MAX = 3;

/** @param folder  of the notes; it is made when there are some */
export function openSent(folder: string): SentNotes {
  const fileOf = (number: number, kind: "json" | "index"): string => join(folder, `${number}.${kind}`);

  /** The last one first. */
  function notes(base: ImageId): readonly { readonly number: number; readonly note: Note }[] {
    return numbersIn(folder).flatMap((number) => {
      const note = noteIn(fileOf(number, "json"));
      return note?.base === base ? [{ number, note }] : [];
    });
  }

  function write(number: number, note: Note): void {
    const path = fileOf(number, "json");
    writeUtf8(`${path}.new`, `${JSON.stringify(note)}\n`, { flush: true });
    renameSync(`${path}.new`, path);
    syncFolder(folder);
  }

  function drop(number: number): void {
    for (const kind of ["json", "index"] as const) rmSync(fileOf(number, kind), { force: true });
  }

  return {
    isOpen: (base) => notes(base).some(({ note }) => note.images.length > 0),
    async read(base) {
      const all: Sent[] = [];
      for (const { number, note } of notes(base)) {
        const { images, hasArrived = false } = note;
        if (images.length === 0) continue;
        const text = readFileSync(fileOf(number, "index"));
        all.push({ index: await indexOfText(text), text, images, hasArrived });
      }
      return all;
    },
    begin(base, { index, text }) {
      mkdirSync(folder, { recursive: true, mode: 0o700 });
      const known = notes(base);
      const [last] = known;
      const isSame = last?.note.own === index.image; // the same changes are sent once more
      const number = isSame ? last.number : (numbersIn(folder)[0] ?? 0) + 1;
      let note: Note = isSame ? last.note : { format: 1, base, own: index.image, images: [] };
      for (const each of numbersIn(folder))
        if (!known.slice(0, NOTES_MAX - 1).some((other) => other.number === each)) drop(each);
      if (!isSame) {
        writeFileSync(fileOf(number, "index"), text, { flush: true });
        write(number, note);
      }
      const put = (images: readonly ImageId[]): void => {
        note = { ...note, images };
        write(number, note);
      };
      return {
        add(image) {
          if (!note.images.includes(image)) put([...note.images, image]);
        },
        drop: (image) => put(note.images.filter((each) => each !== image)),
      };
    },
    has: (base, image) => notes(base).some(({ note }) => note.images.includes(image)),
    arrived(base, image) {
      const found = notes(base).find(({ note }) => note.images.includes(image));
      if (found !== undefined && found.note.hasArrived !== true)
        write(found.number, { ...found.note, hasArrived: true });
    },
    clear() {
      try {
        removeRecursively(folder);
      } catch {
        // Notes of another version say nothing.
      }
    },
  };
}

/** The greatest first. */
function numbersIn(folder: string): readonly number[] {
  try {
    const names = readdirSync(folder).filter((name) => name.endsWith(".json"));
    return names.map((name) => Number.parseInt(name, 10)).toSorted((a, b) => b - a);
  } catch (error) {
    if (osErrorName(error) === "ENOENT") return []; // nothing was sent
    throw error;
  }
}

/** Null when it was not written to its end: then nothing was sent after it. */
function noteIn(path: string): Note | null {
  try {
    const note = JSON.parse(readUtf8(path)) as Note;
    return note.format === 1 ? note : null;
  } catch (error) {
    if (error instanceof SyntaxError || osErrorName(error) === "ENOENT") return null;
    throw error;
  }
}
