/** The `look` verb: every status endpoint renders, agrees with the others, and respects read access. */
import { utf8Decode } from "../../../kernel/core/base/text.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { readStatusPage, runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun } from "../invariant.ts";
import { Violation } from "../violation.ts";

type Table<Row> = Readonly<Record<string, Row>>;

/** Reads all status endpoints of a server. Returns false if the server is not serving them. */
export function checkStatusPages({ model }: Pick<CheckedRun, "model">, host: Host): boolean {
  if (host.station.handler.page("/status/") === null) return false;
  const fail = (detail: string): never => {
    throw new Violation("wrong_page", `${host.name} ${detail}`);
  };
  const read = (path: string): unknown => readStatusPage(host, path) ?? fail(`does not serve ${path}`);
  const index = Object.values(read("/") as Table<readonly string[]>).flat();
  const pages = index.filter((path) => !/^\/(list-dir|history|log)\//.test(path));
  for (const path of pages) read(path);
  for (const path of model.statements.keys()) readStatusPage(host, `/log${path}/`);
  const downloads = Object.entries(read("/downloading/") as Table<{ image_id: string }>);
  const checkCount = (source: string, count: unknown): void => {
    if (Number(count) !== downloads.length)
      fail(`lists ${downloads.length} in /downloading/, but ${source} counts ${String(count)}`);
  };
  checkCount("/overview/", (read("/overview/") as Table<number>)["downloads"]);
  checkCount("ciruela_downloads", /^ciruela_downloads (\d+)$/m.exec(String(read("/metrics as text")))?.[1]);
  // While the server starts or stops, its status line says only that.
  if (runningStateOf(host) !== null) {
    const line = String(read("words for systemd"));
    checkCount(`"downloading N" in its status line "${line}"`, /, downloading (\d+)/.exec(line)?.[1] ?? 0);
  }
  const listed = downloads.map(([path, { image_id }]) => [path, image_id] as const);
  for (const base of Object.keys(read("/base-dirs/") as object)) {
    // A client may percent-encode any character of a URL.
    const page = readStatusPage(host, `/list-dir/%${base.charCodeAt(1).toString(16)}${base.slice(2)}/`);
    for (const [name, { image }] of Object.entries((page ?? {}) as Table<{ image: string }>))
      listed.push([`${base}/${name}`, image]);
  }
  for (const [path, image] of listed)
    if (model.contentOf(path, image) === null) fail(`lists an image at ${path} that no client signed`);
  checkReadAccess(host, pages);
  return true;
}

/** In closed mode, only master keys may see the `beside-N` directories, and only those that this server has. */
function checkReadAccess(host: Host, pages: readonly string[]): void {
  const { config, auth, directories } = host.inspect() as NodeState;
  if (config.security.mode !== "closed") return;
  const own: readonly string[] = (directories.wanted ?? config.directories).map(({ key }) => key);
  for (const keys of [auth.keys.master, [...auth.keys.named.values()].flat()])
    for (const page of pages) {
      const text = utf8Decode(host.station.handler.page(page, { by: "user", keys }) ?? new Uint8Array());
      for (const name of text?.match(/beside-\d+-(long)+/g) ?? [])
        if (keys !== auth.keys.master || !own.includes(name))
          throw new Violation(
            "read_by_stranger",
            `${page} of ${host.name} reveals ${name} to a user without access`,
          );
    }
}
