/**
 * What a server tells clients of an image is true of its disk and its commands at that moment, and a client calls an image confirmed
 * only on such a word.
 */
import { pageOf, textIn } from "../../kernel/page.ts";
import { CONFIRMATION } from "../../kernel/relay.ts";
import { byteString, toHex } from "../../kernel/text.ts";
import { type Frame, memberOf, readFrame } from "../oracle/frames.ts";
import { Violation } from "../oracle/oracle.ts";
import { treeAt } from "../oracle/trees.ts";
import type { Host } from "../world/host-types.ts";
import { entryAt, type Has, OF_LIES, type Watched, type Watcher } from "./watcher.ts";

/** What one process knows. */
type Life = {
  /** Paths without a tree since its start. A tree that goes later may go unnoticed. */
  readonly bare: Set<string>;
  /** By connection and number of each open request for an index, its path. */
  readonly asked: Map<string, string>;
};

/** Receipts and requests without sums are shorter, and blocks are longer. */
const FRAME_BYTES_MAX = 4_096;
/** An index ends with its id and a line feed. */
const ID_AT = -65;

export function watchAnswers({ script, world, oracle, sites, clients }: Watched, has: Has): Watcher {
  if (has("*", ...OF_LIES)) return {};
  const lives = new Map<string, Life>();
  /** `SERVER PATH IMAGE` of each image that a server has confirmed. */
  const confirmed = new Set<string>();

  /** The same for each receipt. It is all that an older server can offer to a client that reaches it through a relay. */
  const receipts = new Set<string>();

  function isBare(name: string, path: string): boolean {
    const site = sites.get(name);
    return site !== undefined && lives.get(name)?.bare.has(path) === true && treeAt(site, path) === null;
  }

  function judge({ name }: Pick<Host, "name">, verb: string, path: string, image: string): void {
    if (isBare(name, path))
      throw new Violation("false_success", `${name} ${verb} ${path}, which is not on its disk`);
    if (oracle.hooks.isDue(name, path, image))
      throw new Violation("received_early", `${name} ${verb} ${path} before its after hook finished`);
  }

  function sent(host: Host, { asked }: Life, conn: number, { kind, type, id, body }: Frame): void {
    if (type === "ReceivedImage" && memberOf(body, "forwarded") !== true) {
      const [path, image] = [memberOf(body, "path"), memberOf(body, "id")];
      if (typeof path === "string" && image instanceof Uint8Array) {
        judge(host, "reports", path, toHex(image));
        receipts.add(`${host.name} ${path} ${toHex(image)}`);
      }
    }
    const path = kind === "response" ? asked.get(`${conn} ${id}`) : undefined;
    if (path === undefined) return;
    asked.delete(`${conn} ${id}`);
    const data = memberOf(body, "data");
    if (!(data instanceof Uint8Array) || memberOf(body, "owing") === true) return;
    const image = byteString(data.subarray(ID_AT, -1));
    judge(host, "confirms", path, image);
    confirmed.add(`${host.name} ${path} ${image}`);
  }

  world.network.onPage((server, target, body) => {
    const page = target.includes(CONFIRMATION) ? pageOf(body) : null;
    const [path, image] = page === null ? [null, null] : [textIn(page, "path"), textIn(page, "image")];
    if (path === null || image === null) return;
    judge(server, "confirms", path, image);
    confirmed.add(`${server.name} ${path} ${image}`);
  });

  return {
    started({ name }) {
      const site = sites.get(name);
      if (site === undefined) return;
      // A start may not see all of a disk that fails, and ends a removal later.
      const isSure = !has(name, "fail") && !has("*", "config") && script.cluster.clean === undefined;
      const paths = isSure ? Array.from(clients.values(), ({ upload }) => upload.path) : [];
      const bare = new Set(paths.filter((path) => treeAt(site, path) === null));
      lives.set(name, { bare, asked: new Map() });
    },
    said({ name }, { mark, path }) {
      if (mark === "download_done") lives.get(name)?.bare.delete(path);
    },
    stepped(host, event, effects) {
      const life = lives.get(host.name);
      if (life === undefined) return;
      const request = event.kind === "frame" && isShort(event.bytes) ? readFrame(event.bytes) : null;
      const path = request?.type === "GetIndexAt" ? memberOf(request.body, "path") : null;
      if (event.kind === "frame" && request?.kind === "request" && typeof path === "string")
        life.asked.set(`${event.conn} ${request.id}`, path);
      for (const effect of effects) {
        if (effect.kind !== "send_frame" || (life.asked.size === 0 && !isShort(effect.bytes))) continue;
        const frame = readFrame(effect.bytes);
        if (frame !== null) sent(host, life, effect.conn, frame);
      }
    },
    looked({ name }, state) {
      for (const path of lives.get(name)?.bare ?? []) {
        const { committed, promised } = entryAt(state, path);
        if (committed !== null && promised === null && isBare(name, path))
          throw new Violation(
            "wrong_page",
            `${name} lists ${path}, but neither has it nor is downloading it`,
          );
      }
    },
    reported({ name }, report) {
      if (report.type !== "confirmed") return;
      const server = world.network.stationAt(report.host)?.name;
      const isByReceipt = report.relayedBy !== undefined && sites.get(server ?? "")?.isOld === true;
      if (
        server !== undefined &&
        !(isByReceipt ? receipts : confirmed).has(`${server} ${report.path} ${report.image}`)
      )
        throw new Violation("false_success", `${name} reports a confirmation that ${server} never sent`);
    },
  };
}

function isShort(frame: Uint8Array): boolean {
  return frame.length <= FRAME_BYTES_MAX;
}
