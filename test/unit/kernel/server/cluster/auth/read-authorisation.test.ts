/** Tests read and upload authorisation for users and servers in a closed cluster. */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS, type ExpiringKey } from "../../../../../../kernel/boundary/config.ts";
import type { Address, ConnId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import type { KeyId, AuthProof, SecurityMode } from "../../../../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../../../../kernel/signatures/public-key.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { authorisationQueryFor } from "../../../../../../kernel/server/cluster/auth/remote-authorisation.ts";
import {
  mayConnect,
  mayRead,
  mayUploadTo,
  authorisePageRequest,
} from "../../../../../../kernel/server/cluster/auth/read-authorisation.ts";
import type { Request } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import {
  addressOf,
  createRig,
  directoryOf,
  foundImage,
  imageOf,
  EMPTY_GOSSIP,
  pathOf,
  type Rig,
  sentFrames,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";

const key = (number: number): PublicKey => number.toString(16).padStart(64, "0") as PublicKey;
const MASTER = key(1);
const TEAM = key(2);
const READER = key(3);
const UNKNOWN_KEY = key(4);
const EXPIRED = key(5);
const RETIRED = key(6);
const UNEXPIRED = key(7);

const CLUSTER = "SHA256:x" as KeyId;
const userProof = (...keys: readonly PublicKey[]): AuthProof => ({ by: "user", keys });
const expiringKey = (of: PublicKey, overrides: Partial<ExpiringKey>): ExpiringKey => ({
  key: of,
  until: START_WALL_MS + 1_000_000,
  name: "team",
  uploads: true,
  ...overrides,
});

/**
 * Returns a server with three directories. The team may upload to `site` and `secret`; `site` is readable by its
 * uploaders, and `secret` only by its download keys.
 */
function serverWithKeys(mode: SecurityMode = "closed"): Rig {
  const rig = createRig({ keys: ["other", "secret", "site"] });
  rig.start([foundImage(pathOf("a"), stateOf(imageOf(1), START_WALL_MS))]);
  const keys = {
    master: [MASTER],
    named: new Map([
      ["team", [TEAM]],
      ["readers", [READER]],
    ]),
    ending: [
      expiringKey(EXPIRED, { until: START_WALL_MS - 1 }),
      expiringKey(RETIRED, { uploads: false }),
      expiringKey(UNEXPIRED, { name: "team" }),
    ],
  };
  rig.feed({ kind: "keys_changed", keys });
  const directories = [
    directoryOf("other"),
    directoryOf("secret", { uploadKeys: ["team"], downloadKeys: ["readers"] }),
    directoryOf("site", { uploadKeys: ["team"] }),
  ];
  rig.feed({ kind: "config_changed", directories, settings: DEFAULT_SETTINGS });
  rig.feed({ kind: "security_changed", security: { mode, keys: [CLUSTER] } });
  return rig;
}

function rights({ node }: Rig, proof: AuthProof | null): string {
  const can = (directory: string): string => {
    const path = `/${directory}/a` as VPath;
    return `${mayRead(node, proof, path) ? "r" : "-"}${mayUploadTo(node, proof, path) ? "w" : "-"}`;
  };
  return [mayConnect(node, proof) ? "open" : "shut", can("other"), can("secret"), can("site")].join(" ");
}

test.each<readonly [string, AuthProof | null, string]>([
  ["an unauthenticated connection", null, "shut -- -- --"],
  ["an unknown key", userProof(UNKNOWN_KEY), "shut -- -- --"],
  ["a user without keys", userProof(), "shut -- -- --"],
  ["a server", { by: "cluster", key: CLUSTER }, "open rw rw rw"],
  ["a master key", userProof(MASTER), "open rw -w rw"],
  ["a key in upload-keys", userProof(TEAM), "open -- -w rw"],
  ["a key in download-keys", userProof(READER), "open -- r- --"],
  ["a user with both keys", userProof(UNKNOWN_KEY, TEAM, READER), "open -- rw rw"],
  ["an expired key", userProof(EXPIRED), "shut -- -- --"],
  ["a retired key", userProof(RETIRED), "shut -- -- --"],
  ["a key that has not expired yet", userProof(UNEXPIRED), "open -- -w rw"],
])("a closed-mode server grants the expected read and upload rights to %s", (_, proof, expected) => {
  expect(rights(serverWithKeys(), proof)).toBe(expected);
});

test.each(["open", "mixed"] as const)("allows everything without authentication in %s mode", (mode) => {
  const rig = serverWithKeys(mode);
  expect(rights(rig, null)).toBe("open rw rw rw");
  expect(authorisePageRequest(rig.node, null, "/status/")).toBe("/status/");
});

test("a user needs read access to every directory for the unfiltered `/status/` page, and only servers get the other pages unfiltered", () => {
  const { node } = serverWithKeys();
  const pages = (proof: AuthProof | null): readonly string[] =>
    [
      "/status/",
      "/downloading/",
      "/list-dir/site",
      "/list-dir/secret/",
      "/list-dir/%73ite",
      "/list-dir/",
    ].filter((target) => authorisePageRequest(node, proof, target) === target);
  expect(pages(null)).toEqual([]);
  expect(pages(userProof(UNKNOWN_KEY))).toEqual([]);
  expect(pages(userProof(TEAM))).toEqual(["/list-dir/site", "/list-dir/%73ite"]);
  expect(pages(userProof(READER))).toEqual(["/list-dir/secret/"]);
  expect(pages(userProof(MASTER, READER))).toEqual(
    pages({ by: "cluster", key: CLUSTER }).filter((each) => !["/downloading/", "/list-dir/"].includes(each)),
  );
  expect(pages({ by: "cluster", key: CLUSTER })).toHaveLength(6);
});

test("filters server-wide pages down to the directories that the user may read", () => {
  const { node } = serverWithKeys();
  setProblem(node, "download /site/a", problemSaying("its disk is full"));
  setProblem(node, "upload-keys of secret", problemSaying("none"));
  setProblem(node, "configuration", problemSaying("configs/secret.yaml is wrong"));
  setProblem(node, "space in /srv/secret", problemSaying("free some space"));
  setProblem(node, "key of 10.0.0.9:1", problemSaying("it differs"));
  setProblem(node, "network", problemSaying("none is heard"));
  const page = (proof: AuthProof, target: string) => {
    const filtered = authorisePageRequest(node, proof, target);
    return filtered === null ? null : statusPage(node, filtered);
  };
  expect(authorisePageRequest(node, userProof(TEAM), "/status/")).toBe("/status/?only=site");
  expect(page(userProof(TEAM), "/status/")).toMatchObject({
    hostname: "n0",
    problems: [
      { about: "download /site/a", what: "its disk is full" },
      { about: "key of 10.0.0.9:1" },
      { about: "network" },
    ],
  });
  const wide = authorisePageRequest(node, userProof(READER, TEAM), "/configs/") ?? "";
  expect(Object.keys(statusPage(node, wide) ?? {})).toEqual(["secret", "site"]);
  const survey = ["/status/", "/peers/", "/configs/", "/downloading/", "/base-dirs/", "/cluster/configs/"];
  for (const target of survey) {
    expect(page(userProof(TEAM), target)).not.toBeNull();
    // A deployer may see the settings of its directories.
    const hidden = target.endsWith("/configs/") ? /other[^_]/ : /secret|other[^_]/;
    expect(JSON.stringify(page(userProof(TEAM), target))).not.toMatch(hidden);
    expect(page(userProof(UNKNOWN_KEY), target)).toBeNull();
  }
  expect(page(userProof(TEAM), "/base-dirs/")).toHaveProperty(["/site"]);
  expect(page(userProof(READER), "/base-dirs/")).toEqual({});
  for (const target of ["/metrics", "/status/?only=secret", "/readable/?key=00", "/unknown/"])
    expect(authorisePageRequest(node, userProof(TEAM), target)).toBeNull();
});

test("`/diagnostics/` shows a user only the directories that the user may read or deploy to, with their valid keys", () => {
  const { node } = serverWithKeys();
  const directoriesFor = (proof: AuthProof): unknown => {
    const target = authorisePageRequest(node, proof, "/diagnostics/");
    return target === null ? null : (statusPage(node, target) as { directories: unknown }).directories;
  };
  const directory = expect.objectContaining({ deploy_keys: [MASTER, TEAM, UNEXPIRED] });
  expect(directoriesFor(userProof(TEAM))).toEqual({ secret: directory, site: directory });
  expect(directoriesFor(userProof(READER))).toEqual({ secret: directory });
  for (const each of [UNKNOWN_KEY, EXPIRED, RETIRED]) expect(directoriesFor(userProof(each))).toBeNull();
  expect(authorisePageRequest(node, userProof(READER), "/diagnostics/?only=other")).toBeNull();
});

test("hides other servers' directories from a user unless those servers grant read access", () => {
  const rig = serverWithKeys("open");
  const paths = ["site", "shared", "hidden"].map((each) => `/${each}/a` as VPath);
  const image = imageOf(3);
  rig.gossip(1, { type: "ConfigSync", paths: ["/hidden", "/shared", "/site"] as VPath[] });
  rig.gossip(1, {
    ...EMPTY_GOSSIP,
    inProgress: new Map(paths.map((path) => [path, { image, mask: 1, source: false, stalled: false }])),
    watching: paths,
    deleted: paths.map((path) => [path, image]),
    complete: new Map(paths.map((path) => [path, image])),
  });
  rig.feed({ kind: "security_changed", security: { mode: "closed", keys: [CLUSTER] } });
  const { node } = rig;
  const { pages } = statusPage(node, "/") as { readonly pages: readonly string[] };
  const pagesMentioning = (
    name: string,
    proof: AuthProof,
    ...elsewhere: readonly string[]
  ): readonly string[] =>
    pages.filter((page) =>
      JSON.stringify(statusPage(node, authorisePageRequest(node, proof, page, elsewhere) ?? "")).includes(
        name,
      ),
    );
  const ofCluster = pagesMentioning("hidden", { by: "cluster", key: CLUSTER });
  expect(ofCluster).toHaveLength(7);
  const all = userProof(MASTER, READER);
  expect([pagesMentioning("hidden", all, "shared"), pagesMentioning("shared", all)]).toEqual([[], []]);
  expect(pagesMentioning("shared", all, "shared")).toEqual(ofCluster);
  expect(pagesMentioning("/site", userProof(READER), "site")).toEqual([]); // This server alone decides on its own directories.
  expect(authorisationQueryFor(node, userProof(TEAM), "/cluster/dirs/")).toEqual({
    addresses: [addressOf(1)],
    target: `/readable/?key=${TEAM}`,
  });
  expect(authorisationQueryFor(node, userProof(TEAM), "/status/")).toBeNull();
  expect(statusPage(node, `/readable/?key=${TEAM}&key=${READER}`)).toEqual({
    directories: ["secret", "site"],
  });
});

function openWith(rig: Rig, conn: number, proof?: AuthProof): ReturnType<Rig["feed"]> {
  const address = "10.9.9.9:40000" as Address;
  const credentials = proof === undefined ? {} : { proof };
  return rig.feed({ kind: "conn_open", conn: conn as ConnId, address, side: "accepted", ...credentials });
}

test("closes a connection without an authorised key and ignores its requests", () => {
  const rig = serverWithKeys();
  const request: Request = { type: "GetIndexAt", path: pathOf("a") };
  for (const [conn, proof] of [[2], [4, userProof(UNKNOWN_KEY)]] as const) {
    expect(openWith(rig, conn, proof)).toEqual([{ kind: "close", conn }]);
    expect(rig.request(conn, 1, request)).toEqual([]);
  }
  openWith(rig, 6, userProof(TEAM));
  rig.request(6, 1, request);
  expect(rig.pending.at(-1)?.request.kind).toBe("read_index");
});

test("serves listings, indexes and blocks only to users who may read the directory", () => {
  const rig = serverWithKeys();
  openWith(rig, 2, userProof(READER));
  const path = pathOf("a");
  const image = imageOf(1);
  const hash = "00".repeat(32) as never;
  const requests: readonly Request[] = [
    { type: "GetIndexAt", path },
    { type: "GetIndex", image, hint: path },
    { type: "GetBlock", hash, hint: { path, file: "/x", offset: 0 } },
    { type: "GetBlocks", image, path, blocks: [0] },
    { type: "GetSums", image, path, block: 0 },
    { type: "GetTimes", image, path, from: 0 },
    { type: "GetBaseDir", path: "/site" as VPath },
  ];
  const before = rig.pending.length;
  for (const [id, request] of requests.entries())
    expect(sentFrames(rig.request(2, id, request))).toEqual([
      { kind: "response", id, response: { type: "Error", text: "may_not_read" } },
    ]);
  expect(rig.pending).toHaveLength(before);
});

test("a key that may only deploy gets its confirmation and the live record, but no index, listing or history", () => {
  const rig = serverWithKeys();
  const isAllowed = (target: string): boolean =>
    authorisePageRequest(rig.node, userProof(TEAM), target) !== null;
  const targets = [
    "/confirmation/secret/a/",
    "/confirmation/other/a/",
    "/history/secret/a/",
    "/log/secret/a/",
  ];
  expect(targets.filter(isAllowed)).toEqual(["/confirmation/secret/a/"]);
  expect(authorisePageRequest(rig.node, userProof(TEAM), "/newest/?path=/secret/a")).toMatch(
    /only=secret&only=site&asked/,
  );
  // Without the feature that defines `idOnly`, the response would be the whole index.
  openWith(rig, 2, userProof(TEAM));
  expect(
    sentFrames(rig.request(2, 1, { type: "GetIndexAt", path: "/secret/a" as VPath, idOnly: true })),
  ).toMatchObject([{ response: { text: "may_not_read" } }]);
});

test("a user with only upload access can upload, and a user without it learns no host names and gets no receipts", () => {
  const rig = serverWithKeys();
  const upload = (conn: number, path: string): Request => ({
    type: "AppendDir",
    path: path as VPath,
    image: imageOf(2),
    timestamp: START_WALL_MS,
    signatures: [new Uint8Array(64).fill(conn)],
  });
  openWith(rig, 2, userProof(TEAM));
  rig.request(2, 1, upload(2, "/secret/b"));
  rig.verify();
  expect(sentFrames(rig.done("put_promise"))).toMatchObject([{ id: 1, response: { accepted: true } }]);
  openWith(rig, 4, userProof(READER));
  expect(sentFrames(rig.request(4, 1, upload(4, "/secret/c")))).toEqual([
    {
      kind: "response",
      id: 1,
      response: { type: "AppendDir", accepted: false, reason: "signature_mismatch", hosts: new Map() },
    },
  ]);
  expect([...rig.node.receipts.paths.keys()]).toEqual(["/secret/b"]);
});
