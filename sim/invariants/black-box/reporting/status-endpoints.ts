/**
 * Reads every status endpoint of a server. Checks that they list only uploaded images, and reveal no directory to a
 * user without read access.
 */
import type { NodeState } from "../../../../kernel/server/dispatch/step.ts";
import { utf8Decode } from "../../../../kernel/core/base/text.ts";
import type { Host } from "../../../world/hosts/host-types.ts";
import { Violation } from "../../violation.ts";
import type { UploadLedger } from "../upload-ledger.ts";

type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json };
type ListedImage = readonly [path: string, image: string];

/** For each endpoint, a function that extracts the (path, image) pairs that it lists. */
const IMAGE_EXTRACTORS: Readonly<Record<string, (page: Json) => readonly ListedImage[]>> = {
  "/downloading/": downloadingImages,
  "/deleted/": pathImagePairs,
  "/watched/": (page) => entriesOf(page).filter(([, image]) => image !== "absent") as readonly ListedImage[],
  "/cluster/downloading/": (page) => entriesOf(page).flatMap(([, each]) => downloadingImages(each)),
  "/cluster/complete/": (page) => entriesOf(page).flatMap(([, each]) => pathImagePairs(each)),
  "/cluster/deleted/": (page) => entriesOf(page).flatMap(([, each]) => pathImagePairs(each)),
};

/**
 * Checks all status endpoints of a server. `/cluster/` repeats gossip, as does `/deleted/` for 0.6.12 peers.
 *
 * @param bases  the virtual paths of the base directories in which the server has images
 * @param isDamaged  true if messages were corrupted in transit, so gossip may have named images that do not exist
 */
export function checkStatusEndpoints(
  host: Host,
  bases: readonly string[],
  ledger: UploadLedger,
  isDamaged: boolean,
): void {
  const read = (path: string): Json => {
    const body = host.station.handler.page(path);
    if (body === null) throw new Violation("wrong_page", `${host.name} does not serve the endpoint ${path}`);
    return JSON.parse(utf8Decode(body) ?? "") as Json;
  };
  const check = (page: string, listed: readonly ListedImage[]): void => {
    const wrong = listed.find(([path, image]) => ledger.contentOf(path, image) === null);
    if (wrong !== undefined)
      throw new Violation(
        "wrong_page",
        `${page} of ${host.name} lists ${wrong.join(" ")}, which no client uploaded`,
      );
  };
  const names = entriesOf(read("/")).flatMap(([, pages]) => pages as readonly string[]);
  for (const name of names) {
    if (/^\/(list-dir|history)\//.test(name)) continue; // these endpoints need a path argument
    const page = read(name);
    if (!isDamaged || !/^\/(cluster|deleted)\//.test(name)) check(name, IMAGE_EXTRACTORS[name]?.(page) ?? []);
  }
  checkReadAccess(host, names);
  for (const base of bases) {
    // Percent-encode the first letter, because a client may encode any character of a URL.
    const name = `/list-dir/%${base.charCodeAt(1).toString(16)}${base.slice(2)}/`;
    // The disk may hold images in a directory that the server does not currently serve.
    if (host.station.handler.page(name) === null) continue;
    const entries = Object.entries(read(name) as Record<string, { image: string }>);
    const listed = entries.map(([each, { image }]): ListedImage => [`${base}/${each}`, image]);
    check(`/list-dir${base}`, listed);
  }
}

/**
 * Checks access control in closed mode: only master keys may see the `beside-N` directories, and only those that this
 * server has.
 */
function checkReadAccess(host: Host, pages: readonly string[]): void {
  const state = host.inspect() as NodeState | null;
  if (state?.config.security.mode !== "closed") return;
  const { master, named } = state.auth.keys;
  const own = (state.directories.wanted ?? state.config.directories).map(({ key }) => key);
  for (const [keys, readable] of [
    [master, own],
    [[...named.values()].flat(), []],
  ] as const) {
    for (const page of pages) {
      const text =
        utf8Decode(host.station.handler.page(page, { by: "user", keys }) ?? new Uint8Array()) ?? "";
      const name = text.match(/beside-\d+-(long)+/g)?.find((each) => !readable.some((key) => key === each));
      if (name !== undefined)
        throw new Violation(
          "read_by_stranger",
          `${page} of ${host.name} reveals ${name} to a user without read access`,
        );
    }
  }
}

function entriesOf(page: Json): readonly (readonly [string, Json])[] {
  return typeof page === "object" && page !== null ? Object.entries(page) : [];
}

function pathImagePairs(page: Json): readonly ListedImage[] {
  return entriesOf(page).map(([, pair]) => pair as unknown as ListedImage);
}

function downloadingImages(page: Json): readonly ListedImage[] {
  return entriesOf(page).flatMap(([path, entry]): readonly ListedImage[] => {
    const { image_id, committed = null } = entry as {
      image_id: string;
      committed?: { image: string } | null;
    };
    return [image_id, ...(committed === null ? [] : [committed.image])].map((image) => [path, image]);
  });
}
