/**
 * Checks receipts and confirmations. When a server confirms an image, the image must be on its disk and its `after`
 * hook must have finished. A client may report a confirmation only if the server really sent one.
 */
import { pageOf, textIn } from "../../kernel/page.ts";
import { CONFIRMATION } from "../../kernel/relay.ts";
import { byteString, toHex } from "../../kernel/text.ts";
import { type Frame, memberOf, readFrame } from "../oracle/frames.ts";
import { Violation } from "../oracle/oracle.ts";
import { treeAt } from "../oracle/trees.ts";
import type { Host } from "../world/host-types.ts";
import { entryAt, type Has, OF_LIES, type Watched, type Watcher } from "./watcher.ts";

/** State tracked for one server process. */
type Life = {
  /**
   * Paths that have had no tree since the process started. A tree that disappears later is ignored, because the server
   * may not notice.
   */
  readonly emptyPaths: Set<string>;
  /** The path of each pending `GetIndexAt` request, by connection and request ID. */
  readonly indexRequests: Map<string, string>;
};

/**
 * Size limit for the frames worth decoding. Receipts and requests without checksums are smaller, and block responses
 * are larger.
 */
const FRAME_BYTES_MAX = 4_096;
/** Offset of the image ID from the end of an index, which ends with the ID and a newline. */
const ID_AT = -65;

export function watchAnswers({ script, world, oracle, checkedServers: sites, clients }: Watched, has: Has): Watcher {
  if (has("*", ...OF_LIES)) return {};
  const lives = new Map<string, Life>();
  /** The images that servers have confirmed, keyed by server, path and image. */
  const confirmed = new Set<string>();

  /**
   * The receipts that servers have sent, with the same keys. Through a relay, a 0.6.12 server can confirm an image only
   * by its receipt.
   */
  const receipts = new Set<string>();

  function isBare(name: string, path: string): boolean {
    const site = sites.get(name);
    return site !== undefined && lives.get(name)?.emptyPaths.has(path) === true && treeAt(site, path) === null;
  }

  function judge({ name }: Pick<Host, "name">, verb: string, path: string, image: string): void {
    if (isBare(name, path))
      throw new Violation("false_success", `${name} ${verb} ${path}, which is not on its disk`);
    if (oracle.hooks.isDue(name, path, image))
      throw new Violation("received_early", `${name} ${verb} ${path} before its after hook finished`);
  }

  function sent(host: Host, { indexRequests: asked }: Life, conn: number, { kind, type, id, body }: Frame): void {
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
      // Skip servers whose recovery may miss part of a failing disk, or may finish a removal later.
      const isSure = !has(name, "fail") && !has("*", "config") && script.cluster.clean === undefined;
      const paths = isSure ? Array.from(clients.values(), ({ upload }) => upload.path) : [];
      const bare = new Set(paths.filter((path) => treeAt(site, path) === null));
      lives.set(name, { emptyPaths: bare, indexRequests: new Map() });
    },
    said({ name }, { mark, path }) {
      if (mark === "download_done") lives.get(name)?.emptyPaths.delete(path);
    },
    stepped(host, event, effects) {
      const life = lives.get(host.name);
      if (life === undefined) return;
      const request = event.kind === "frame" && isShort(event.bytes) ? readFrame(event.bytes) : null;
      const path = request?.type === "GetIndexAt" ? memberOf(request.body, "path") : null;
      if (event.kind === "frame" && request?.kind === "request" && typeof path === "string")
        life.indexRequests.set(`${event.conn} ${request.id}`, path);
      for (const effect of effects) {
        if (effect.kind !== "send_frame" || (life.indexRequests.size === 0 && !isShort(effect.bytes))) continue;
        const frame = readFrame(effect.bytes);
        if (frame !== null) sent(host, life, effect.conn, frame);
      }
    },
    polled({ name }, state) {
      for (const path of lives.get(name)?.emptyPaths ?? []) {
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
      const server = world.network.endpointAt(report.host)?.name;
      const isByReceipt = report.relayedBy !== undefined && sites.get(server ?? "")?.isLegacy === true;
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
