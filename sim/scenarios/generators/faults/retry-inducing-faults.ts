/**
 * Generates faults that make a server repeat work. Examples are retrying a failed commit step, resuming a download
 * after a restart, receiving an image that it already has, and rescanning a directory that was reconfigured.
 */
import { chance as drawn } from "../../../../kernel/core/base/prng.ts";
import {
  generatorFor,
  type FaultGenerator,
  defineFault,
  type ScenarioContext,
} from "../generator-context.ts";
import type { UploadVerb } from "../../script/script.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";

/** The start time and path of one of the initial uploads, and a function that creates similar uploads to `host`. */
type RetryContext = {
  readonly begun: number;
  readonly path: string;
  readonly upload: (nth: number, more: Partial<UploadVerb>) => UploadVerb;
};

export function addRetryFaults(scenario: ScenarioContext): void {
  for (const [kind, { oneIn, lines }] of Object.entries(RETRY_FAULTS)) {
    if (
      !drawn(scenario.draw("again", kind), 1, oneIn) &&
      !(kind === "left" && scenario.paths.some(looksLikeForeignName))
    )
      continue;
    const generator = generatorFor(scenario, "again", kind, "1");
    const [host, at] = [generator.pick(scenario.servers), generator.randomTime()];
    const { at: uploadAt, verb } = generator.pick(scenario.uploads);
    const { confirm: _, looks: __, ...rest } = verb;
    const baseUpload: UploadVerb = { ...rest, old: null, skew: 0, frozen: false, key: "known", to: [host] };
    const upload: RetryContext["upload"] = (nth, more) => ({
      ...baseUpload,
      client: `c${20 + nth}`,
      content: 300 + nth,
      ...more,
    });
    lines({ ...generator, host, at, begun: uploadAt, path: verb.path, upload });
  }
}

/** Returns true if the path's name could make its leftover temporary trees look like foreign directories. */
function looksLikeForeignName(path: string): boolean {
  return path.includes("/foreign.");
}

const RETRY_FAULTS: Readonly<Record<string, FaultGenerator<RetryContext>>> = {
  // Fail a disk call after one of a commit's three renames: the image, the floor or the upload record.
  retried: defineFault(12, ({ add, begun: uploadAt, host, pick, below }) => {
    const when = `when ${host} committing nth=${1 + below(2)} call=rename:${1 + below(3)}`;
    add(
      uploadAt,
      `${when} fail ${host} ${pick(["sync", "sync", "stat_name", "*"])} io count=${1 + below(2)}`,
    );
  }),
  // Restart a server during a slow download, after another image has supplied the missing blocks.
  // A response is stored only when complete, so either send blocks one at a time or use an image that needs several
  // responses.
  resumed: defineFault(16, ({ add, at, host, path, below, chance, ms, upload }) => {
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
  received: defineFault(16, ({ add, at, host, path, below, upload }) => {
    const small = (nth: number): UploadVerb =>
      upload(nth, { files: 4, bytes: 70_000, path: `${path}y${nth}` });
    add(at, small(3), small(4));
    add(at + 3 * SECOND, `slow ${host} factor=${20 + below(100)}`);
    for (const nth of [3, 4, 3]) add(at + 3 * SECOND, { ...small(nth), client: "c25" });
    add(at + 5 * SECOND, `slow ${host} factor=1`);
  }),
  // Remove a base directory from the configuration, and add it back during a disk fault. Either reads fail (briefly, or
  // for longer than the server retries), or directories cannot be exchanged atomically.
  readopted: defineFault(16, ({ add, at, host, pick, chance, ms }) => {
    const [disable, enable] = [`reload ${host} directory=no`, `reload ${host} directory=yes`];
    const call = pick(["open_directory", "list", "stat_name", "open_file", "*"]);
    const [isSwap, enabledAt] = [chance(1, 3), at + ms(500, 1_500)];
    add(at, disable);
    add(
      enabledAt,
      `fail ${host} ${isSwap ? "rename unsupported" : `${call} io count=${pick([1, 3, 30, 1_000])}`}`,
      enable,
    );
    const later = enabledAt + ms(500, 1_500);
    add(later, enable);
    if (chance(1, 2)) return;
    add(later + 3 * SECOND, disable);
    add(later + 4 * SECOND, enable);
  }),
  // Change the directory depth (`levels`), then upload images above or below the ones that are already on disk.
  relevelled: defineFault(20, ({ add, at, host, path, levels, chance, upload }) => {
    const more = chance(1, 2) ? "/x" : "/x/y";
    add(at, `reload ${host} levels=${levels === 1 ? more.length / 2 + 1 : 1}`);
    const top = chance(1, 2) ? `${path}f` : path;
    const other = levels === 1 ? `${top}${more}` : path.slice(0, path.lastIndexOf("/"));
    add(at + 600 * MILLISECOND, upload(6, { path: other, files: 1 }));
    add(at + 700 * MILLISECOND, upload(7, { path: `${other}z`, files: 1 }));
    if (chance(2, 3)) add(at + 2 * SECOND, `restart ${host}`);
    if (chance(1, 2)) {
      add(at + 4 * SECOND, `reload ${host} levels=${levels}`);
      // Once `num-levels` has its original value again, upload an image to the path that is the parent directory of the
      // deeper images.
      if (levels === 1) add(at + 5 * SECOND, upload(8, { path: top, files: 1 }));
    }
    if (chance(1, 2)) add(at + 6 * SECOND, `restart ${host}`);
  }),
  // Let a reader's deadline expire while blocks are in flight to it.
  unread: defineFault(16, ({ add, at, host, path, below, upload }) => {
    const read = `read c88 ${path}u others=no deadline=${1 + below(3)}s from ${host}`;
    add(at, upload(2, { path: `${path}u`, files: 6, bytes: 600_000 }));
    add(at + 4 * SECOND, `rate ${host} up=${1_000 + below(3_000)}`, read);
  }),
  // Fail the disk while duplicate blocks are copied within the stage. Those copies are the download's only reads.
  copied: defineFault(16, ({ add, at, host, pick, below, upload }) => {
    add(at, upload(9, { files: 24, bytes: 33_000 + below(60_000) }));
    add(
      at,
      `when ${host} fetching call=read:${1 + below(3)} fail ${host} ${pick(["read", "write", "*"])} io`,
    );
  }),
  // Supersede a download with a newer image, and make the deletion of its stage fail until the next restart.
  left: defineFault(16, ({ add, at, host, paths, path: defaultPath, append, pick, below, upload }) => {
    if (append) return;
    const path = paths.find(looksLikeForeignName) ?? defaultPath;
    add(
      at,
      upload(10, { client: "c86", path, files: 6, bytes: 600_000 }),
      `rate c86 up=${2_000 + below(3_000)}`,
    );
    add(at, `when ${host} cleaning fail ${host} ${pick(["unlink", "rename"])} io count=1000`);
    add(at + SECOND, upload(11, { client: "c87", path, bytes: 20_000 }));
    add(at + 4 * SECOND, `restart ${host}`);
  }),
};
