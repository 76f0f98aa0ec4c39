/**
 * Generates the uploads of a run and their times.
 *
 * Many runs have a few uploads at random times. The others use a pattern that makes uploads interact: a burst at one
 * path, many images in one base directory, or a chain of conditional replaces.
 */
import { randomBelow, chance, type Prng, sample } from "../../../../kernel/core/base/prng.ts";
import { pickOne, type ScenarioContext } from "../generator-context.ts";
import { COLLIDING_CONTENT_MIN, TEXT_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import type { UploadVerb } from "../../script/script.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";

/** With auto-clean, the run uploads several images to one base directory, so that some must be removed. */
export type UploadOptions = Pick<
  ScenarioContext,
  "draw" | "servers" | "levels" | "append" | "hasAutoClean" | "add"
> & {
  readonly skewed: boolean;
  readonly uniformTime: (stream: Prng) => number;
};

/** For each pattern, its least number of uploads, and the most that it adds to them. */
const UPLOAD_COUNTS = { few: [1, 3], burst: [2, 2], chain: [2, 2], many: [5, 3], clean: [3, 3] } as const;
type UploadPattern = keyof typeof UPLOAD_COUNTS;
const PATTERNS = ["few", "few", "few", "few", "burst", "burst", "many", "chain"] as const;

/**
 * Unusual image names. They resemble the server's own file names, are not ASCII, or have the maximum length that 0.6.12
 * accepts.
 */
const UNUSUAL_NAMES = ["foreign.x", "foreign.x", "new", "für-alle", `long${"-name".repeat(47)}`] as const;
const UNUSUAL_NAME_ONE_IN = 10; // One in this many runs uses an unusual image name.

/** Choices for the `confirm` option. Only a few clients require servers to confirm the image directly. */
const CONFIRM_CHOICES = [...Array.from({ length: 26 }, () => null), "majority", 1, 2, "all"] as const;
const QUERY_FIRST_ONE_IN = 6; // One in this many clients queries the current version before it signs.
const TEXT_ONE_IN = 4; // One in this many runs uploads compressible files.
const BLOCK_BYTES = 32_768;

/** Time of the first upload. Faults start no earlier, so that the servers can first discover each other. */
export const FIRST_UPLOAD_MICROS = 1_500 * MILLISECOND;

export function addUploads(options: UploadOptions): void {
  const { draw, append, hasAutoClean, add } = options;
  const naming = draw("names");
  const hasUnusualName = !hasAutoClean && !append && chance(naming, 1, UNUSUAL_NAME_ONE_IN);
  const unusualName = hasUnusualName ? pickOne(naming, UNUSUAL_NAMES) : null;
  const stream = draw("uploads");
  const pattern = hasAutoClean ? "clean" : append ? "few" : pickOne(stream, PATTERNS);
  const [least, more] = UPLOAD_COUNTS[pattern];
  const count = least + randomBelow(stream, more + 1);
  const resizedNth = 1 + randomBelow(draw("size"), count);
  let at = FIRST_UPLOAD_MICROS;
  for (let nth = 1; nth <= count; nth++) {
    const uploadStream = draw("upload", String(nth));
    if (nth > 1)
      at =
        pattern === "few"
          ? options.uniformTime(uploadStream)
          : at + UPLOAD_GAPS_MS[pattern](uploadStream) * MILLISECOND;
    const random = generateUpload(pattern, nth, count, uploadStream, options);
    const isText = chance(draw("text"), 1, TEXT_ONE_IN);
    const generated = isText ? { ...random, content: TEXT_CONTENTS.from + random.content } : random;
    const renamed =
      unusualName === null
        ? generated
        : { ...generated, path: generated.path.replace(/current$/, unusualName) };
    const upload = nth === resizedNth ? { ...renamed, ...randomSizeOverrides(draw("size", "of")) } : renamed;
    const confirm = pickOne(draw("confirm", String(nth)), CONFIRM_CHOICES);
    const looks = chance(draw("look", String(nth)), 1, QUERY_FIRST_ONE_IN) ? { looks: true as const } : {};
    add(at, { ...upload, ...(confirm === null ? {} : { confirm }), ...looks });
    addProblematicUpload(draw("odd", String(nth)), at, upload, options);
  }
}

/** For each pattern but `few`, the milliseconds between two uploads. In a burst or among many, they often overlap. */
const UPLOAD_GAPS_MS: Readonly<Record<Exclude<UploadPattern, "few">, (stream: Prng) => number>> = {
  burst: (stream) => randomBelow(stream, chance(stream, 1, 2) ? 60 : 2_500),
  many: (stream) => randomBelow(stream, 300),
  chain: (stream) => 300 + randomBelow(stream, 4_000),
  clean: (stream) => randomBelow(stream, chance(stream, 1, 4) ? 9_000 : 1_500),
};

function generateUpload(
  pattern: UploadPattern,
  nth: number,
  count: number,
  stream: Prng,
  { servers, levels, append, skewed }: UploadOptions,
): UploadVerb {
  const names = append ? ["v1", "v2", "v3", "v4"] : ["current", "current", "other"];
  const randomName = pickOne(stream, names);
  const numbered = pattern === "clean" ? pickOne(stream, ["v1", "v2", "v3", "v4", "v5"]) : `v${nth}`;
  const isNumbered = pattern === "many" || pattern === "clean";
  const name = isNumbered ? numbered : pattern === "few" ? randomName : "current";
  const directory = pickOne(stream, ["a", "b"]);
  const inside = pattern === "few" ? directory : "a";
  return {
    kind: "upload",
    client: `c${nth}`,
    path: levels === 1 ? `/site/${name}` : `/site/${inside}/${name}`,
    // A burst of uploads picks from only two content numbers, so that an earlier image is often uploaded again.
    content: 1 + randomBelow(stream, pattern === "burst" ? 2 : 3 * count),
    files: randomBelow(stream, 9),
    bytes: pickOne(stream, pattern === "many" ? [200, 20_000, 70_000] : [200, 20_000, 150_000]),
    mode: append ? "append" : "replace",
    skew: skewed ? (randomBelow(stream, 20_001) - 10_000) * MILLISECOND : 0,
    frozen: false,
    key: chance(stream, 1, 4) ? "second" : "known",
    old: pattern === "chain" && nth > 1 ? `c${Math.max(1, nth - 1 - randomBelow(stream, 2))}` : null,
    to: sample(stream, servers, 1 + randomBelow(stream, Math.min(3, servers.length))),
  };
}

/**
 * Returns size overrides for one upload of the run. In about 30% of runs, that image differs from the usual few small
 * files.
 */
function randomSizeOverrides(stream: Prng): Partial<Pick<UploadVerb, "content" | "files" | "bytes">> {
  const kind = randomBelow(stream, 1_000);
  if (kind < 100) {
    // File sizes are random up to `bytes` and average half of it, which gives about 100 to 400 blocks in total.
    const files = 2 + randomBelow(stream, 12);
    return { files, bytes: Math.ceil(((200 + randomBelow(stream, 500)) * BLOCK_BYTES) / files) };
  }
  if (kind < 200) return { files: 65 + randomBelow(stream, 200), bytes: pickOne(stream, [0, 1, 30, 200]) };
  if (kind < 260) return { files: 1 + randomBelow(stream, 8), bytes: randomBelow(stream, 2) };
  if (kind < 262) return { files: 2_000 + randomBelow(stream, 3_000), bytes: 1 };
  return kind < 300 ? { content: COLLIDING_CONTENT_MIN + randomBelow(stream, 9) } : {};
}

/**
 * Sometimes adds a problematic upload: an unknown key, a clock far in the future, the wrong mode, or two images with
 * equal timestamps.
 */
function addProblematicUpload(
  stream: Prng,
  at: number,
  upload: UploadVerb,
  { servers, add }: UploadOptions,
): void {
  if (!chance(stream, 1, 8)) return;
  const client = `${upload.client}9`;
  const content = upload.content + 20;
  const soon = at + randomBelow(stream, 4_000) * MILLISECOND;
  const variant: UploadVerb = { ...upload, client, content, old: null, to: [pickOne(stream, servers)] };
  switch (randomBelow(stream, 4)) {
    case 0:
      return add(soon, { ...variant, key: "stranger" });
    case 1:
      return add(soon, { ...variant, skew: (600 + randomBelow(stream, 31_536_000)) * SECOND });
    case 2:
      return add(soon, { ...variant, mode: upload.mode === "append" ? "replace" : "append" });
    default: {
      const frozen = { ...variant, frozen: true, skew: 0 };
      const rival = { ...frozen, client: `${client}9`, content: content + 1, to: [pickOne(stream, servers)] };
      return add(soon, frozen, rival);
    }
  }
}
