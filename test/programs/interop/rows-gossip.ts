/**
 * Interop rows for the gossip datagrams of 0.6.12, which both implementations must exchange correctly with a scripted
 * peer.
 */
import { asArray, asHex, asMap, bytesOf, encode } from "../../rig/speaker/cbor.ts";
import { hash, imageOf, payload, sign } from "./image.ts";
import { configHash, RawPeer } from "./raw-peer.ts";
import type { Plant, Row } from "./row.ts";
import { listingHash } from "./rows-page.ts";
import { pause } from "../../rig/process.ts";
import type { DirectoryOptions } from "../../rig/server.ts";
import { POLL_MS, type Scene } from "./scene.ts";
import { site } from "./trees.ts";
import { same } from "./wrong.ts";

const PATH = "/site/current";
const [V1, V2] = [site("one"), site("two")];

export const GOSSIPS: readonly Row[] = [
  gossip(
    "gossip-config-sync",
    "a server sends its sorted base directories to a peer until the peer echoes their hash",
    async (scene, peer) => {
      const list = ["/another", "/site"];
      for (const node of scene.all) {
        await scene.until(`server ${node} tells its list`, () => {
          peer.sendHeartbeat(node, null);
          const told = peer.receivedFrom(node, "ConfigSync").map(({ body }) => body.get("paths"));
          return told.some((paths) => JSON.stringify(paths) === JSON.stringify(list))
            ? null
            : JSON.stringify(told);
        });
        await pause(POLL_MS);
        const before = peer.receivedFrom(node, "ConfigSync").length;
        const right = scene.faultInjected ? null : configHash(list);
        for (let look = 0; look < 40; look++) {
          if (look % 10 === 0) peer.sendHeartbeat(node, right);
          await pause(POLL_MS);
        }
        same(`lists of server ${node} after it was known`, peer.receivedFrom(node, "ConfigSync").length, before);
      }
    },
    {
      what: "the peer never echoes the hash",
      act: () => undefined,
      expectedError: /lists of server 1 after it was known/,
    },
    { site: {}, another: {} },
  ),
  gossip(
    "gossip-base-dirs",
    "a server gossips its base directory digests every second from its listening port",
    async (scene, peer) => {
      for (const node of scene.all)
        await scene.until(`server ${node} tells the hash of /site`, () => {
          peer.sendHeartbeat(node, null);
          const told = peer
            .receivedFrom(node, "BaseDirs")
            .map(({ body }) => asHex(asMap(body.get("base_dirs")).get("/site")));
          return told.includes(listingHash(scene, node, ["current"])) ? null : told.slice(-2).join();
        });
      const [packet] = peer.receivedFrom(1, "BaseDirs");
      same(
        "the order of the fields",
        [...(packet?.body.keys() ?? [])],
        ["in_progress", "watching", "deleted", "base_dirs", "complete"],
      );
      same("its sender", packet?.machine, scene.setup(1).machine);
    },
    {
      what: "server 2 is killed",
      act: (scene) => scene.stop(2),
      expectedError: /server 2 tells the hash/,
    },
  ),
  gossip(
    "gossip-complete-ack",
    "a server acknowledges a Complete message even if no client is waiting for it",
    async (scene, peer) => {
      for (const node of scene.all) {
        const path = scene.faultInjected ? "/site/elsewhere" : PATH;
        await scene.until(`server ${node} acknowledges`, () => {
          peer.sendHeartbeat(node, null);
          peer.sendGossip(node, null, ["Complete", { path, image: bytesOf("ee".repeat(32)) }]);
          const told = peer.receivedFrom(node, "CompleteAck").map(({ body }) => body.get("path"));
          return told.includes(PATH) ? null : `it acknowledges ${told.length} others`;
        });
      }
    },
    { what: "the peer sends a different path", act: () => undefined, expectedError: /server 1 acknowledges/ },
  ),
  gossip(
    "gossip-pulls",
    "a server fetches an announced image from the announcing peer's address and port",
    async (scene, peer) => {
      const image = imageOf(V2);
      const timestamp = Date.now();
      const signature = sign(
        scene.faultInjected ? scene.unknownKey : scene.key,
        payload("/site/pulled", image.id, timestamp),
      );
      const dirs = new Map([
        [
          "pulled",
          new Map<string, unknown>([
            ["image", bytesOf(image.id)],
            ["signatures", [[BigInt(timestamp), ["ssh-ed25519", signature]]]],
          ]),
        ],
      ]);
      await peer.serve((type, fields) => {
        if (type === "GetBaseDir")
          return { config_hash: Buffer.alloc(32), keep_list_hash: Buffer.alloc(32), dirs };
        if (type === "GetIndex") return { data: image.index };
        const block = image.blocks.get(asHex(fields.get("hash")));
        const [path, , offset] = asArray(fields.get("hint"));
        // Require the hint, as a 0.6.12 server does: it cannot look up a block by its hash.
        if (
          type !== "GetBlock" ||
          block === undefined ||
          path !== "/site/pulled" ||
          typeof offset !== "number"
        )
          return "not here";
        return { data: block.bytes };
      });
      const listing = bytesOf(hash(encode(dirs)));
      for (const node of scene.all)
        await scene.until(`server ${node} has /site/pulled`, () => {
          peer.sendHeartbeat(node, null, { base_dirs: new Map([["/site", listing]]) });
          return scene.findMismatch(node, "/site/pulled", V2);
        });
    },
    {
      what: "the image is signed with an unknown key",
      act: () => undefined,
      expectedError: /server 1 has \/site\/pulled: ENOENT/,
    },
  ),
];

/** Builds a row whose servers list a scripted peer. */
function gossip(
  id: string,
  title: string,
  talk: (scene: Scene, peer: RawPeer) => Promise<void>,
  plant: Omit<Plant, "at">,
  directories: Record<string, DirectoryOptions> = { site: {} },
): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      scene.setupAll((setup) => {
        setup.peers = [1, 2, scene.scriptedPeerNumber()];
        setup.directories = directories;
      });
      await scene.startAll();
      await scene.upload("append", V1, PATH, scene.hosts(1), { options: ["-t", "20s"] });
      await scene.waitForImage(PATH, V1);
      const peer = await RawPeer.open(scene);
      await scene.checkpoint("there");
      await talk(scene, peer);
    },
    plant: { at: "there", ...plant },
  };
}
