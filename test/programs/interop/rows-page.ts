/**
 * Interop rows for every status page of 0.6.12. Both implementations must serve the fields that operators' scripts
 * read.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { readState, stateFile } from "./disk.ts";
import { configured, otherwise } from "./faults.ts";
import { hash, imageOf, isSignedBy, payload } from "./image.ts";
import { encode } from "../../rig/speaker/cbor.ts";
import { RawClient } from "./raw-client.ts";
import { configHash, RawPeer } from "./raw-peer.ts";
import type { Plant, Row } from "./row.ts";
import type { Scene } from "./scene.ts";
import { site } from "./trees.ts";
import { holds, same, wrong } from "./wrong.ts";

type Page = Readonly<Record<string, unknown>>;

const PATH = "/site/current";
const V1 = site("one");

function fieldsOf(value: unknown): Page {
  return typeof value === "object" && value !== null ? (value as Page) : {};
}

/**
 * Waits until a page is correct on each server. `matter` returns null for a correct page, and otherwise describes the
 * mismatch.
 */
async function shows(
  scene: Scene,
  page: string,
  matter: (body: unknown, node: number) => string | null,
  nodes = scene.all,
): Promise<void> {
  for (const node of nodes)
    await scene.until(`${page} of server ${node}`, async () => matter(await scene.page(node, page), node));
}

/** Compares two values as JSON. Returns null if they are equal, and otherwise describes the mismatch. */
function unlike(found: unknown, expected: unknown): string | null {
  const [left, right] = [JSON.stringify(found), JSON.stringify(expected)];
  return left === right ? null : `it shows ${left?.slice(0, 500)}, not ${right}`;
}

const other = (scene: Scene, node: number) => scene.setup(3 - node);

/** Builds a row that checks a page once both servers have one image. */
function page(id: string, title: string, matter: (scene: Scene) => Promise<void>, plant: Plant): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      await scene.checkpoint("there");
      await matter(scene);
    },
    plant,
  };
}

/** Builds a row that checks a page while an upload to server 1 is stalled waiting for blocks. */
function during(id: string, title: string, matter: (scene: Scene) => Promise<void>): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      const client = await RawClient.startStalledAppend(scene, 1, { path: PATH, content: V1 });
      await scene.checkpoint("running");
      if (scene.faultInjected) {
        client.releaseBlocks();
        await scene.waitForImage(PATH, V1);
        client.close();
      }
      await matter(scene);
    },
    plant: otherwise(
      "running",
      "the download completes and the uploader disconnects",
      /page|\/(downloading|watching|watched)/,
    ),
  };
}

/** Builds a row that checks how a page shows the (path, image) pairs that a scripted peer gossips. */
function byHand(
  id: string,
  title: string,
  name: string,
  said: (image: Buffer) => Readonly<Record<string, unknown>>,
): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      scene.setupAll((setup) => (setup.peers = [1, 2, scene.scriptedPeerNumber()]));
      await scene.startAll();
      const peer = await RawPeer.open(scene);
      const image = imageOf(V1).id;
      await scene.checkpoint("started");
      for (const node of scene.all)
        await scene.until(`${name} of server ${node}`, async () => {
          peer.sendHeartbeat(node, null, said(Buffer.from(scene.faultInjected ? "ee".repeat(32) : image, "hex")));
          return unlike(fieldsOf(await scene.page(node, name))[peer.machine], [[PATH, image]]);
        });
    },
    plant: otherwise("started", "the peer gossips a different image", /it shows \[\["\/site\/current","eeee/),
  };
}

export const PAGES: readonly Row[] = [
  page(
    "page-status",
    "/status/ shows the machine ID, host name and version",
    (scene) =>
      shows(scene, "/status/", (body, node) => {
        const { machine_id, hostname, version } = fieldsOf(body);
        if (typeof version !== "string" || version === "") return "there is no version";
        return unlike([machine_id, hostname], [String(node).padStart(32, "0"), `n${node}`]);
      }),
    configured(
      "one server has another host name",
      (scene) => (scene.setup(2).hostname = "liar"),
      /it shows .*liar/,
    ),
  ),
  page(
    "page-configs",
    "/configs/ lists the base directories",
    async (scene) => {
      await shows(scene, "/configs/", (body) => {
        const { append_only, num_levels, auto_clean } = fieldsOf(fieldsOf(body)["site"]);
        return unlike([append_only, num_levels, auto_clean], [false, 1, false]);
      });
    },
    configured(
      "one server has auto-clean enabled",
      (scene) => (scene.setup(1).directories = { site: { more: "auto-clean: true\n" } }),
      /it shows \[false,1,true\]/,
    ),
  ),
  page(
    "page-base-dirs",
    "/base-dirs/ shows the digest of the state files, which is equal on both servers",
    async (scene) => {
      await shows(scene, "/base-dirs/", (body, node) => {
        const { hash: found, num_subdirs, num_downloading } = fieldsOf(fieldsOf(body)["/site"]);
        const expected = listingHash(scene, node, ["current"]);
        return unlike([found, num_subdirs, num_downloading], [expected, 1, 0]);
      });
      const [first, second] = await Promise.all(scene.all.map((node) => scene.page(node, "/base-dirs/")));
      same(
        "the hashes",
        fieldsOf(fieldsOf(first)["/site"])["hash"],
        fieldsOf(fieldsOf(second)["/site"])["hash"],
      );
    },
    {
      at: "there",
      what: "the state on a disk gets another date",
      act: (scene) => redate(scene, 2),
      expectedError: /base-dirs.* of server 2/,
    },
  ),
  page(
    "page-list-dir",
    "/list-dir/site lists each image with valid signatures",
    (scene) =>
      shows(scene, "/list-dir/site", (body, node) => {
        const { image, signatures } = fieldsOf(fieldsOf(body)["current"]);
        if (image !== imageOf(V1).id) return unlike(image, imageOf(V1).id);
        const [first] = Array.isArray(signatures) ? (signatures as unknown[]) : [];
        const { timestamp, signature } = fieldsOf(first);
        const [kind, text] = String(signature).split(" ");
        if (kind !== "ssh-ed25519") return `a signature of kind ${kind}`;
        const signed = payload(PATH, imageOf(V1).id, Date.parse(String(timestamp)));
        const good = isSignedBy(
          scene.setup(node).masterKeys[0] ?? scene.key,
          signed,
          Buffer.from(text ?? "", "base64"),
        );
        return good ? null : `the signature of ${String(timestamp)} does not hold`;
      }),
    {
      at: "there",
      what: "it is replaced by another image",
      act: (scene) => scene.upload("replace", site("two"), PATH, scene.hosts(1)),
      expectedError: /list-dir.* it shows/,
    },
  ),
  page(
    "page-peers",
    "/peers/ lists peers by machine ID, with their address and name from peers.txt",
    (scene) =>
      shows(scene, "/peers/", (body, node) => {
        const { id, addr, name } = fieldsOf(fieldsOf(body)[String(3 - node).padStart(32, "0")]);
        const address = scene.addressOf(3 - node);
        return unlike([id, addr, name], [other(scene, node).machine, `${address}:${scene.port}`, address]);
      }),
    {
      at: "there",
      what: "one server restarts without peers",
      async act(scene) {
        await scene.stop(1);
        scene.setup(1).peers = [];
        await scene.start(1);
      },
      expectedError: /peers.* of server 1/,
    },
  ),
  page(
    "page-cluster-configs",
    "/cluster/configs/ lists each peer's base directories and their hash",
    (scene) =>
      shows(scene, "/cluster/configs/", (body, node) => {
        const { hash: found, configs } = fieldsOf(fieldsOf(body)[String(3 - node).padStart(32, "0")]);
        return unlike([found, configs], [configHash(["/site"]), ["/site"]]);
      }),
    configured(
      "one server has an extra base directory",
      (scene) => (scene.setup(2).directories = { site: {}, more: {} }),
      /cluster\/configs.* of server 1/,
    ),
  ),
  page(
    "page-cluster-dirs",
    "/cluster/dirs/ lists the servers of each base directory",
    (scene) =>
      shows(scene, "/cluster/dirs/", (body, node) => {
        const found = fieldsOf(body)["/site"];
        return Array.isArray(found) && found.includes(String(3 - node).padStart(32, "0"))
          ? null
          : unlike(found, ["..."]);
      }),
    configured(
      "one server has a different machine ID",
      (scene) => (scene.setup(2).machine = "f".repeat(32)),
      /cluster\/dirs.* of server 1/,
    ),
  ),
  during("page-downloading", "/downloading/ lists the downloads in progress", (scene) =>
    shows(
      scene,
      "/downloading/",
      (body) => {
        const { image_id, mask, stalled, source } = fieldsOf(fieldsOf(body)[PATH]);
        if (typeof mask !== "number" || mask < 0 || mask > 0xfffe) return `the mask is ${String(mask)}`;
        return unlike([image_id, typeof stalled, source], [imageOf(V1).id, "boolean", true]);
      },
      [1],
    ),
  ),
  during(
    "page-cluster-downloading",
    "/cluster/downloading/ lists the downloads in progress on peers",
    (scene) =>
      shows(
        scene,
        "/cluster/downloading/",
        (body) => {
          const { image_id, mask, source } = fieldsOf(fieldsOf(fieldsOf(body)["1".padStart(32, "0")])[PATH]);
          return unlike([image_id, typeof mask, source], [imageOf(V1).id, "number", true]);
        },
        [2],
      ),
  ),
  during("page-watching", "/watching/ lists the paths that this server's clients wait for", (scene) =>
    shows(scene, "/watching/", (body) => unlike(body, [PATH]), [1]),
  ),
  during(
    "page-cluster-watching",
    "/cluster/watching/ lists the paths that peers' clients wait for",
    (scene) =>
      shows(
        scene,
        "/cluster/watching/",
        (body) => unlike(fieldsOf(body)["1".padStart(32, "0")], [PATH]),
        [2],
      ),
  ),
  during("page-watched", "/watched/ shows the local state of the paths that peers wait for", (scene) =>
    shows(
      scene,
      "/watched/",
      (body) => {
        const state = fieldsOf(body)[PATH];
        return state === "absent" || state === "checking" ? null : unlike(state, "absent");
      },
      [2],
    ),
  ),
  byHand(
    "page-cluster-complete",
    "/cluster/complete/ lists the awaited images that peers have completed",
    "/cluster/complete/",
    (image) => ({
      complete: new Map([[PATH, image]]),
    }),
  ),
  byHand(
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
    async run(scene) {
      await scene.startAll();
      await scene.checkpoint("started");
      for (const node of scene.all) {
        for (const path of [
          "/status/?x=1",
          "/nothing/",
          "/list-dir/../etc",
          scene.faultInjected ? "/status/" : "/nothing",
        ]) {
          const { status, body } = await scene.fetchPage(node, path);
          if (path !== "/list-dir/../etc") same(`${path} of server ${node}`, status, 404);
          if (path === "/nothing/") same("the response body", body.trim(), "Not found");
        }
        const { type } = await scene.fetchPage(node, "/status/");
        holds(`a page of server ${node} is JSON`, type.startsWith("application/json"));
      }
    },
    plant: otherwise(
      "started",
      "an existing page is requested",
      /\/status\/ of server 1: expected 404, found 200/,
    ),
  },
];

/** Computes the digest of a listing from a server's state files. */
export function listingHash(scene: Scene, node: number, names: readonly string[]): string {
  const states = names.map((name) => {
    const state =
      readState(stateFile(scene.dbOf(node), `/site/${name}`)) ?? wrong(`there is no state of ${name}`);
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

function redate(scene: Scene, node: number): void {
  const file = stateFile(scene.dbOf(node), PATH);
  const bytes = readFileSync(file);
  const at = bytes.indexOf(0x1b); // The CBOR head of an 8-byte integer, here the timestamp.
  bytes[at + 8] = (bytes[at + 8] ?? 0) ^ 1;
  writeFileSync(file, bytes);
}
