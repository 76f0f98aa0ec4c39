/**
 * Generates faults that make a server repeat work. Examples are retrying a failed commit step, resuming a download
 * after a restart, receiving an image that it already has, and rescanning a directory that was reconfigured or restored
 * from a backup.
 */
import { chance as drawn } from "../../kernel/prng.ts";
import { diceOf, type Fault, fault, type Plan } from "./dice.ts";
import type { UploadVerb } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

/** The start time and path of one of the initial uploads, and a function that creates similar uploads to `host`. */
type More = {
  readonly begun: number;
  readonly path: string;
  readonly upload: (nth: number, more: Partial<UploadVerb>) => UploadVerb;
};

export function addAgain(plan: Plan): void {
  for (const [kind, { oneIn: each, lines }] of Object.entries(AGAIN)) {
    if (!drawn(plan.draw("again", kind), 1, each) && !(kind === "left" && plan.paths.some(isOdd))) continue;
    const dice = diceOf(plan, "again", kind, "1");
    const [host, at, { at: begun, verb }] = [dice.pick(plan.servers), dice.randomTime(), dice.pick(plan.uploads)];
    const { confirm: _, looks: __, ...rest } = verb;
    const plain: UploadVerb = { ...rest, old: null, skew: 0, frozen: false, key: "known", to: [host] };
    const upload: More["upload"] = (nth, more) => ({
      ...plain,
      client: `c${20 + nth}`,
      content: 300 + nth,
      ...more,
    });
    lines({ ...dice, host, at, begun, path: verb.path, upload });
  }
}

/** Returns true if the path's name could make its leftover temporary trees look like foreign directories. */
function isOdd(path: string): boolean {
  return path.includes("/foreign.");
}

const AGAIN: Readonly<Record<string, Fault<More>>> = {
  // Fail a disk call after one of a commit's three renames: the image, the floor or the upload record.
  retried: fault(12, ({ add, begun, host, pick: one, below }) => {
    const when = `when ${host} committing nth=${1 + below(2)} call=rename:${1 + below(3)}`;
    add(begun, `${when} fail ${host} ${one(["sync", "sync", "stat_name", "*"])} io count=${1 + below(2)}`);
  }),
  // Restart a server during a slow download, after another image has supplied the missing blocks.
  // A response is stored only when complete, so either send blocks one at a time or use an image that needs several
  // responses.
  resumed: fault(16, ({ add, at, host, path, below, chance, ms, upload }) => {
    const isMany = chance(1, 2);
    const large = { content: 301, files: 6, bytes: isMany ? 1_500_000 : 300_000 };
    // Sometimes give the second image different content, which may share files under other names.
    const content = chance(1, 3) ? 310 + below(20) : 301;
    if (!isMany) add(0, "disable c21 many-blocks");
    add(
      at,
      upload(1, { ...large, path: `${path}r` }),
      `rate c21 up=${(isMany ? 10_000 : 1_000) + below(4_000)}`,
    );
    add(at + 200 * MILLISECOND, upload(2, { ...large, content, files: 7, path: `${path}q` }));
    add(at + ms(400, 800), `restart ${host}`);
  }),
  // Upload several images at once that the server already has, one of them twice.
  received: fault(16, ({ add, at, host, path, below, upload }) => {
    const small = (nth: number): UploadVerb =>
      upload(nth, { files: 4, bytes: 70_000, path: `${path}y${nth}` });
    add(at, small(3), small(4));
    add(at + 3 * SECOND, `slow ${host} factor=${20 + below(100)}`);
    for (const nth of [3, 4, 3]) add(at + 3 * SECOND, { ...small(nth), client: "c25" });
    add(at + 5 * SECOND, `slow ${host} factor=1`);
  }),
  // Remove a base directory from the configuration and add it back while the disk fails reads, briefly or beyond the
  // server's retries, or cannot exchange directories.
  readopted: fault(16, ({ add, at, host, pick: one, chance, ms }) => {
    const [goes, comes] = [`reload ${host} directory=no`, `reload ${host} directory=yes`];
    const call = one(["open_directory", "list", "stat_name", "open_file", "*"]);
    const [isSwap, back] = [chance(1, 3), at + ms(500, 1_500)];
    add(at, goes);
    add(
      back,
      `fail ${host} ${isSwap ? "rename unsupported" : `${call} io count=${one([1, 3, 30, 1_000])}`}`,
      comes,
    );
    const later = back + ms(500, 1_500);
    add(later, comes);
    if (chance(1, 2)) return;
    add(later + 3 * SECOND, goes);
    add(later + 4 * SECOND, comes);
  }),
  // Change the directory depth (`levels`), then upload images above or below the ones that are already on disk.
  relevelled: fault(20, ({ add, at, host, path, levels, chance, upload }) => {
    const more = chance(1, 2) ? "/x" : "/x/y";
    add(at, `reload ${host} levels=${levels === 1 ? more.length / 2 + 1 : 1}`);
    const top = chance(1, 2) ? `${path}f` : path;
    const other = levels === 1 ? `${top}${more}` : path.slice(0, path.lastIndexOf("/"));
    add(at + 600 * MILLISECOND, upload(6, { path: other, files: 1 }));
    add(at + 700 * MILLISECOND, upload(7, { path: `${other}z`, files: 1 }));
    if (chance(2, 3)) add(at + 2 * SECOND, `restart ${host}`);
    if (chance(1, 2)) {
      add(at + 4 * SECOND, `reload ${host} levels=${levels}`);
      // With the original depth restored, upload an image to the parent directory of the deeper images.
      if (levels === 1) add(at + 5 * SECOND, upload(8, { path: top, files: 1 }));
    }
    if (chance(1, 2)) add(at + 6 * SECOND, `restart ${host}`);
  }),
  // Restore an old backup of the image disk, so that the images are older than their state files.
  aged: fault(24, ({ add, at, victim, path, append, ms, upload }) => {
    if (append) return;
    for (const nth of [8, 9]) {
      const first = upload(nth, { path: `${path}o${nth}`, files: 2, to: [victim] });
      add(at, first);
      add(at + 3 * SECOND, { ...first, content: 310 + nth, client: `c1${nth}` });
    }
    add(at + 2 * SECOND, `save ${victim}`);
    const crashAt = at + ms(5_000, 2_000);
    add(crashAt, `crash ${victim} images=old`);
    add(crashAt + SECOND, `start ${victim}`);
  }),
  // Let a reader's deadline expire while blocks are in flight to it.
  unread: fault(16, ({ add, at, host, path, below, upload }) => {
    const read = `read c88 ${path}u others=no deadline=${1 + below(3)}s from ${host}`;
    add(at, upload(2, { path: `${path}u`, files: 6, bytes: 600_000 }));
    add(at + 4 * SECOND, `rate ${host} up=${1_000 + below(3_000)}`, read);
  }),
  // Fail the disk while duplicate blocks are copied within the stage. Those copies are the download's only reads.
  copied: fault(16, ({ add, at, host, pick: one, below, upload }) => {
    add(at, upload(9, { files: 24, bytes: 33_000 + below(60_000) }));
    add(at, `when ${host} fetching call=read:${1 + below(3)} fail ${host} ${one(["read", "write", "*"])} io`);
  }),
  // Supersede a download with a newer image, and make the deletion of its stage fail until the next restart.
  left: fault(16, ({ add, at, host, paths, path: usual, append, pick: one, below, upload }) => {
    if (append) return;
    const path = paths.find(isOdd) ?? usual;
    add(
      at,
      upload(10, { client: "c86", path, files: 6, bytes: 600_000 }),
      `rate c86 up=${2_000 + below(3_000)}`,
    );
    add(at, `when ${host} cleaning fail ${host} ${one(["unlink", "rename"])} io count=1000`);
    add(at + SECOND, upload(11, { client: "c87", path, bytes: 20_000 }));
    add(at + 4 * SECOND, `restart ${host}`);
  }),
};
