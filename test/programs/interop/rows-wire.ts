/**
 * Interop rows for the WebSocket protocol of 0.6.12: the frames, responses and notifications that both implementations
 * send to a raw client.
 */
import { writeFileSync } from "node:fs";
import { request } from "node:http";
import { asHex, asMap, bytesOf, encode, map } from "../../rig/speaker/cbor.ts";
import { indexFile } from "./disk.ts";
import { hash, imageOf } from "./image.ts";
import { RawClient } from "./raw-client.ts";
import { type Need, type Plant, type Row, servers } from "./row.ts";
import { pause } from "../../rig/process.ts";
import type { Scene } from "./scene.ts";
import { listingHash } from "./rows-page.ts";
import { site } from "./trees.ts";
import { holds, same, wrong } from "./wrong.ts";
import { otherwise } from "./faults.ts";

const PATH = "/site/current";
const [V1, V2] = [site("one"), site("two")];
const FILE = "/data/own";

/** Builds a row in which each isolated server has one image, and a raw client sends it requests. */
function asks(
  id: string,
  title: string,
  ask: (scene: Scene, client: RawClient, node: number) => Promise<void>,
  plant: Plant,
  needs: readonly Need[] = [],
): Row {
  return {
    id,
    title,
    cluster: "so",
    needs,
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      for (const node of scene.all) {
        await scene.upload("append", V1, PATH, scene.hosts(node));
        await scene.waitForImage(PATH, V1, [node]);
      }
      await scene.checkpoint("there");
      for (const node of scene.all) await ask(scene, await RawClient.connect(scene, node), node);
    },
    plant,
  };
}

const replaced = (node: number, says: RegExp): Plant => ({
  at: "there",
  what: `server ${node} gets another image`,
  act: (scene) => scene.upload("replace", V2, PATH, scene.hosts(node)),
  expectedError: says,
});

function upgrade(
  scene: Scene,
  node: number,
  headers: Readonly<Record<string, string>>,
): Promise<{ readonly status: number; readonly headers: Readonly<Record<string, unknown>> }> {
  const asked = request({
    host: scene.addressOf(node),
    port: scene.port,
    path: "/",
    headers: { Host: "ciruela", Connection: "upgrade", Upgrade: "websocket", ...headers },
  });
  return new Promise((done, fail) => {
    asked.on("upgrade", ({ headers: found }, socket) => {
      socket.destroy();
      done({ status: 101, headers: found });
    });
    asked.on("response", ({ statusCode = 0, headers: found }) => {
      asked.destroy();
      done({ status: statusCode, headers: found });
    });
    asked.on("error", fail);
    asked.end();
  });
}

const KEY = { "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==" };
const VERSION = { "Sec-WebSocket-Version": "13" };
const blockOf = (file: string) =>
  [...imageOf(V1).blocks].find(([, block]) => block.file === file) ?? wrong("no such block");

export const WIRES: readonly Row[] = [
  asks(
    "wire-handshake",
    "the handshake returns 101 with the RFC 6455 accept key, and no subprotocol or extension",
    async (scene, _, node) => {
      const key = scene.faultInjected ? { "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==" } : KEY;
      const good = await upgrade(scene, node, {
        ...key,
        ...VERSION,
        "Sec-WebSocket-Extensions": "permessage-deflate",
      });
      same("status", good.status, 101);
      same("the accepted key", good.headers["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
      same(
        "subprotocol and extension",
        [good.headers["sec-websocket-protocol"], good.headers["sec-websocket-extensions"]],
        [undefined, undefined],
      );
      same("status without a key", (await upgrade(scene, node, VERSION)).status, 400);
      same(
        "status of version 8",
        (await upgrade(scene, node, { ...KEY, "Sec-WebSocket-Version": "8" })).status,
        400,
      );
    },
    otherwise("there", "another key is sent", /the accepted key/),
  ),
  asks(
    "wire-ping",
    "a pong echoes the payload of the ping",
    async (scene, client) => {
      client.socket.ping("are you there");
      await scene.until("the pong comes", () =>
        client.pongs.includes(scene.faultInjected ? "nobody" : "are you there") ? null : client.pongs.join(),
      );
    },
    otherwise("there", "the row expects a different payload", /the pong comes/),
  ),
  asks(
    "wire-noise",
    "text frames, unknown messages and invalid CBOR are ignored without closing the connection",
    async (scene, client, node) => {
      client.socket.send("a text frame");
      client.socket.send(Buffer.from("ff00ff", "hex"));
      client.socket.send(encode([1, "NoSuchRequest", 77, map({})]));
      client.socket.send(encode([7, "GetBaseDir", 78, map({})]));
      if (scene.faultInjected) client.close();
      const listing = await client.get("GetBaseDir", { path: "/site" });
      same(`names at server ${node}`, [...asMap(listing.get("dirs")).keys()], ["current"]);
    },
    otherwise("there", "the connection ends", /no answer to GetBaseDir/),
  ),
  asks(
    "wire-get-index",
    "GetIndex returns the index, or an error for an unknown image",
    async (_, client) => {
      const { id, index } = imageOf(V1);
      const found = await client.get("GetIndex", { id: bytesOf(id), hint: PATH });
      same("the hash of the index", hash(found.get("data") as Buffer), hash(index));
      same(
        "without a hint",
        hash((await client.get("GetIndex", { id: bytesOf(id), hint: null })).get("data") as Buffer),
        hash(index),
      );
      same(
        "of no image",
        (await client.request("GetIndex", { id: bytesOf("ee".repeat(32)), hint: PATH })).kind,
        "error",
      );
    },
    {
      at: "there",
      what: "the index on the disk of server 2 is another one",
      act: (scene) => writeFileSync(indexFile(scene.dbOf(2), imageOf(V1).id), imageOf(V2).index),
      expectedError: /GetIndex was answered with an error|the hash of the index/,
    },
  ),
  asks(
    "wire-get-index-at",
    "GetIndexAt returns the committed index, or null for an empty path",
    async (_, client) => {
      const found = await client.get("GetIndexAt", { path: PATH });
      same("the hash of the index", hash(found.get("data") as Buffer), hash(imageOf(V1).index));
      same(
        "of an absent image",
        (await client.get("GetIndexAt", { path: "/site/absent" })).get("data"),
        null,
      );
      same(
        "of a directory that is not configured",
        (await client.get("GetIndexAt", { path: "/nowhere/x" })).get("data"),
        null,
      );
    },
    replaced(2, /the hash of the index/),
  ),
  asks(
    "wire-get-block",
    "GetBlock returns the block at its hint, or an error without a hint",
    async (_, client) => {
      const [digest, { file, offset, bytes }] = blockOf(FILE);
      const found = await client.get("GetBlock", { hash: bytesOf(digest), hint: [PATH, file, offset] });
      same("the hash of the block", hash(found.get("data") as Buffer), hash(bytes));
      const answer = await client.request("GetBlock", { hash: bytesOf(digest), hint: null });
      same("without a hint", answer, {
        kind: "error",
        text: "Hint is required for fetching blocks from server",
      });
    },
    replaced(1, /the hash of the block|GetBlock was answered with an error/),
  ),
  asks(
    "wire-get-block-elsewhere",
    "GetBlock rejects a hint that points outside the image",
    async (scene, client) => {
      const [digest] = blockOf(FILE);
      const file = scene.faultInjected ? FILE : "/../../../config/master.key";
      same(
        "an escape",
        (await client.request("GetBlock", { hash: bytesOf(digest), hint: [PATH, file, 0] })).kind,
        "error",
      );
    },
    otherwise("there", "the hint stays inside the image", /an escape: expected "error", found "response"/),
    servers("hints that are held against the index"),
  ),
  asks(
    "wire-get-base-dir",
    "GetBaseDir returns a listing whose digest matches the state files",
    async (scene, client, node) => {
      const found = await client.get("GetBaseDir", { path: "/site" });
      same("the response fields", [...found.keys()], ["config_hash", "keep_list_hash", "dirs"]);
      same(
        "lengths of its hashes",
        [asHex(found.get("config_hash")).length, asHex(found.get("keep_list_hash")).length],
        [64, 64],
      );
      same("the hash of the listing", hash(encode(found.get("dirs"))), listingHash(scene, node, ["current"]));
      const none = await client.request("GetBaseDir", { path: "/nowhere" });
      same("of a directory that is not configured", none, { kind: "error", text: "No such config" });
    },
    {
      at: "there",
      what: "server 1 has one image more",
      act: (scene) => scene.upload("append", V2, "/site/more", scene.hosts(1)),
      expectedError: /the hash of the listing/,
    },
  ),
  asks(
    "wire-received-present",
    "uploading an image that the server already has triggers ReceivedImage, before or after the response",
    async (scene, client, node) => {
      await client.append({ path: PATH, content: V1 });
      await scene.until("a notice comes", () => (client.notifications.length > 0 ? null : "there is none"));
      const [first] = client.notifications;
      same("the first notice", first?.type, "ReceivedImage");
      const { fields } = first ?? wrong("there is no notice");
      const told = [
        asHex(fields.get("id")),
        fields.get("path"),
        asHex(fields.get("machine_id")),
        fields.get("hostname"),
        fields.get("forwarded"),
      ];
      same("the notification fields", told, [
        imageOf(V1).id,
        PATH,
        String(node).padStart(32, "0"),
        `n${node}`,
        false,
      ]);
    },
    replaced(2, /upload: expected null, found "already_exists"/),
  ),
  {
    id: "wire-received-forwarded",
    title: "a server forwards a peer's receipt with that peer's machine ID and name from peers.txt",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      await scene.checkpoint("started");
      const client = await RawClient.connect(scene, 1);
      await client.append({ path: PATH, content: V1 });
      await scene.until("server 2 is forwarded", () => {
        const told = client.notifications
          .filter(({ fields }) => fields.get("forwarded") === true)
          .map(({ fields }) => [
            asHex(fields.get("machine_id")),
            fields.get("hostname"),
            asHex(fields.get("id")),
          ]);
        const expected = JSON.stringify([scene.setup(2).machine, scene.addressOf(2), imageOf(V1).id]);
        return told.some((each) => JSON.stringify(each) === expected) ? null : JSON.stringify(told);
      });
    },
    plant: {
      at: "started",
      what: "server 2 is killed",
      act: (scene) => scene.stop(2),
      expectedError: /server 2 is forwarded/,
    },
  },
  {
    id: "wire-block-poisoned",
    title: "a corrupt block is requested again and never written",
    cluster: "so",
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      for (const node of scene.all) {
        const client = await RawClient.connect(scene, node);
        let left = 1; // Corrupt only one block, because three at once would make our server back off for 30 s.
        await scene.checkpoint("started");
        client.corruptBlock = () => (left-- > 0 || scene.faultInjected ? Buffer.from("poison") : null);
        await client.append({ path: PATH, content: V1 });
        await scene.waitForImage(PATH, V1, [node]);
      }
    },
    plant: otherwise("started", "every block is corrupt", /server 1 has .*ENOENT/),
  },
  {
    id: "wire-index-poisoned",
    title: "an index that does not match the signed image ID is rejected",
    cluster: "so",
    needs: servers("a check of indexes against the image id"),
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      await scene.checkpoint("started");
      for (const node of scene.all) {
        const client = await RawClient.connect(scene, node);
        if (!scene.faultInjected) client.falseIndex = imageOf(V2).index;
        await client.append({ path: PATH, content: V1 });
        await scene.until("it asks for the index", () =>
          client.count("GetIndex") > 1 || scene.faultInjected ? null : "not yet",
        );
        await pause(1_000);
        holds(`server ${node} has taken nothing`, scene.findMismatch(node, PATH, V1) !== null);
      }
    },
    plant: otherwise("started", "the index is correct", /server 1 has taken nothing/),
  },
];
