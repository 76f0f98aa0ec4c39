/** The invariants of receipts: the indexes by path and by image agree with the watches of each open connection. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import { ENDED_WATCHES_MAX, NOTIFIED_PATHS_MAX } from "../../state/replication/receipts.ts";

export function assertInvariants({ receipts, connections, config }: NodeState): void {
  const { byConn, paths, images } = receipts;
  for (const [conn, own] of byConn) {
    assert(connections.conns.has(conn), "a closed connection has no watches");
    assert(
      all(own.paths.keys(), (path) => paths.get(path)?.has(conn) === true),
      "a watched path is indexed",
    );
    assert(
      all(own.images, (image) => images.get(image)?.has(conn) === true),
      "a declared image is indexed",
    );
    assert(
      all([...own.uploaded, ...own.shares.keys()], (image) => own.images.has(image)),
      "an uploaded or shared image is declared",
    );
    assert(
      Math.max(own.paths.size, own.uploaded.size) <= config.limits.watchesPerConnMax &&
        own.notified.size <= NOTIFIED_PATHS_MAX,
      "a connection's watches are within their limits",
    );
  }
  for (const [path, conns] of paths)
    assert(
      conns.size > 0 && all(conns, (conn) => byConn.get(conn)?.paths.has(path) === true),
      "a path is indexed only for the connections that watch it",
    );
  for (const [image, conns] of images)
    assert(
      conns.size > 0 && all(conns, (conn) => byConn.get(conn)?.images.has(image) === true),
      "an image is indexed only for the connections that have declared it",
    );
  assert(receipts.endedAt.size <= ENDED_WATCHES_MAX, "the ended watches are within their limit");
}
