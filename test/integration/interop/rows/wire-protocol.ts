/**
 * Interop rows for the WebSocket protocol of 0.6.12: the frames, responses and notifications that both implementations
 * send to a raw client.
 */
import { writeFileSync } from "node:fs";
import { request } from "node:http";
import { asHex, asMap, bytesOf, encode, map } from "../../../support/rig/raw-protocol/cbor.ts";
import { indexFile } from "../fixtures/database-files.ts";
import { hash, imageOf } from "../fixtures/reference-index.ts";
import { RawClient } from "../harness/raw-client.ts";
import {
  type FeatureRequirement,
  type RowFault,
  type InteropRow,
  requiresOfServers,
} from "../harness/row.ts";
import { pause } from "../../../support/rig/child-processes.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { listingHash } from "./status-pages.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue, expectSameJson, failRow } from "../harness/assertions.ts";
import { faultHandledByRow } from "../harness/faults.ts";

const PATH = "/site/current";
const [V1, V2] = [sampleSite("one"), sampleSite("two")];
const FILE = "/data/own";

/** Builds a row in which each isolated server has one image, and a raw client sends it requests. */
function requestRow(
  id: string,
  title: string,
  sendRequests: (harness: InteropHarness, client: RawClient, node: number) => Promise<void>,
  plant: RowFault,
  needs: readonly FeatureRequirement[] = [],
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    needs,
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      for (const node of harness.all) {
        await harness.upload("append", V1, PATH, harness.hosts(node));
        await harness.waitForImage(PATH, V1, [node]);
      }
      await harness.checkpoint("there");
      for (const node of harness.all)
        await sendRequests(harness, await RawClient.connect(harness, node), node);
    },
    plant,
  };
}

const replaceImageFault = (node: number, expectedError: RegExp): RowFault => ({
  at: "there",
  what: `server ${node} gets another image`,
  act: (harness) => harness.upload("replace", V2, PATH, harness.hosts(node)),
  expectedError,
});

function upgrade(
  harness: InteropHarness,
  node: number,
  headers: Readonly<Record<string, string>>,
): Promise<{ readonly status: number; readonly headers: Readonly<Record<string, unknown>> }> {
  const httpRequest = request({
    host: harness.addressOf(node),
    port: harness.port,
    path: "/",
    headers: { Host: "ciruela", Connection: "upgrade", Upgrade: "websocket", ...headers },
  });
  return new Promise((done, fail) => {
    httpRequest.on("upgrade", ({ headers: found }, socket) => {
      socket.destroy();
      done({ status: 101, headers: found });
    });
    httpRequest.on("response", ({ statusCode = 0, headers: found }) => {
      httpRequest.destroy();
      done({ status: statusCode, headers: found });
    });
    httpRequest.on("error", fail);
    httpRequest.end();
  });
}

const KEY = { "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==" };
const VERSION = { "Sec-WebSocket-Version": "13" };
const blockOf = (file: string) =>
  [...imageOf(V1).blocks].find(([, block]) => block.file === file) ?? failRow("no such block");

export const WIRE_PROTOCOL_ROWS: readonly InteropRow[] = [
  requestRow(
    "wire-handshake",
    "the handshake returns 101 with the RFC 6455 accept key, and no subprotocol or extension",
    async (harness, _, node) => {
      const key = harness.faultInjected ? { "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==" } : KEY;
      const good = await upgrade(harness, node, {
        ...key,
        ...VERSION,
        "Sec-WebSocket-Extensions": "permessage-deflate",
      });
      expectSameJson("status", good.status, 101);
      expectSameJson("the accept key", good.headers["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
      expectSameJson(
        "subprotocol and extension",
        [good.headers["sec-websocket-protocol"], good.headers["sec-websocket-extensions"]],
        [undefined, undefined],
      );
      expectSameJson("status without a key", (await upgrade(harness, node, VERSION)).status, 400);
      expectSameJson(
        "status of version 8",
        (await upgrade(harness, node, { ...KEY, "Sec-WebSocket-Version": "8" })).status,
        400,
      );
    },
    faultHandledByRow("there", "another key is sent", /the accept key/),
  ),
  requestRow(
    "wire-ping",
    "a pong echoes the payload of the ping",
    async (harness, client) => {
      client.socket.ping("are you there");
      await harness.until("the pong arrives", () =>
        client.pongs.includes(harness.faultInjected ? "other payload" : "are you there")
          ? null
          : client.pongs.join(),
      );
    },
    faultHandledByRow("there", "the row expects a different payload", /the pong arrives/),
  ),
  requestRow(
    "wire-noise",
    "text frames, unknown messages and invalid CBOR are ignored without closing the connection",
    async (harness, client, node) => {
      client.socket.send("a text frame");
      client.socket.send(Buffer.from("ff00ff", "hex"));
      client.socket.send(encode([1, "NoSuchRequest", 77, map({})]));
      client.socket.send(encode([7, "GetBaseDir", 78, map({})]));
      if (harness.faultInjected) client.close();
      const listing = await client.get("GetBaseDir", { path: "/site" });
      expectSameJson(`names at server ${node}`, [...asMap(listing.get("dirs")).keys()], ["current"]);
    },
    faultHandledByRow("there", "the connection closes", /no response to GetBaseDir/),
  ),
  requestRow(
    "wire-get-index",
    "GetIndex returns the index, or an error for an unknown image",
    async (_, client) => {
      const { id, index } = imageOf(V1);
      const found = await client.get("GetIndex", { id: bytesOf(id), hint: PATH });
      expectSameJson("the hash of the index", hash(found.get("data") as Buffer), hash(index));
      expectSameJson(
        "without a hint",
        hash((await client.get("GetIndex", { id: bytesOf(id), hint: null })).get("data") as Buffer),
        hash(index),
      );
      expectSameJson(
        "of no image",
        (await client.request("GetIndex", { id: bytesOf("ee".repeat(32)), hint: PATH })).kind,
        "error",
      );
    },
    {
      at: "there",
      what: "server 2 has a different index on disk",
      act: (harness) => writeFileSync(indexFile(harness.dbOf(2), imageOf(V1).id), imageOf(V2).index),
      expectedError: /GetIndex returned an error|the hash of the index/,
    },
  ),
  requestRow(
    "wire-get-index-at",
    "GetIndexAt returns the committed index, or null for an empty path",
    async (_, client) => {
      const found = await client.get("GetIndexAt", { path: PATH });
      expectSameJson("the hash of the index", hash(found.get("data") as Buffer), hash(imageOf(V1).index));
      expectSameJson(
        "of an absent image",
        (await client.get("GetIndexAt", { path: "/site/absent" })).get("data"),
        null,
      );
      expectSameJson(
        "of a directory that is not configured",
        (await client.get("GetIndexAt", { path: "/nowhere/x" })).get("data"),
        null,
      );
    },
    replaceImageFault(2, /the hash of the index/),
  ),
  requestRow(
    "wire-get-block",
    "GetBlock returns the block at its hint, or an error without a hint",
    async (_, client) => {
      const [digest, { file, offset, bytes }] = blockOf(FILE);
      const found = await client.get("GetBlock", { hash: bytesOf(digest), hint: [PATH, file, offset] });
      expectSameJson("the hash of the block", hash(found.get("data") as Buffer), hash(bytes));
      const response = await client.request("GetBlock", { hash: bytesOf(digest), hint: null });
      expectSameJson("without a hint", response, {
        kind: "error",
        text: "Hint is required for fetching blocks from server",
      });
    },
    replaceImageFault(1, /the hash of the block|GetBlock returned an error/),
  ),
  requestRow(
    "wire-get-block-elsewhere",
    "GetBlock rejects a hint that points outside the image",
    async (harness, client) => {
      const [digest] = blockOf(FILE);
      const file = harness.faultInjected ? FILE : "/../../../config/master.key";
      expectSameJson(
        "an escape",
        (await client.request("GetBlock", { hash: bytesOf(digest), hint: [PATH, file, 0] })).kind,
        "error",
      );
    },
    faultHandledByRow(
      "there",
      "the hint stays inside the image",
      /an escape: expected "error", found "response"/,
    ),
    requiresOfServers("validation of hints against the index"),
  ),
  requestRow(
    "wire-get-base-dir",
    "GetBaseDir returns a listing whose digest matches the state files",
    async (harness, client, node) => {
      const found = await client.get("GetBaseDir", { path: "/site" });
      expectSameJson("the response fields", [...found.keys()], ["config_hash", "keep_list_hash", "dirs"]);
      expectSameJson(
        "lengths of its hashes",
        [asHex(found.get("config_hash")).length, asHex(found.get("keep_list_hash")).length],
        [64, 64],
      );
      expectSameJson(
        "the hash of the listing",
        hash(encode(found.get("dirs"))),
        listingHash(harness, node, ["current"]),
      );
      const none = await client.request("GetBaseDir", { path: "/nowhere" });
      expectSameJson("of a directory that is not configured", none, {
        kind: "error",
        text: "No such config",
      });
    },
    {
      at: "there",
      what: "server 1 has an extra image",
      act: (harness) => harness.upload("append", V2, "/site/more", harness.hosts(1)),
      expectedError: /the hash of the listing/,
    },
  ),
  requestRow(
    "wire-received-present",
    "uploading an image that the server already has triggers ReceivedImage, before or after the response",
    async (harness, client, node) => {
      await client.append({ path: PATH, content: V1 });
      await harness.until("a notification arrives", () =>
        client.notifications.length > 0 ? null : "there is none",
      );
      const [first] = client.notifications;
      expectSameJson("the first notification", first?.type, "ReceivedImage");
      const { fields } = first ?? failRow("no notification arrived");
      const received = [
        asHex(fields.get("id")),
        fields.get("path"),
        asHex(fields.get("machine_id")),
        fields.get("hostname"),
        fields.get("forwarded"),
      ];
      expectSameJson("the notification fields", received, [
        imageOf(V1).id,
        PATH,
        String(node).padStart(32, "0"),
        `n${node}`,
        false,
      ]);
    },
    replaceImageFault(2, /upload: expected null, found "already_exists"/),
  ),
  {
    id: "wire-received-forwarded",
    title: "a server forwards a peer's receipt with that peer's machine ID and name from peers.txt",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      await harness.checkpoint("started");
      const client = await RawClient.connect(harness, 1);
      await client.append({ path: PATH, content: V1 });
      await harness.until("the receipt of server 2 is forwarded", () => {
        const received = client.notifications
          .filter(({ fields }) => fields.get("forwarded") === true)
          .map(({ fields }) => [
            asHex(fields.get("machine_id")),
            fields.get("hostname"),
            asHex(fields.get("id")),
          ]);
        const expected = JSON.stringify([harness.setup(2).machine, harness.addressOf(2), imageOf(V1).id]);
        return received.some((each) => JSON.stringify(each) === expected) ? null : JSON.stringify(received);
      });
    },
    plant: {
      at: "started",
      what: "server 2 is killed",
      act: (harness) => harness.stop(2),
      expectedError: /the receipt of server 2 is forwarded/,
    },
  },
  {
    id: "wire-block-poisoned",
    title: "a corrupt block is requested again and never written",
    cluster: "so",
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      for (const node of harness.all) {
        const client = await RawClient.connect(harness, node);
        let remaining = 1; // Corrupt only one block, because three at once would make our server back off for 30 s.
        await harness.checkpoint("started");
        client.corruptBlock = () => (remaining-- > 0 || harness.faultInjected ? Buffer.from("poison") : null);
        await client.append({ path: PATH, content: V1 });
        await harness.waitForImage(PATH, V1, [node]);
      }
    },
    plant: faultHandledByRow("started", "every block is corrupt", /server 1 has .*ENOENT/),
  },
  {
    id: "wire-index-poisoned",
    title: "an index that does not match the signed image ID is rejected",
    cluster: "so",
    needs: requiresOfServers("verification of indexes against the image ID"),
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      await harness.checkpoint("started");
      for (const node of harness.all) {
        const client = await RawClient.connect(harness, node);
        if (!harness.faultInjected) client.falseIndex = imageOf(V2).index;
        await client.append({ path: PATH, content: V1 });
        await harness.until("the server requests the index", () =>
          client.count("GetIndex") > 1 || harness.faultInjected ? null : "not yet",
        );
        await pause(1_000);
        expectTrue(`server ${node} has stored nothing`, harness.findMismatch(node, PATH, V1) !== null);
      }
    },
    plant: faultHandledByRow("started", "the index is correct", /server 1 has stored nothing/),
  },
];
