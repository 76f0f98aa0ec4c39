/**
 * Interop rows for every status page of 0.6.12. Both implementations must serve the fields that operators' scripts
 * read.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { readState, stateFile } from "../fixtures/database-files.ts";
import { misconfigure, faultHandledByRow } from "../harness/faults.ts";
import { hash, imageOf, isSignedBy, signedPayloadOf } from "../fixtures/reference-index.ts";
import { encode } from "../../../support/rig/raw-protocol/cbor.ts";
import { RawClient } from "../harness/raw-client.ts";
import { configHash, RawPeer } from "../harness/raw-peer.ts";
import type { RowFault, InteropRow } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue, expectSameJson, failRow } from "../harness/assertions.ts";

type JsonObject = Readonly<Record<string, unknown>>;

const PATH = "/site/current";
const V1 = sampleSite("one");

function fieldsOf(value: unknown): JsonObject {
  return typeof value === "object" && value !== null ? (value as JsonObject) : {};
}

/**
 * Waits until a page is correct on each server. `check` returns null for a correct page, and otherwise describes the
 * mismatch.
 */
async function waitForPage(
  harness: InteropHarness,
  page: string,
  check: (body: unknown, node: number) => string | null,
  nodes = harness.all,
): Promise<void> {
  for (const node of nodes)
    await harness.until(`${page} of server ${node}`, async () => check(await harness.page(node, page), node));
}

/** Compares two values as JSON. Returns null if they are equal, and otherwise describes the mismatch. */
function describeMismatch(found: unknown, expected: unknown): string | null {
  const [left, right] = [JSON.stringify(found), JSON.stringify(expected)];
  return left === right ? null : `it shows ${left?.slice(0, 500)}, not ${right}`;
}

const otherServerSetup = (harness: InteropHarness, node: number) => harness.setup(3 - node);

/** Builds a row that checks a page once both servers have one image. */
function pageRow(
  id: string,
  title: string,
  check: (harness: InteropHarness) => Promise<void>,
  plant: RowFault,
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      await harness.checkpoint("there");
      await check(harness);
    },
    plant,
  };
}

/** Builds a row that checks a page while an upload to server 1 is stalled waiting for blocks. */
function stalledUploadRow(
  id: string,
  title: string,
  check: (harness: InteropHarness) => Promise<void>,
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      const client = await RawClient.startStalledAppend(harness, 1, { path: PATH, content: V1 });
      await harness.checkpoint("running");
      if (harness.faultInjected) {
        client.releaseBlocks();
        await harness.waitForImage(PATH, V1);
        client.close();
      }
      await check(harness);
    },
    plant: faultHandledByRow(
      "running",
      "the download completes and the uploader disconnects",
      /page|\/(downloading|watching|watched)/,
    ),
  };
}

/** Builds a row that checks how a page shows the (path, image) pairs that a scripted peer gossips. */
function scriptedPeerRow(
  id: string,
  title: string,
  name: string,
  gossipFields: (image: Buffer) => Readonly<Record<string, unknown>>,
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      harness.setupAll((setup) => (setup.peers = [1, 2, harness.scriptedPeerNumber()]));
      await harness.startAll();
      const peer = await RawPeer.open(harness);
      const image = imageOf(V1).id;
      await harness.checkpoint("started");
      for (const node of harness.all)
        await harness.until(`${name} of server ${node}`, async () => {
          peer.sendHeartbeat(
            node,
            null,
            gossipFields(Buffer.from(harness.faultInjected ? "ee".repeat(32) : image, "hex")),
          );
          return describeMismatch(fieldsOf(await harness.page(node, name))[peer.machine], [[PATH, image]]);
        });
    },
    plant: faultHandledByRow(
      "started",
      "the peer gossips a different image",
      /it shows \[\["\/site\/current","eeee/,
    ),
  };
}

export const STATUS_PAGE_ROWS: readonly InteropRow[] = [
  pageRow(
    "page-status",
    "/status/ shows the machine ID, host name and version",
    (harness) =>
      waitForPage(harness, "/status/", (body, node) => {
        const { machine_id, hostname, version } = fieldsOf(body);
        if (typeof version !== "string" || version === "") return "there is no version";
        return describeMismatch([machine_id, hostname], [String(node).padStart(32, "0"), `n${node}`]);
      }),
    misconfigure(
      "one server has a different host name",
      (harness) => (harness.setup(2).hostname = "liar"),
      /it shows .*liar/,
    ),
  ),
  pageRow(
    "page-configs",
    "/configs/ lists the base directories",
    async (harness) => {
      await waitForPage(harness, "/configs/", (body) => {
        const { append_only, num_levels, auto_clean } = fieldsOf(fieldsOf(body)["site"]);
        return describeMismatch([append_only, num_levels, auto_clean], [false, 1, false]);
      });
    },
    misconfigure(
      "one server has auto-clean enabled",
      (harness) => (harness.setup(1).directories = { site: { more: "auto-clean: true\n" } }),
      /it shows \[false,1,true\]/,
    ),
  ),
  pageRow(
    "page-base-dirs",
    "/base-dirs/ shows the digest of the state files, which is equal on both servers",
    async (harness) => {
      await waitForPage(harness, "/base-dirs/", (body, node) => {
        const { hash: found, num_subdirs, num_downloading } = fieldsOf(fieldsOf(body)["/site"]);
        const expected = listingHash(harness, node, ["current"]);
        return describeMismatch([found, num_subdirs, num_downloading], [expected, 1, 0]);
      });
      const [first, second] = await Promise.all(harness.all.map((node) => harness.page(node, "/base-dirs/")));
      expectSameJson(
        "the hashes",
        fieldsOf(fieldsOf(first)["/site"])["hash"],
        fieldsOf(fieldsOf(second)["/site"])["hash"],
      );
    },
    {
      at: "there",
      what: "the state file on one disk gets a different timestamp",
      act: (harness) => changeStoredTimestamp(harness, 2),
      expectedError: /base-dirs.* of server 2/,
    },
  ),
  pageRow(
    "page-list-dir",
    "/list-dir/site lists each image with valid signatures",
    (harness) =>
      waitForPage(harness, "/list-dir/site", (body, node) => {
        const { image, signatures } = fieldsOf(fieldsOf(body)["current"]);
        if (image !== imageOf(V1).id) return describeMismatch(image, imageOf(V1).id);
        const [first] = Array.isArray(signatures) ? (signatures as unknown[]) : [];
        const { timestamp, signature } = fieldsOf(first);
        const [kind, text] = String(signature).split(" ");
        if (kind !== "ssh-ed25519") return `a signature of kind ${kind}`;
        const signed = signedPayloadOf(PATH, imageOf(V1).id, Date.parse(String(timestamp)));
        const good = isSignedBy(
          harness.setup(node).masterKeys[0] ?? harness.key,
          signed,
          Buffer.from(text ?? "", "base64"),
        );
        return good ? null : `the signature of ${String(timestamp)} is invalid`;
      }),
    {
      at: "there",
      what: "it is replaced by another image",
      act: (harness) => harness.upload("replace", sampleSite("two"), PATH, harness.hosts(1)),
      expectedError: /list-dir.* it shows/,
    },
  ),
  pageRow(
    "page-peers",
    "/peers/ lists peers by machine ID, with their address and name from peers.txt",
    (harness) =>
      waitForPage(harness, "/peers/", (body, node) => {
        const { id, addr, name } = fieldsOf(fieldsOf(body)[String(3 - node).padStart(32, "0")]);
        const address = harness.addressOf(3 - node);
        return describeMismatch(
          [id, addr, name],
          [otherServerSetup(harness, node).machine, `${address}:${harness.port}`, address],
        );
      }),
    {
      at: "there",
      what: "one server restarts without peers",
      async act(harness) {
        await harness.stop(1);
        harness.setup(1).peers = [];
        await harness.start(1);
      },
      expectedError: /peers.* of server 1/,
    },
  ),
  pageRow(
    "page-cluster-configs",
    "/cluster/configs/ lists each peer's base directories and their hash",
    (harness) =>
      waitForPage(harness, "/cluster/configs/", (body, node) => {
        const { hash: found, configs } = fieldsOf(fieldsOf(body)[String(3 - node).padStart(32, "0")]);
        return describeMismatch([found, configs], [configHash(["/site"]), ["/site"]]);
      }),
    misconfigure(
      "one server has an extra base directory",
      (harness) => (harness.setup(2).directories = { site: {}, more: {} }),
      /cluster\/configs.* of server 1/,
    ),
  ),
  pageRow(
    "page-cluster-dirs",
    "/cluster/dirs/ lists the servers of each base directory",
    (harness) =>
      waitForPage(harness, "/cluster/dirs/", (body, node) => {
        const found = fieldsOf(body)["/site"];
        return Array.isArray(found) && found.includes(String(3 - node).padStart(32, "0"))
          ? null
          : describeMismatch(found, ["..."]);
      }),
    misconfigure(
      "one server has a different machine ID",
      (harness) => (harness.setup(2).machine = "f".repeat(32)),
      /cluster\/dirs.* of server 1/,
    ),
  ),
  stalledUploadRow("page-downloading", "/downloading/ lists the downloads in progress", (harness) =>
    waitForPage(
      harness,
      "/downloading/",
      (body) => {
        const { image_id, mask, stalled, source } = fieldsOf(fieldsOf(body)[PATH]);
        if (typeof mask !== "number" || mask < 0 || mask > 0xfffe) return `the mask is ${String(mask)}`;
        return describeMismatch([image_id, typeof stalled, source], [imageOf(V1).id, "boolean", true]);
      },
      [1],
    ),
  ),
  stalledUploadRow(
    "page-cluster-downloading",
    "/cluster/downloading/ lists the downloads in progress on peers",
    (harness) =>
      waitForPage(
        harness,
        "/cluster/downloading/",
        (body) => {
          const { image_id, mask, source } = fieldsOf(fieldsOf(fieldsOf(body)["1".padStart(32, "0")])[PATH]);
          return describeMismatch([image_id, typeof mask, source], [imageOf(V1).id, "number", true]);
        },
        [2],
      ),
  ),
  stalledUploadRow(
    "page-watching",
    "/watching/ lists the paths that this server's clients wait for",
    (harness) => waitForPage(harness, "/watching/", (body) => describeMismatch(body, [PATH]), [1]),
  ),
  stalledUploadRow(
    "page-cluster-watching",
    "/cluster/watching/ lists the paths that peers' clients wait for",
    (harness) =>
      waitForPage(
        harness,
        "/cluster/watching/",
        (body) => describeMismatch(fieldsOf(body)["1".padStart(32, "0")], [PATH]),
        [2],
      ),
  ),
  stalledUploadRow(
    "page-watched",
    "/watched/ shows the local state of the paths that peers wait for",
    (harness) =>
      waitForPage(
        harness,
        "/watched/",
        (body) => {
          const state = fieldsOf(body)[PATH];
          return state === "absent" || state === "checking" ? null : describeMismatch(state, "absent");
        },
        [2],
      ),
  ),
  scriptedPeerRow(
    "page-cluster-complete",
    "/cluster/complete/ lists the awaited images that peers have completed",
    "/cluster/complete/",
    (image) => ({
      complete: new Map([[PATH, image]]),
    }),
  ),
  scriptedPeerRow(
    "page-cluster-deleted",
    "/cluster/deleted/ lists the images that peers have removed",
    "/cluster/deleted/",
    (image) => ({
      deleted: [[PATH, image]],
    }),
  ),
  {
    id: "page-missing",
    title: "unknown pages and pages with a query string return 404",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      await harness.checkpoint("started");
      for (const node of harness.all) {
        for (const path of [
          "/status/?x=1",
          "/nothing/",
          "/list-dir/../etc",
          harness.faultInjected ? "/status/" : "/nothing",
        ]) {
          const { status, body } = await harness.fetchPage(node, path);
          if (path !== "/list-dir/../etc") expectSameJson(`${path} of server ${node}`, status, 404);
          if (path === "/nothing/") expectSameJson("the response body", body.trim(), "Not found");
        }
        const { type } = await harness.fetchPage(node, "/status/");
        expectTrue(`a page of server ${node} is JSON`, type.startsWith("application/json"));
      }
    },
    plant: faultHandledByRow(
      "started",
      "an existing page is requested",
      /\/status\/ of server 1: expected 404, found 200/,
    ),
  },
];

/** Computes the digest of a listing from a server's state files. */
export function listingHash(harness: InteropHarness, node: number, names: readonly string[]): string {
  const states = names.map((name) => {
    const state =
      readState(stateFile(harness.dbOf(node), `/site/${name}`)) ?? failRow(`${name} has no state file`);
    const signatures = state.signatures.map(({ timestamp, bytes }) => [
      BigInt(timestamp),
      ["ssh-ed25519", bytes],
    ]);
    return [
      name,
      new Map<string, unknown>([
        ["image", Buffer.from(state.image, "hex")],
        ["signatures", signatures],
      ]),
    ] as const;
  });
  return hash(encode(new Map(states)));
}

function changeStoredTimestamp(harness: InteropHarness, node: number): void {
  const file = stateFile(harness.dbOf(node), PATH);
  const bytes = readFileSync(file);
  const at = bytes.indexOf(0x1b); // The CBOR head of an 8-byte integer, here the timestamp.
  bytes[at + 8] = (bytes[at + 8] ?? 0) ^ 1;
  writeFileSync(file, bytes);
}
