/** Tests which parts of a status page a user of a closed cluster sees, and which servers are queried for permission. */
import { expect, test } from "vitest";
import type { AuthProof } from "../../../../../../kernel/boundary/security-mode.ts";
import type { VPath } from "../../../../../../kernel/core/model/ids.ts";
import {
  renderFilteredPage,
  restrictTarget,
} from "../../../../../../kernel/server/cluster/auth/page-filter.ts";
import { authorisationQueryFor } from "../../../../../../kernel/server/cluster/auth/remote-authorisation.ts";
import type { PublicKey } from "../../../../../../kernel/signatures/public-key.ts";
import { addressOf } from "../../../node-rig.ts";
import { K2, securityOf } from "./fake-peer.ts";
import { createModuleRig } from "../module-rig.ts";

const [BOTH, VISIBLE] = [{ "/site/a": 1, "/secret/a": 2 }, { "/site/a": 1 }];
const rowsOf = (path: string): unknown[] => [path, [path, "image"], { path }];
const ROWS = [...rowsOf("/secret/a"), ...rowsOf("/site/a"), null, 7, {}];
const PROBLEMS = ["network", "key of n1", "connections of n1", "refused connections", "download /site/a"].map(
  (about) => ({
    about,
  }),
);
const USER: AuthProof = { by: "user", keys: ["aa", "bb"] as PublicKey[] };

test.each([
  ["/base-dirs/", BOTH, VISIBLE],
  ["/base-dirs/", null, null],
  ["/metrics", BOTH, null],
  ["/deleted/", ROWS, rowsOf("/site/a")],
  ["/paths/", { ...BOTH, later: 1 }, { ...VISIBLE, later: 1 }],
  ["/cluster/downloading/", { n1: BOTH, n2: null }, { n1: VISIBLE, n2: {} }],
  ["/status/", { run: 1, security: 2 }, { run: 1 }],
  [
    "/status/",
    { problems: [null, { about: "modes" }, { about: "download /secret/a" }, ...PROBLEMS] },
    { problems: PROBLEMS },
  ],
  ["/servers/", { self: { directories: ["secret", "site"] } }, { self: { directories: ["site"] } }],
  [
    "/servers/",
    { servers: [null, { page: { paths: BOTH } }] },
    { servers: [null, { page: { paths: VISIBLE } }] },
  ],
])("keeps only the allowed fields and readable directories of %s (%#)", (path, page, expected) => {
  expect(renderFilteredPage(`${path}?only=site`, () => page)).toStrictEqual(expected);
});

test.each([
  ["/paths/", ["a&b", "c"], "/paths/?only=a%26b&only=c"],
  ["/status/?x&only=secret", ["a"], "/status/?only=a&asked=x%26only%3Dsecret"],
  ["/status/?only=secret", ["a"], null],
  ["/status/", [], null],
  ["/metrics", ["a"], null],
])("restricts %s to the directories %j as %s", (target, keys, expected) => {
  expect(restrictTarget(target, keys)).toBe(expected);
});

test.each([
  ["closed", USER, "/paths/", [4, 1, 3, 2]],
  ["closed", USER, "/status/", null],
  ["closed", { by: "cluster", key: K2 }, "/paths/", null],
  ["mixed", USER, "/paths/", null],
] as const)(
  "queries one recent peer per foreign directory first: %s, %j, %s",
  (mode, proof, target, peers) => {
    const { node, at, see } = createModuleRig({ peers: 5, security: securityOf(mode) });
    expect(authorisationQueryFor(node, proof, target)).toBeNull();
    for (const [nth, paths] of [["/a", "/b"], ["/a"], ["/a"], ["/a"], ["/site"]].entries()) {
      at(nth);
      see(nth + 1).configs = new Set(paths as VPath[]);
    }
    expect(authorisationQueryFor(node, proof, target)).toEqual(
      peers && { addresses: peers.map(addressOf), target: "/readable/?key=aa&key=bb" },
    );
  },
);

test("shows drift to a restricted user, but not the errors in configuration files", () => {
  const [missed, from] = [{ about: "applied configuration" }, ["10.0.0.4:24783"]];
  const page = { problems: [missed, { about: "configuration" }], datagrams_refused: { unlisted: 5, from } };
  expect(renderFilteredPage("/status/?only=site", () => page)).toEqual({
    problems: [missed],
    datagrams_refused: { from },
  });
});
