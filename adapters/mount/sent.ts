/**
 * Write-ahead log of a mount's upload attempts whose outcome is not yet known. An upload may reach the servers even if
 * its command is killed.
 *
 * `N.index` holds the mount's tree at the time of the attempt, and `N.json` lists the images that were uploaded for it.
 * Both are durable before anything is sent. Other releases read these files, so their fields are frozen.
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
  /** The images uploaded for this tree. There are several if it was merged with other people's changes. */
  readonly images: readonly ImageId[];
  /** True if one of the images reached at least half of the servers. */
  readonly hasArrived: boolean;
};

export type SentNotes = {
  /** Returns true if any upload of changes to version `base` was attempted. */
  hasAttempts(base: ImageId): boolean;
  /** Returns the attempts for version `base`, newest first. */
  read(base: ImageId): Promise<readonly Sent[]>;
  /** Logs the tree of a new attempt, and returns a handle for adding its images. */
  begin(base: ImageId, own: Printed): SentNote;
  has(base: ImageId, image: ImageId): boolean;
  /** Records that at least half of the servers have this image. */
  markArrived(base: ImageId, image: ImageId): void;
  /** Deletes the log, after the changes were committed or discarded. */
  clear(): void;
};

export type SentNote = {
  /** Durably records an image. Call this before sending it. */
  add(image: ImageId): void;
  /** Removes an image that the servers will no longer accept, because they have agreed on another. */
  drop(image: ImageId): void;
};

type Note = {
  readonly format: 1;
  /** The version on which the changes are based. */
  readonly base: ImageId;
  /** Image ID of the mount's own tree, before any merge. */
  readonly own: ImageId;
  readonly images: readonly ImageId[];
  readonly hasArrived?: true;
};

/** Maximum number of attempts to keep. Each commit with an unknown outcome leaves one. */
const NOTES_MAX = 3;

/** @param folder  the log's directory, which is created on first use */
export function openSent(folder: string): SentNotes {
  const fileOf = (number: number, kind: "json" | "index"): string => join(folder, `${number}.${kind}`);

  /** Returns the records for version `base`, newest first. */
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
    hasAttempts: (base) => notes(base).some(({ note }) => note.images.length > 0),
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
      const isSame = last?.note.own === index.image; // True when the same changes are being sent again.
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
    markArrived(base, image) {
      const found = notes(base).find(({ note }) => note.images.includes(image));
      if (found !== undefined && found.note.hasArrived !== true)
        write(found.number, { ...found.note, hasArrived: true });
    },
    clear() {
      try {
        removeRecursively(folder);
      } catch {
        // Leftover records are harmless, because they belong to another version.
      }
    },
  };
}

/** Returns the record numbers in descending order. */
function numbersIn(folder: string): readonly number[] {
  try {
    const names = readdirSync(folder).filter((name) => name.endsWith(".json"));
    return names.map((name) => Number.parseInt(name, 10)).toSorted((a, b) => b - a);
  } catch (error) {
    if (osErrorName(error) === "ENOENT") return []; // No upload has been attempted.
    throw error;
  }
}

/** Reads a record. Returns null if it is incomplete, which means that the upload never started. */
function noteIn(path: string): Note | null {
  try {
    const note = JSON.parse(readUtf8(path)) as Note;
    return note.format === 1 ? note : null;
  } catch (error) {
    if (error instanceof SyntaxError || osErrorName(error) === "ENOENT") return null;
    throw error;
  }
}
