/**
 * Checks receipts and confirmations. When a server confirms an image, the image must be on its disk and its `after`
 * hook must have finished. A client may report a confirmation only if the server really sent one.
 */
import { parseJsonPage, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";
import { CONFIRMATION_ROUTE } from "../../../kernel/boundary/status/relay.ts";
import { byteString } from "../../../kernel/core/base/text.ts";
import { cborFieldOf, ownReceiptIn } from "../frame-decoder.ts";
import { decompressedBodyOf } from "../black-box/network/message-limits.ts";
import { treeAt } from "../black-box/storage/published-trees.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import {
  type HasFault,
  FALSE_MESSAGE_CAUSES,
  type InspectedCluster,
  type WhiteBoxChecker,
  readStatusPage,
  versionsAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import type { ConnectionFrame } from "../dispatch.ts";
import { locationKey } from "../tables.ts";

/** State tracked for one server process. */
type ProcessState = {
  /**
   * Paths that have had no tree since the process started. A tree that disappears later is ignored, because the server
   * may not notice.
   */
  readonly emptyPaths: Set<string>;
  /** The path of each pending `GetIndexAt` request, by connection and request ID. */
  readonly indexRequests: Map<string, string>;
};

/** Offset of the image ID from the end of an index, which ends with the ID and a newline. */
const IMAGE_ID_OFFSET = -65;

export function createConfirmationChecker(
  { script, world, oracle, checkedServers, clients }: InspectedCluster,
  has: HasFault,
): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES)) return {};
  const states = new Map<string, ProcessState>();
  /** The images that servers have confirmed, keyed by server, path and image. */
  const confirmed = new Set<string>();

  /**
   * The receipts that servers have sent, with the same keys. Through a relay, a 0.6.12 server can confirm an image only
   * by its receipt.
   */
  const receipts = new Set<string>();

  function isEmptyPath(name: string, path: string): boolean {
    const checkedServer = checkedServers.get(name);
    return (
      checkedServer !== undefined &&
      states.get(name)?.emptyPaths.has(path) === true &&
      treeAt(checkedServer, path) === null
    );
  }

  function checkConfirmation({ name }: Pick<Host, "name">, verb: string, path: string, image: string): void {
    if (isEmptyPath(name, path))
      throw new Violation("false_success", `${name} ${verb} ${path}, which is not on its disk`);
    if (oracle.hooks.isDue(name, path, image))
      throw new Violation("received_early", `${name} ${verb} ${path} before its after hook finished`);
  }

  function checkSentFrame(host: Host, { indexRequests }: ProcessState, frame: ConnectionFrame): void {
    const { conn, kind, id, body } = frame;
    const receipt = ownReceiptIn(frame);
    if (receipt !== null) {
      checkConfirmation(host, "reports", ...receipt);
      receipts.add(locationKey(host.name, ...receipt));
    }
    const path = kind === "response" ? indexRequests.get(`${conn} ${id}`) : undefined;
    if (path === undefined) return;
    indexRequests.delete(`${conn} ${id}`);
    const data = cborFieldOf(decompressedBodyOf(host.name, frame), "data");
    if (!(data instanceof Uint8Array) || cborFieldOf(body, "owing") === true) return;
    const image = byteString(data.subarray(IMAGE_ID_OFFSET, -1));
    checkConfirmation(host, "confirms", path, image);
    confirmed.add(`${host.name} ${path} ${image}`);
  }

  world.network.onPage((server, target, body) => {
    const page = target.includes(CONFIRMATION_ROUTE) ? parseJsonPage(body) : null;
    const [path, image] =
      page === null ? [null, null] : [stringFieldOf(page, "path"), stringFieldOf(page, "image")];
    if (path === null || image === null) return;
    checkConfirmation(server, "confirms", path, image);
    confirmed.add(`${server.name} ${path} ${image}`);
  });

  return {
    onStart({ name }) {
      const checkedServer = checkedServers.get(name);
      if (checkedServer === undefined) return;
      // Skip servers whose state after recovery is uncertain: a failing disk may hide some images, and a removal may
      // finish later.
      const isCertain = !has(name, "fail") && !has("*", "config") && script.cluster.clean === undefined;
      const paths = isCertain ? Array.from(clients.values(), ({ upload }) => upload.path) : [];
      const emptyPaths = new Set(paths.filter((path) => treeAt(checkedServer, path) === null));
      states.set(name, { emptyPaths, indexRequests: new Map() });
    },
    onTraceEvent({ name }, { mark, path }) {
      if (mark === "download_done") states.get(name)?.emptyPaths.delete(path);
    },
    onStep(host, { received, sent }) {
      const state = states.get(host.name);
      if (state === undefined) return;
      const path = received?.type === "GetIndexAt" ? cborFieldOf(received.body, "path") : null;
      if (received?.kind === "request" && typeof path === "string")
        state.indexRequests.set(`${received.conn} ${received.id}`, path);
      for (const frame of sent) checkSentFrame(host, state, frame);
    },
    onPoll(host) {
      const { name } = host;
      for (const path of states.get(name)?.emptyPaths ?? []) {
        const { committed, promised } = versionsAt(host, path);
        if (committed === null || promised !== null || !isEmptyPath(name, path)) continue;
        const at = path.lastIndexOf("/");
        const listing = readStatusPage(host, `/list-dir${path.slice(0, at)}`) ?? {};
        if (Object.hasOwn(listing, path.slice(at + 1)))
          throw new Violation(
            "wrong_page",
            `${name} lists ${path}, but neither has it nor is downloading it`,
          );
      }
    },
    onClientReport({ name }, report) {
      if (report.type !== "confirmed") return;
      const server = world.network.endpointAt(report.host)?.name;
      const isByReceipt =
        report.relayedBy !== undefined && checkedServers.get(server ?? "")?.isLegacy === true;
      if (
        server !== undefined &&
        !(isByReceipt ? receipts : confirmed).has(`${server} ${report.path} ${report.image}`)
      )
        throw new Violation("false_success", `${name} reports a confirmation that ${server} never sent`);
    },
  };
}
