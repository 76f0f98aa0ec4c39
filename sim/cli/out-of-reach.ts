/**
 * Functions of the kernel that no run of the simulator can enter, or that hardly any does, each with the reason and a test that
 * enters it. A campaign names all others that it has not entered, and those that it has although no run can.
 */
import type { Place } from "./reach.ts";

export type OutOfReach = {
  /** A file, or a folder that ends with `/`. */
  readonly file: string;
  /** Functions of that file; null for all that is in it. */
  readonly names: readonly string[] | null;
  readonly reason: string;
  /** One in some thousand runs comes there. */
  readonly isSeldom?: true;
  /** Null: nothing can enter it. */
  readonly test: string | null;
};

export const OUT_OF_REACH: readonly OutOfReach[] = [
  {
    file: "kernel/assert.ts",
    names: ["unreachable"],
    reason: "the compiler has shown that no value is left; only a bug calls it",
    test: null,
  },
  {
    file: "kernel/client/audit.ts",
    names: null,
    reason: "`ciruela audit` compares what servers have answered, and sends nothing",
    test: "test/kernel/client/audit.test.ts",
  },
  {
    file: "kernel/client/server-page.ts",
    names: ["isObstacle"],
    reason: "the same",
    test: "test/kernel/client/audit.test.ts",
  },
  {
    file: "kernel/client/releases.ts",
    names: null,
    reason: "`ciruela rollback`, `release` and `history` compare what servers have answered with it",
    test: "test/kernel/client/releases.test.ts",
  },
  {
    file: "kernel/client/arriving.ts",
    names: ["in holdIn"],
    reason: "`ciruela status` and `watch` show it",
    test: "test/kernel/client/arriving.test.ts",
  },
  {
    file: "kernel/scrub/repairs.ts",
    names: ["writtenByCheck"],
    reason: "checks in the simulator write nothing",
    test: "test/kernel/hooks/hooks.story",
  },
  {
    file: "kernel/hooks/written.ts",
    names: ["refusedFor", "lookBeside", "besideLookedAt"],
    reason: "the same",
    test: "test/kernel/hooks/hooks.story",
  },
  {
    file: "kernel/storage/words.ts",
    names: ["namesOf"],
    reason: "the same: it lists the files that a check has written",
    test: "test/kernel/hooks/hooks.story",
  },
  {
    file: "kernel/client/settle.ts",
    names: ["settled", "isConflict", "isContested", "outcomeOf"],
    reason:
      "`ciruela patch`, `edit` and `put-file` ask it whether a change has lasted; `ciruela upload` does not",
    test: "test/kernel/client/settle.test.ts",
  },
  {
    file: "kernel/index/edit.ts",
    names: null,
    reason: "`ciruela patch` and `ciruela edit` change an index with it before they upload",
    test: "test/kernel/index/edit.test.ts",
  },
  {
    file: "kernel/index/tree.ts",
    names: null,
    reason: "the tree that these two change",
    test: "test/kernel/index/edit.test.ts",
  },
  {
    file: "kernel/index/builder.ts",
    names: ["in addFile"],
    reason:
      "only the index of such a tree gets its digests one by one: a parsed index knows how many there are",
    test: "test/kernel/index/edit.test.ts",
  },
  {
    file: "kernel/index/overlay.ts",
    names: ["overlay"],
    reason: "`ciruela patch` lays new files over an image before it uploads",
    test: "test/kernel/index/overlay.test.ts",
  },
  {
    file: "kernel/index/merge.ts",
    names: null,
    reason:
      "`ciruela mount commit --redo` merges the changes of a mount with a newer version before it uploads",
    test: "test/kernel/index/merge.test.ts",
  },
  {
    file: "kernel/recording.ts",
    names: ["spareIndexBytes"],
    reason: "the server program bounds the memory of its recording with it",
    test: "test/recording/bounds.test.ts",
  },
  {
    file: "kernel/recording/writer.ts",
    names: ["cut"],
    reason: "the same: it takes back a part that is too large",
    test: "test/recording/bounds.test.ts",
  },
  {
    file: "kernel/recording/reader.ts",
    names: ["<instance_members_initializer>"],
    reason: "the error for a damaged file; a simulated recording is in memory",
    test: "test/recording/file.test.ts",
  },
  {
    file: "kernel/log-events.ts",
    names: ["rowOf"],
    reason: "the server program looks up the level of a log event with it",
    test: "test/adapters/operations-page.test.ts",
  },
  {
    file: "kernel/page.ts",
    names: ["membersOf"],
    reason: "it reads status pages of more than 1 MiB, which have 10,000 base directories",
    test: "test/kernel/client/list-page.test.ts",
  },
  {
    file: "kernel/features/feature.ts",
    names: ["isFeature"],
    reason: "the programs read their option `--disable` with it",
    test: "test/adapters/config-options.test.ts",
  },
  {
    file: "kernel/fetch/slots.ts",
    names: ["isStored"],
    reason: "a download says of each block whether it is stored; only tests leave that out",
    test: "test/kernel/fetch/slots.test.ts",
  },
  {
    file: "kernel/downloads/following.ts",
    names: ["tellStored"],
    reason: "more than 1,024 blocks of one file have moved: 33 MB, which would take minutes of a campaign",
    test: "test/kernel/fetch/following.test.ts",
  },
  {
    file: "kernel/storage/recover.ts",
    names: ["unreadAs"],
    reason:
      "scripts damage images and indexes: after a damaged state, nothing that it has promised could be judged",
    test: "test/bad-input/state.test.ts",
  },
  {
    file: "kernel/storage/stage.ts",
    names: ["shorten"],
    reason:
      "only another program makes a file of a stage longer than it is in the image; scripts change images",
    test: "test/storage/taken-up.test.ts",
  },
  {
    file: "kernel/storage/stage.ts",
    names: ["in isPublished"],
    isSeldom: true,
    reason:
      "a process was killed within a commit, the disk failed when the next start was to end it, and works again a moment later",
    test: "test/storage/taken-up.test.ts",
  },
  {
    file: "kernel/client/reader/slots.ts",
    names: ["notGiven"],
    isSeldom: true,
    reason:
      "a mount is given some of the blocks that it asks for together, by a server that fetches the version itself",
    test: "test/kernel/client/open-version.test.ts",
  },
  {
    file: "kernel/client/reader.ts",
    names: ["checkedOwn"],
    reason: "a mount opens a draft of changes with the index that it has kept; readers of a script keep none",
    test: "test/kernel/client/open-version.test.ts",
  },
  {
    file: "kernel/history/page.ts",
    names: ["signedBytes"],
    reason: "the server program checks the keys of kept versions with it, for `ciruela history`",
    test: "test/kernel/history/page.test.ts",
  },
  {
    file: "kernel/serving/requests.ts",
    names: ["isReadable"],
    reason: "`ciruela mount` opens a version again by its id; readers of a script read what is at the path",
    test: "test/kernel/trust/reading.test.ts",
  },
  {
    file: "kernel/signature/verify.ts",
    names: null,
    reason:
      "a campaign signs and verifies with the library of Node, which gives the same answers in less time",
    test: "test/sim/fast-crypto.test.ts",
  },
  {
    file: "kernel/signature/public-key.ts",
    names: null,
    reason: "the programs read key files with it",
    test: "test/kernel/signature/rfc.test.ts",
  },
  {
    file: "kernel/storage/parsed-indexes.ts",
    names: ["shareBy", "borrow", "giveBack"],
    reason: "threads of the server program share parsed indexes with it; a simulated disk has no threads",
    test: "test/storage/parsed-again.test.ts",
  },
];

export function isOutOfReach(place: Place): boolean {
  return OUT_OF_REACH.some((each) => covers(each, place));
}

/** A run that enters it shows that the table is wrong. */
export function isImpossible(place: Place): boolean {
  return OUT_OF_REACH.some((each) => each.isSeldom !== true && covers(each, place));
}

export function covers({ file, names }: OutOfReach, place: Place): boolean {
  const isThere = file.endsWith("/") ? place.file.startsWith(file) : place.file === file;
  return isThere && (names === null || names.some((name) => [name, `in ${name}`].includes(place.name)));
}
