/**
 * Interop rows for the gossip datagrams of 0.6.12, which both implementations must exchange correctly with a scripted
 * peer.
 */
import { asArray, asHex, asMap, bytesOf, encode } from "../../../support/rig/raw-protocol/cbor.ts";
import { hash, imageOf, signedPayloadOf, sign } from "../fixtures/reference-index.ts";
import { configHash, RawPeer } from "../harness/raw-peer.ts";
import type { RowFault, InteropRow } from "../harness/row.ts";
import { listingHash } from "./status-pages.ts";
import { pause } from "../../../support/rig/child-processes.ts";
import type { DirectoryOptions } from "../../../support/rig/server-config.ts";
import { POLL_MS, type InteropHarness } from "../harness/interop-harness.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectSameJson } from "../harness/assertions.ts";

const PATH = "/site/current";
const [V1, V2] = [sampleSite("one"), sampleSite("two")];

export const GOSSIP_ROWS: readonly InteropRow[] = [
  gossipRow(
    "gossip-config-sync",
    "a server sends its sorted base directories to a peer until the peer echoes their hash",
    async (harness, peer) => {
      const list = ["/another", "/site"];
      for (const node of harness.all) {
        await harness.until(`server ${node} sends its base directories`, () => {
          peer.sendHeartbeat(node, null);
          const received = peer.receivedFrom(node, "ConfigSync").map(({ body }) => body.get("paths"));
          return received.some((paths) => JSON.stringify(paths) === JSON.stringify(list))
            ? null
            : JSON.stringify(received);
        });
        await pause(POLL_MS);
        const before = peer.receivedFrom(node, "ConfigSync").length;
        const knownHash = harness.faultInjected ? null : configHash(list);
        for (let poll = 0; poll < 40; poll++) {
          if (poll % 10 === 0) peer.sendHeartbeat(node, knownHash);
          await pause(POLL_MS);
        }
        expectSameJson(
          `lists sent by server ${node} after the echo`,
          peer.receivedFrom(node, "ConfigSync").length,
          before,
        );
      }
    },
    {
      what: "the peer never echoes the hash",
      act: () => undefined,
      expectedError: /lists sent by server 1 after the echo/,
    },
    { site: {}, another: {} },
  ),
  gossipRow(
    "gossip-base-dirs",
    "a server gossips its base directory digests every second from its listening port",
    async (harness, peer) => {
      for (const node of harness.all)
        await harness.until(`server ${node} gossips the hash of /site`, () => {
          peer.sendHeartbeat(node, null);
          const received = peer
            .receivedFrom(node, "BaseDirs")
            .map(({ body }) => asHex(asMap(body.get("base_dirs")).get("/site")));
          return received.includes(listingHash(harness, node, ["current"]))
            ? null
            : received.slice(-2).join();
        });
      const [packet] = peer.receivedFrom(1, "BaseDirs");
      const fields = [...(packet?.body.keys() ?? [])];
      // The `records` extension appends one field, which 0.6.12 ignores.
      expectSameJson("the order of the fields", fields.at(-1) === "log" ? fields.slice(0, -1) : fields, [
        "in_progress",
        "watching",
        "deleted",
        "base_dirs",
        "complete",
      ]);
      expectSameJson("its sender", packet?.machine, harness.setup(1).machine);
    },
    {
      what: "server 2 is killed",
      act: (harness) => harness.stop(2),
      expectedError: /server 2 gossips the hash/,
    },
  ),
  gossipRow(
    "gossip-complete-ack",
    "a server acknowledges a Complete message even if no client is waiting for it",
    async (harness, peer) => {
      for (const node of harness.all) {
        const path = harness.faultInjected ? "/site/elsewhere" : PATH;
        await harness.until(`server ${node} acknowledges`, () => {
          peer.sendHeartbeat(node, null);
          peer.sendGossip(node, null, ["Complete", { path, image: bytesOf("ee".repeat(32)) }]);
          const received = peer.receivedFrom(node, "CompleteAck").map(({ body }) => body.get("path"));
          return received.includes(PATH) ? null : `it acknowledges ${received.length} others`;
        });
      }
    },
    { what: "the peer sends a different path", act: () => undefined, expectedError: /server 1 acknowledges/ },
  ),
  gossipRow(
    "gossip-pulls",
    "a server fetches an announced image from the announcing peer's address and port",
    async (harness, peer) => {
      const image = imageOf(V2);
      const timestamp = Date.now();
      const signature = sign(
        harness.faultInjected ? harness.unknownKey : harness.key,
        signedPayloadOf("/site/pulled", image.id, timestamp),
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
      for (const node of harness.all)
        await harness.until(`server ${node} has /site/pulled`, () => {
          peer.sendHeartbeat(node, null, { base_dirs: new Map([["/site", listing]]) });
          return harness.findMismatch(node, "/site/pulled", V2);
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
function gossipRow(
  id: string,
  title: string,
  exchange: (harness: InteropHarness, peer: RawPeer) => Promise<void>,
  plant: Omit<RowFault, "at">,
  directories: Record<string, DirectoryOptions> = { site: {} },
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      harness.setupAll((setup) => {
        setup.peers = [1, 2, harness.scriptedPeerNumber()];
        setup.directories = directories;
      });
      await harness.startAll();
      await harness.upload("append", V1, PATH, harness.hosts(1), { options: ["-t", "20s"] });
      await harness.waitForImage(PATH, V1);
      const peer = await RawPeer.open(harness);
      await harness.checkpoint("there");
      await exchange(harness, peer);
    },
    plant: { at: "there", ...plant },
  };
}
