/**
 * Tests when anti-entropy requests only the newest entries of a long listing, and when it requests the full listing.
 */
import { expect, test } from "vitest";
import { FEATURES, type Features } from "../../../../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../../../../kernel/core/features/handshake-header.ts";
import type { VPath } from "../../../../../../kernel/core/model/ids.ts";
import { encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import type { Listing } from "../../../../../../kernel/core/wire/signed-state.ts";
import { digestOfListing } from "../../../../../../kernel/core/wire/files/state-file.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  machineOf,
  EMPTY_GOSSIP,
  pathOf,
  type Rig,
  sentFrames,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";

const SITE = "/site" as VPath;
const entry = (name: string, timestamp: number): Listing[number] => [name, stateOf(imageOf(1), timestamp)];
/** The local listing, oldest entry first. */
const LOCAL_LISTING = Array.from({ length: 200 }, (_, at) =>
  entry(String(1_000 + at), START_WALL_MS - 1_000 + at),
);

function startRig(): Rig {
  const rig = createRig({ limits: { longListingEntries: 16 } });
  rig.start(LOCAL_LISTING.map(([name, state]) => foundImage(pathOf(name), state)));
  return rig;
}

/**
 * Gossips the digest of `all` from a peer and serves the resulting request. Returns which listing the server requested,
 * or null for none.
 */
function reconcileWith(rig: Rig, all: Listing, features: Features = FEATURES): "whole" | "newest" | null {
  const digest = digestOfListing(all);
  const before = rig.all.length;
  const message = { ...EMPTY_GOSSIP, baseDirs: new Map([[SITE, digest]]) };
  const bytes = encodePacket({ machine: machineOf(1), yourConfig: null, message, features });
  const effects = rig.feed({ kind: "datagram", from: addressOf(1), bytes });
  for (const each of effects)
    if (each.kind === "dial")
      rig.feed({ ...each, kind: "conn_open", side: "dialled", offer: formatFeaturesHeader(features) });
  for (const effect of rig.all.slice(before)) {
    const [frame] = sentFrames([effect]);
    if (effect.kind !== "send_frame" || frame?.kind !== "request" || frame.request.type !== "GetBaseDir")
      continue;
    const { part } = frame.request;
    const listing = part !== undefined && "newest" in part ? all.slice(-part.newest) : all;
    rig.respond(effect.conn, frame.id, {
      type: "GetBaseDir",
      configHash: digest,
      keepListHash: digest,
      listing,
    });
    return part === undefined ? "whole" : "newest";
  }
  return null;
}

function reconciledRig(features: Features = FEATURES): Rig {
  const rig = startRig();
  reconcileWith(rig, LOCAL_LISTING, features);
  return rig;
}

test("anti-entropy finds a peer's new upload by requesting only the newest entries of its listing, even after an idle hour", () => {
  const rig = reconciledRig();
  let all = LOCAL_LISTING;
  for (const name of ["a", "b"]) {
    all = [...all, entry(name, START_WALL_MS)];
    expect(reconcileWith(rig, all)).toBe("newest");
    rig.verify();
    rig.commit(imageOf(1));
    rig.wait(3_600_000);
  }
  expect(reconcileWith(rig, all)).toBeNull();
});

test("anti-entropy requests the full listing when the digests still differ two rounds after it fetched the newest entries", () => {
  const rig = reconciledRig();
  const all = [entry("0", 1), ...LOCAL_LISTING];
  expect([reconcileWith(rig, all), reconcileWith(rig, all), rig.verifies.length]).toEqual([
    "newest",
    null,
    0,
  ]);
  rig.wait(2_000);
  expect([reconcileWith(rig, all), rig.verifies.length]).toEqual(["whole", 1]);
});

test("anti-entropy requests the full listing after a minute from a peer whose digest keeps changing", () => {
  const rig = reconciledRig();
  const requests = Array.from({ length: 7 }, (_, at) => {
    rig.wait(10_000);
    return reconcileWith(rig, [entry("0", 1), ...LOCAL_LISTING.slice(at + 1)]);
  });
  expect([requests.indexOf("whole"), rig.verifies.length]).toEqual([6, 1]);
});

test.each([
  ["this release", FEATURES, 0],
  ["an older release", [], 8],
] as const)(
  "anti-entropy rarely requests the full listing from a peer that is still catching up and runs %s",
  (_, features, fullListings) => {
    const rig = reconciledRig(features);
    const requests = Array.from({ length: 150 }, (__, at) => {
      rig.wait(10);
      return reconcileWith(rig, LOCAL_LISTING.slice(-5 - at), features);
    });
    expect(requests.filter((each) => each === "whole")).toHaveLength(fullListings);
    rig.wait(200);
    reconcileWith(rig, [...LOCAL_LISTING.slice(-160), entry("a", START_WALL_MS)], features);
    expect(rig.verifies).toHaveLength(1);
  },
);
