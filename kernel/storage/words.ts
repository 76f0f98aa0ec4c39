/** Codes of a refused file operation in words: what happened, and what an operator can do. */
import { escapeBytes } from "../index/escape.ts";
import { type ByteString, textOfByteString } from "../text.ts";

type Words = readonly [what: string, remedy: string];

const DISK_MAY_FAIL = "check the kernel's log (dmesg): the disk may be failing";
const MOUNTED: Words = [
  "a mount point or an overlay is in the way",
  "unmount it; to keep images on a volume of their own, mount that at the directory above them",
];

/** `docs/operations.md` has the same table. */
export const DISK_WORDS = {
  no_space: ["the disk is full", "make room, in bytes, inodes or quota"],
  read_only: ["the file system is read-only", "check the kernel's log (dmesg), then mount it writable"],
  not_permitted: ["permission denied", "give the user of the server the right to read and write there"],
  too_many_open: ["the server has too many open files", "raise its limit (LimitNOFILE= of the unit)"],
  too_many_links: [
    "a file has as many hard links as the file system allows",
    "keep the directory on another file system",
  ],
  missing: ["the file or directory does not exist", "bring it back, or mount its file system"],
  already_exists: [
    "a directory without an upload record is in the place of the image",
    "move it away, or unmount it if it is a mount point",
  ],
  not_a_directory: ["a file or link is in the place of a directory", "move it away"],
  is_a_link: ["a link is in the place of a directory", "move it away"],
  images_of_other_levels: [
    "images from before num-levels was changed are in the place of this one, and are kept",
    "set num-levels back, or move their states out of the database",
  ],
  busy: MOUNTED,
  other_device: MOUNTED,
  catalog_full: ["the server has as many images as it can announce", "remove some, or use another directory"],
  name_too_long: [
    "the name of the image is too long for this file system",
    "give the image a shorter name, or keep the directory on a file system that allows 255 bytes",
  ],
  index_name_too_long: [
    "a name in the image is too long for this file system",
    "shorten it in the source, or keep the directory on a file system that allows 255 bytes",
  ],
  index_conflict: [
    "two names in the image are one name on this file system",
    "rename one in the source, or keep the directory on a file system that distinguishes case and Unicode forms",
  ],
  clock_behind: [
    "the clock is behind the file times of the previous version",
    "wait some seconds; if the problem stays, check whether the clock was set back",
  ],
  removal_begun: ["the image is not fully deleted yet", "the server retries until it is"],
  stage_incomplete: [
    "the files on the disk differ from what the server has written",
    "check that no other program writes there, and that the disk is sound",
  ],
  stage_linked: [
    "another program, such as a snapshot with cp -al, has made a hard link to an incomplete file",
    "exclude .tmp.* from snapshots",
  ],
  stage_unsynced: ["the disk did not confirm the written files", DISK_MAY_FAIL],
  io: ["the disk has failed", DISK_MAY_FAIL],
} as const satisfies Readonly<Record<string, Words>>;

const NAMED_MAX = 3;

/** Some files of an image, for a message. */
export function namesOf(paths: readonly ByteString[]): string {
  const names = paths.slice(0, NAMED_MAX).map((path) => {
    const inside = path.slice(1) as ByteString;
    return textOfByteString(inside) ?? escapeBytes(inside);
  });
  return `${names.join(", ")}${paths.length > NAMED_MAX ? ", ..." : ""}`;
}

const WORDS: ReadonlyMap<string, Words> = new Map(Object.entries(DISK_WORDS));

/** The code and the answer of the system stay, in brackets: a search finds them. */
export function wordsOfDisk({ code, detail }: { readonly code: string; readonly detail: string }): string {
  const words = WORDS.get(code);
  if (words === undefined) return `${code}: ${detail}`;
  const [what, remedy] = words;
  return `${what} (${detail === "" ? code : `${code}: ${detail}`}); ${remedy}`;
}
