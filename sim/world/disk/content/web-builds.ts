/** The builds that `deploy` clients are given: a page, the assets that it refers to, and the file `number` for hooks. */
import { keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { utf8Encode } from "../../../../kernel/core/base/text.ts";
import { type Content, type ContentEntry, fileOf, randomBytes } from "./generated-trees.ts";

export const PAGE = "index.html";
export const ASSET_DIRECTORY = "assets";

/** One asset is unique, one is shared with a neighbouring build, and one returns in every third build. */
export function webBuildOf(number: number): Content {
  const asset = (name: string, version = name): readonly [string, ContentEntry] => [
    `${ASSET_DIRECTORY}/${name}`,
    fileOf(randomBytes(keyedPrng("asset", version), 200)),
  ];
  const chunks = `chunks-${number % 3}`;
  return new Map([
    [PAGE, fileOf(utf8Encode(`build ${number}`))],
    ["number", fileOf(utf8Encode(String(number)))],
    [ASSET_DIRECTORY, { kind: "directory" }],
    asset(`app-${number}`),
    asset(`vendor-${number >> 1}`),
    [`${ASSET_DIRECTORY}/${chunks}`, { kind: "directory" }],
    asset(`${chunks}/lazy`),
    // This name has no hash, so it returns with other content.
    ...(number % 10 >= 8 ? [asset("logo", String(number))] : []),
  ]);
}
