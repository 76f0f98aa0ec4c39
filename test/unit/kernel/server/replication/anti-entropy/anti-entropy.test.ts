/** Tests the limits on listing requests, lag notices and queued offers. */
import { expect, test } from "vitest";
import {
  handlePeerDigest,
  parseBaseDirsPage,
  retryListingRequest,
} from "../../../../../../kernel/server/replication/anti-entropy/anti-entropy.ts";
import { ownDigest } from "../../../../../../kernel/server/replication/anti-entropy/digests.ts";
import {
  admitOffers,
  enqueueOffers,
  queueAnnouncedVersion,
} from "../../../../../../kernel/server/replication/anti-entropy/download-queue.ts";
import { listingKeyOf } from "../../../../../../kernel/server/state/replication/anti-entropy.ts";
import { addressOf } from "../../../node-rig.ts";
import { jsonOf, numberAt, numbersTo } from "../../cluster/module-rig.ts";
import { A, CLIENT, PATH, serverAfter, versionOf } from "../replication-rig.ts";

const DIGEST = "d".repeat(64);
const requestedPeers = (effects) =>
  effects.filter(({ mark }) => mark === "listing_asked").map(({ fields }) => numberAt(fields.address));
const admittedPaths = (node) => [...node.admission.uploads.values()].map(({ path }) => path);

test.each([
  [[1], [1, 1, 1]],
  [
    [1, 1, 2],
    [1, 2, 2],
  ],
  [
    [1, 2, 3, 4],
    [1, 2, 3],
  ],
])("requests a listing three times from the peers %j, and then starts again", (peers, expected) => {
  const { node, take } = serverAfter("start peers=4");
  for (const peer of peers) handlePeerDigest(node, "/site", DIGEST, addressOf(peer));
  handlePeerDigest(node, "/site", "e".repeat(64), addressOf(4));
  for (let count = 0; count < 4; count++) retryListingRequest(node, listingKeyOf("/site", DIGEST));
  expect(requestedPeers(take())).toEqual(expected);
  handlePeerDigest(node, "/site", DIGEST, addressOf(4));
  expect(requestedPeers(take())).toEqual([4]);
});

test("reconciles at most 64 base directories at once", () => {
  const { node, take } = serverAfter("start numLevels=2");
  for (const at of numbersTo(65)) handlePeerDigest(node, `/site/b${at}`, DIGEST, addressOf(1 + (at % 2)));
  expect(requestedPeers(take())).toHaveLength(64);
});

test("notifies a peer with our former digest once per second, until that digest expires", () => {
  const { node, run, at, take } = serverAfter("has a A@0; start containedMs=5s; gossip n1");
  const former = ownDigest(node, "/site");
  run("put a B@2");
  const effects = [500, 1_499, 1_500, 4_999, 5_000].map((ms) => {
    handlePeerDigest(at(ms), "/site", former, addressOf(1));
    return take()[0]?.kind;
  });
  expect(effects).toEqual(["send_datagram", undefined, "send_datagram", "send_datagram", "dial"]);
});

test("skips the malformed entries of a page of digests", () => {
  const page = { "/a": { hash: DIGEST }, b: { hash: DIGEST }, "/c": null, "/d": { hash: "x" }, "/e": {} };
  expect(parseBaseDirsPage(jsonOf(page))).toEqual([["/a", DIGEST]]);
});

test.each([
  ["from=n1 offer=follow", PATH, [PATH]],
  ["offer=follow", PATH, []],
  ["from=n1 offer=hooks", PATH, []],
  ["from=n1 offer=follow", "/site/a/b", []],
])("admits an announced version once, and only from a peer (%#)", (options, path, expected) => {
  const { node } = serverAfter(`start; connect c1 ${options}`);
  const announce = () => queueAnnouncedVersion(node, CLIENT, { path, ...versionOf(A, 0) });
  for (const action of [announce, announce, admitOffers, announce, admitOffers]) action(node);
  expect(admittedPaths(node)).toEqual(expected);
});

test.each([
  ["", {}, "abce"],
  ["downloadsInflightMax=2", {}, "abe"],
  ["pendingUploadsMax=4", {}, "ab"],
  ["", { isSignatureOnly: true }, "abcde"],
  ["", { version: versionOf(A, 0) }, "bcde"],
  ["", { version: { ...versionOf(A, 2), signatures: [] } }, "bcde"],
])(
  "admits the newest valid offers that have a slot, and one in each directory (%#)",
  (limits, first, names) => {
    const { node } = serverAfter(`start site web ${limits}`);
    const offers = [PATH, "/site/d", "/web/e", "/site/c", "/site/b"].map((path) => ({
      path,
      version: versionOf(A, 2),
      address: addressOf(1),
      key: "k",
      isSignatureOnly: false,
      ...(path === PATH && first),
    }));
    enqueueOffers(node.antiEntropy, offers);
    admitOffers(node);
    expect(
      admittedPaths(node)
        .map((path) => path.at(-1))
        .join(""),
    ).toBe(names);
  },
);
