import { expect, test } from "vitest";
import { waitForEpoch } from "../../../../../../kernel/server/state/replication/epoch-announcements.ts";
import { addressOf } from "../../../node-rig.ts";
import { PATH } from "../../replication/replication-rig.ts";

const STORED = { stored: { epoch: {} } };
const peer = (host) => ({ kind: "peer", address: host && addressOf(host) });

test.each([
  [{}, peer(1), true, true],
  [{}, peer(2), false, false],
  [STORED, peer(2), true, false],
  [STORED, peer(null), false, false],
  [STORED, { kind: "client" }, false, false],
  [{ hasDurableEpoch: true }, peer(1), false, false],
  [{ diskError: "io" }, peer(1), false, true],
])("a peer's version waits until the first epoch is durable (%#)", (fields, sender, waits, isAdopted) => {
  const announcement = { hasVersion: false };
  const directory = { diskError: null, announcements: new Map([["10.0.0.1", announcement]]), ...fields };
  const votes = { isDirty: false, directories: new Map([["site", directory]]) };
  expect(waitForEpoch({ votes }, { sender, path: PATH })).toBe(waits);
  expect([announcement.hasVersion, votes.isDirty]).toEqual([isAdopted, isAdopted]);
});
