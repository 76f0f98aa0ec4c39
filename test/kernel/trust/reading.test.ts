/** Tests read and upload authorisation for users and servers in a closed cluster. */
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS, type EndingKey } from "../../../kernel/config.ts";
import type { Address, ConnId, VPath } from "../../../kernel/ids.ts";
import { problem } from "../../../kernel/problems/state.ts";
import type { KeyId, Proof, SecurityMode } from "../../../kernel/security.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { statusPage } from "../../../kernel/status.ts";
import { questionFor } from "../../../kernel/trust/elsewhere.ts";
import { mayOpen, mayRead, mayUploadTo, pageFor } from "../../../kernel/trust/reading.ts";
import type { Request } from "../../../kernel/wire/message.ts";
import {
  addressOf,
  createRig,
  directoryOf,
  found,
  imageOf,
  NOTHING,
  pathOf,
  type Rig,
  sentFrames,
  stateOf,
  WALL,
} from "../rig.ts";

const key = (number: number): PublicKey => number.toString(16).padStart(64, "0") as PublicKey;
const MASTER = key(1);
const TEAM = key(2);
const READER = key(3);
const STRANGER = key(4);
const ENDED = key(5);
const RETIRED = key(6);
const LASTING = key(7);

const CLUSTER = "SHA256:x" as KeyId;
const by = (...keys: readonly PublicKey[]): Proof => ({ by: "user", keys });
const ending = (of: PublicKey, more: Partial<EndingKey>): EndingKey => ({
  key: of,
  until: WALL + 1_000_000,
  name: "team",
  uploads: true,
  ...more,
});

/**
 * Returns a server with three directories. The team may upload to `site` and `secret`; `site` is readable by its
 * uploaders, and `secret` only by its download keys.
 */
function closed(mode: SecurityMode = "closed"): Rig {
  const rig = createRig({ keys: ["other", "secret", "site"] });
  rig.start([found(pathOf("a"), stateOf(imageOf(1), WALL))]);
  const keys = {
    master: [MASTER],
    named: new Map([
      ["team", [TEAM]],
      ["readers", [READER]],
    ]),
    ending: [
      ending(ENDED, { until: WALL - 1 }),
      ending(RETIRED, { uploads: false }),
      ending(LASTING, { name: "team" }),
    ],
  };
  rig.feed({ kind: "keys_changed", keys });
  const directories = [
    directoryOf("other"),
    directoryOf("secret", { uploadKeys: ["team"], downloadKeys: ["readers"] }),
    directoryOf("site", { uploadKeys: ["team"], downloadKeys: ["readers"] }),
  ];
  const settings = { ...DEFAULT_SETTINGS, enforceDownloadKeys: ["secret"] };
  rig.feed({ kind: "config_changed", directories, settings });
  rig.feed({ kind: "security_changed", security: { mode, keys: [CLUSTER] } });
  return rig;
}

function rights({ node }: Rig, proof: Proof | null): string {
  const can = (directory: string): string => {
    const path = `/${directory}/a` as VPath;
    return `${mayRead(node, proof, path) ? "r" : "-"}${mayUploadTo(node, proof, path) ? "w" : "-"}`;
  };
  return [mayOpen(node, proof) ? "open" : "shut", can("other"), can("secret"), can("site")].join(" ");
}

test.each<readonly [string, Proof | null, string]>([
  ["an unauthenticated connection", null, "shut -- -- --"],
  ["an unknown key", by(STRANGER), "shut -- -- --"],
  ["a user without keys", by(), "shut -- -- --"],
  ["a server", { by: "cluster", key: CLUSTER }, "open rw rw rw"],
  ["a master key", by(MASTER), "open rw -w rw"],
  ["a key in upload-keys", by(TEAM), "open -- -w rw"],
  ["a key in download-keys", by(READER), "open -- r- --"],
  ["a user with both keys", by(STRANGER, TEAM, READER), "open -- rw rw"],
  ["an expired key", by(ENDED), "shut -- -- --"],
  ["a retired key", by(RETIRED), "shut -- -- --"],
  ["a key that has not expired yet", by(LASTING), "open -- -w rw"],
])("grants the expected rights in a closed cluster to %s", (_, proof, expected) => {
  expect(rights(closed(), proof)).toBe(expected);
});

test.each(["open", "mixed"] as const)("allows everything without authentication in %s mode", (mode) => {
  const rig = closed(mode);
  expect(rights(rig, null)).toBe("open rw rw rw");
  expect(pageFor(rig.node, null, "/status/")).toBe("/status/");
});

test("serves the unfiltered status page only to users who may read every directory, and other unfiltered pages only to servers", () => {
  const { node } = closed();
  const pages = (proof: Proof | null): readonly string[] =>
    [
      "/status/",
      "/downloading/",
      "/list-dir/site",
      "/list-dir/secret/",
      "/list-dir/%73ite",
      "/list-dir/",
    ].filter((target) => pageFor(node, proof, target) === target);
  expect(pages(null)).toEqual([]);
  expect(pages(by(STRANGER))).toEqual([]);
  expect(pages(by(TEAM))).toEqual(["/list-dir/site", "/list-dir/%73ite"]);
  expect(pages(by(READER))).toEqual(["/list-dir/secret/"]);
  expect(pages(by(MASTER, READER))).toEqual(
    pages({ by: "cluster", key: CLUSTER }).filter((each) => !["/downloading/", "/list-dir/"].includes(each)),
  );
  expect(pages({ by: "cluster", key: CLUSTER })).toHaveLength(6);
});

test("filters server-wide pages down to the directories that the user may read", () => {
  const { node } = closed();
  problem(node, "download /site/a", "its disk is full");
  problem(node, "upload-keys of secret", "none");
  problem(node, "configuration", "configs/secret.yaml is wrong");
  problem(node, "space in /srv/secret", "make room");
  problem(node, "key of 10.0.0.9:1", "it differs");
  problem(node, "network", "none is heard");
  const page = (proof: Proof, target: string) => {
    const shown = pageFor(node, proof, target);
    return shown === null ? null : statusPage(node, shown);
  };
  expect(pageFor(node, by(TEAM), "/status/")).toBe("/status/?only=site");
  expect(page(by(TEAM), "/status/")).toMatchObject({
    hostname: "n0",
    problems: [
      { about: "download /site/a", what: "its disk is full" },
      { about: "key of 10.0.0.9:1" },
      { about: "network" },
    ],
  });
  const wide = pageFor(node, by(READER, TEAM), "/configs/") ?? "";
  expect(Object.keys(statusPage(node, wide) ?? {})).toEqual(["secret", "site"]);
  const survey = ["/status/", "/peers/", "/configs/", "/downloading/", "/base-dirs/", "/cluster/configs/"];
  for (const target of survey) {
    expect(page(by(TEAM), target)).not.toBeNull();
    expect(JSON.stringify(page(by(TEAM), target))).not.toMatch(/secret|other[^_]/);
    expect(page(by(STRANGER), target)).toBeNull();
  }
  expect(page(by(TEAM), "/base-dirs/")).toHaveProperty(["/site"]);
  expect(page(by(READER), "/base-dirs/")).toEqual({});
  for (const target of ["/metrics", "/status/?only=secret", "/readable/?key=00", "/unknown/"])
    expect(pageFor(node, by(TEAM), target)).toBeNull();
});

test("hides other servers' directories from a user unless those servers grant read access", () => {
  const rig = closed("open");
  const paths = ["site", "shared", "hidden"].map((each) => `/${each}/a` as VPath);
  const image = imageOf(3);
  rig.gossip(1, { type: "ConfigSync", paths: ["/hidden", "/shared", "/site"] as VPath[] });
  rig.gossip(1, {
    ...NOTHING,
    inProgress: new Map(paths.map((path) => [path, { image, mask: 1, source: false, stalled: false }])),
    watching: paths,
    deleted: paths.map((path) => [path, image]),
    complete: new Map(paths.map((path) => [path, image])),
  });
  rig.feed({ kind: "security_changed", security: { mode: "closed", keys: [CLUSTER] } });
  const { node } = rig;
  const { pages } = statusPage(node, "/") as { readonly pages: readonly string[] };
  const naming = (name: string, proof: Proof, ...elsewhere: readonly string[]): readonly string[] =>
    pages.filter((page) =>
      JSON.stringify(statusPage(node, pageFor(node, proof, page, elsewhere) ?? "")).includes(name),
    );
  const ofCluster = naming("hidden", { by: "cluster", key: CLUSTER });
  expect(ofCluster).toHaveLength(7);
  const all = by(MASTER, READER);
  expect([naming("hidden", all, "shared"), naming("shared", all)]).toEqual([[], []]);
  expect(naming("shared", all, "shared")).toEqual(ofCluster);
  expect(naming("/site", by(READER), "site")).toEqual([]); // This server alone decides on its own directories.
  expect(questionFor(node, by(TEAM), "/cluster/dirs/")).toEqual({
    addresses: [addressOf(1)],
    target: `/readable/?key=${TEAM}`,
  });
  expect(questionFor(node, by(TEAM), "/status/")).toBeNull();
  expect(statusPage(node, `/readable/?key=${TEAM}&key=${READER}`)).toEqual({
    directories: ["secret", "site"],
  });
});

function openWith(rig: Rig, conn: number, proof?: Proof): ReturnType<Rig["feed"]> {
  const address = "10.9.9.9:40000" as Address;
  const proved = proof === undefined ? {} : { proof };
  return rig.feed({ kind: "conn_open", conn: conn as ConnId, address, side: "accepted", ...proved });
}

test("closes a connection without an authorised key and ignores its requests", () => {
  const rig = closed();
  const question: Request = { type: "GetIndexAt", path: pathOf("a") };
  for (const [conn, proof] of [[2], [4, by(STRANGER)]] as const) {
    expect(openWith(rig, conn, proof)).toEqual([{ kind: "close", conn }]);
    expect(rig.request(conn, 1, question)).toEqual([]);
  }
  openWith(rig, 6, by(TEAM));
  rig.request(6, 1, question);
  expect(rig.pending.at(-1)?.request.kind).toBe("read_index");
});

test("serves listings, indexes and blocks only to users who may read the directory", () => {
  const rig = closed();
  openWith(rig, 2, by(READER));
  const path = pathOf("a");
  const image = imageOf(1);
  const hash = "00".repeat(32) as never;
  const questions: readonly Request[] = [
    { type: "GetIndexAt", path },
    { type: "GetIndex", image, hint: path },
    { type: "GetBlock", hash, hint: { path, file: "/x", offset: 0 } },
    { type: "GetBlocks", image, path, blocks: [0] },
    { type: "GetSums", image, path, block: 0 },
    { type: "GetTimes", image, path, from: 0 },
    { type: "GetBaseDir", path: "/site" as VPath },
  ];
  const before = rig.pending.length;
  for (const [id, question] of questions.entries())
    expect(sentFrames(rig.request(2, id, question))).toEqual([
      { kind: "response", id, response: { type: "Error", text: "may_not_read" } },
    ]);
  expect(rig.pending).toHaveLength(before);
});

test("accepts an upload without read access, and reveals no hosts and watches no path without upload access", () => {
  const rig = closed();
  const upload = (conn: number, path: string): Request => ({
    type: "AppendDir",
    path: path as VPath,
    image: imageOf(2),
    timestamp: WALL,
    signatures: [new Uint8Array(64).fill(conn)],
  });
  openWith(rig, 2, by(TEAM));
  rig.request(2, 1, upload(2, "/secret/b"));
  rig.verify();
  expect(sentFrames(rig.done("put_promise"))).toMatchObject([{ id: 1, response: { accepted: true } }]);
  openWith(rig, 4, by(READER));
  expect(sentFrames(rig.request(4, 1, upload(4, "/secret/c")))).toEqual([
    {
      kind: "response",
      id: 1,
      response: { type: "AppendDir", accepted: false, reason: "signature_mismatch", hosts: new Map() },
    },
  ]);
  expect([...rig.node.receipts.paths.keys()]).toEqual(["/secret/b"]);
});
