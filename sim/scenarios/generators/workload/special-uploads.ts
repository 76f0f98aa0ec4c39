/**
 * Generates uploads that exercise the client: repeated uploads with a digest cache, a source directory that changes or
 * is empty, a client that is killed halfway, and faults on the client's disk or link.
 */
import { type ScenarioContext, generatorFor, type GeneratorContext } from "../generator-context.ts";
import { SMALL_CHANGE_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../../world/hosts/timeline.ts";
import type { UploadVerb } from "../../script/script.ts";

/** `base` is one of the scenario's uploads without its `confirm` option, and `at` is its time. */
type UploadContext = GeneratorContext & { readonly at: number; readonly base: UploadVerb };

/** Defines a generator that varies a random upload in one of every `oneIn` runs. */
function fromUpload(
  identity: string,
  oneIn: number,
  addLines: (context: UploadContext) => void,
): (scenario: ScenarioContext) => void {
  return (scenario) => {
    const generator = generatorFor(scenario, identity);
    if (!generator.chance(1, oneIn)) return;
    const { at, verb } = generator.pick(scenario.uploads);
    const { confirm: _, ...base } = verb;
    addLines({ ...generator, at, base });
  };
}

export const addCachedUploads = fromUpload("cached", 15, ({ add, at, base, below, ms }) => {
  let time = at;
  for (let nth = 1; nth <= 2 + below(2); nth++) {
    // The client uses its scan cache only for source directories with at least 256 files.
    const sizes = { content: 60 + nth, files: 256 + below(40), bytes: 200 };
    const path = base.mode === "append" ? `${base.path}c${nth}` : `${base.path}c`;
    add(time, { ...base, ...sizes, client: "c75", path, old: null, skew: 0, caches: true });
    time += ms(500, 3_000);
  }
});

/** Adds an upload whose source switches content during the scan, once or repeatedly. Some have a digest cache. */
export const addChangingSource = fromUpload("changing", 3, ({ add, at, base, below, chance, pick }) => {
  const { from, bits } = SMALL_CHANGE_CONTENTS;
  const offset = below(2 ** bits);
  // Keep the two source trees almost identical. A file with changed content fails its hash check anyway, which would
  // hide a missed change to a name or link.
  const other = from + (offset ^ ((1 << below(bits)) | (1 << below(bits))));
  const isCached = base.mode === "replace" && chance(1, 6);
  const sizes = isCached ? { files: 256, bytes: 20, caches: true as const } : { files: below(6), bytes: 20 };
  const upload = { ...base, ...sizes, client: "c73", path: `${base.path}s`, old: null, skew: 0 };
  if (isCached) add(at, { ...upload, content: other });
  const switches = pick([1, 1, 2, 3, 40]);
  const every = 1 + below(isCached ? 400 : 150);
  add(at + 1_500 * MILLISECOND, { ...upload, content: from + offset, other, switches, every });
});

/** Adds an upload of an empty directory, as after a failed build. It must not replace the existing image. */
export const addEmptyUpload = fromUpload("empty", 24, ({ add, at, base, ms }) => {
  add(at + ms(0, 6_000), { ...base, client: "c74", content: 0, files: 0, old: null, skew: 0, isEmpty: true });
});

/** Kills a client halfway through an otherwise fault-free upload, and later uploads another image to the same path. */
export const addKilledUpload = fromUpload("half", 2, ({ add, at, base, servers, below, pick, ms }) => {
  const upload = (nth: number, size: string): string =>
    `upload c${nth} ${base.path}h #${nth} ${size} mode=append to ${pick(servers)}`;
  // Use a large image, so that the kill interrupts the upload. Data that the client has already passed to the
  // operating system is still delivered.
  add(at, upload(55, "files=6 bytes=1000000"), `rate c55 up=${1_000 + below(3_000)}`);
  add(at + ms(300, 900), "crash c55 disk=kept");
  add(at + ms(32_000, 30_000), upload(56, "files=2 bytes=200"));
});

export const addClientFault = fromUpload("clients", 14, ({ add, at, base: { client, to }, below, pick }) => {
  const server = pick(to);
  switch (below(4)) {
    case 0: {
      // Fail a disk call while the client scans its directory.
      const call = pick(["list", "stat", "open_directory", "open_file", "read", "digest_blocks"]);
      const code = pick(["io", "not_permitted", "too_many_open"]);
      return add(at - MILLISECOND, `fail ${client} ${call} ${code} count=${1 + below(3)}`);
    }
    case 1: {
      // Fail a disk call while the client sends blocks.
      const call = pick(["open_file", "read"]);
      return add(at, `when ${server} fetching fail ${client} ${call} io count=${1 + below(40)}`);
    }
    case 2:
      return add(at, `link ${server}>${client} flip=${10 + below(40)}/100`);
    default:
      return add(at, `slow ${client} factor=${100 + below(20_000)}`);
  }
});
