import { expect, test } from "vitest";
import {
  handleLegacyPushResponse,
  pushToLegacyPeers,
} from "../../../../../../kernel/server/cluster/membership/legacy-push.ts";
import { START_WALL_MS, stateOf } from "../../../node-rig.ts";
import { A, B, serverAfter, versionOf } from "../../replication/replication-rig.ts";

const downloads = (image) =>
  `gossip n1 inProgress={/site/a={image=${image} mask=1 source=false stalled=true}}`;
const rejection = (reason, type = "ReplaceDir") => ({ type, accepted: false, reason });
const listing = (image, ms, name = "a") => ({
  type: "GetBaseDir",
  listing: [[name, stateOf(image, START_WALL_MS + ms)]],
});

function tracking(commands = `${downloads("B")}; gossip n1`) {
  const server = serverAfter("has a A@20; start peers=1", commands);
  const [key] = server.node.membership.legacyDownloads.keys();
  return {
    ...server,
    respond: (version, response) => handleLegacyPushResponse(server.node, 7, { key, version }, response),
    /** Returns the number of requests so far. */
    pushAt: (ms) => {
      pushToLegacyPeers(server.at(ms));
      return server.node.connections.calls;
    },
  };
}

test.each([
  ["deleted=[[/site/a A]]", 1],
  ["deleted=[[/site/a B] [/site/b A]]", 0],
])("pushes the image that the peer was downloading only 2 s after it aborts: %s", (fields, count) => {
  const { pushAt, run } = tracking(downloads("A"));
  pushAt(0);
  run(`gossip n1 ${fields}`);
  expect([1_999, 2_000, 11_999].map(pushAt)).toEqual([0, count, count]);
});

test.each([
  [{ ...rejection(null), accepted: true }, ["close"], 0],
  [rejection("signature_mismatch"), ["close"], 0],
  [rejection("replace_doesnt_match_index"), ["close"], 1],
  [rejection("already_exists", "AppendDir"), ["close"], 1],
  [{ type: "Error" }, [], 1],
])("repeats a push after 5 s only if its failure is transient: %j", (response, effects, count) => {
  const { respond, take, pushAt } = tracking();
  respond(versionOf(A, 20), response);
  expect([take().map(({ kind }) => kind), pushAt(4_999), pushAt(5_000)]).toEqual([effects, 0, count]);
});

test.each([
  [listing(A, 18), [1, 1]],
  [listing(A, 20), [0, 0]],
  [listing(B, 30, "b"), [1, 1]],
  [{ type: "Error" }, [0, 1]],
])("pushes only after a listing shows that the peer is behind (%#)", (response, counts) => {
  const { respond, pushAt } = tracking();
  respond(null, response);
  expect([0, 5_000].map(pushAt)).toEqual(counts);
});
