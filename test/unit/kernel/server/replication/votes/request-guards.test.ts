/** Tests the checks that precede a vote request, and which senders count as peers. */
import { expect, test } from "vitest";
import { recordPeerSeen } from "../../../../../../kernel/gossip/peer-table.ts";
import { addressOf, createRig, machineOf, sentFrames } from "../../../node-rig.ts";
import { K1, securityOf } from "../../cluster/auth/fake-peer.ts";
import { PATH } from "./votes-rig.ts";

const READ = { kind: "read", attempt: null };
const pollBy = (sender) => ({ kind: "status", sender: machineOf(sender), machines: [], versions: [] });
const STATE = {
  token: "a".repeat(32),
  epoch: null,
  activeIn: null,
  needsImages: false,
  wasSelfListed: false,
  promised: null,
  accepted: null,
};

test.each([
  [{}, { isListed: true }],
  [{ operation: pollBy(1) }, { isListed: true }],
  [{ operation: pollBy(9) }, { isListed: false }],
  [{ operation: pollBy(9), host: 1 }, { isListed: true }],
  [{ path: "/site" }, { type: "Vote" }],
  [{ path: "/other/a" }, { text: "no_config" }],
  [{ offer: "hooks" }, { text: "unknown_message" }],
  [{ proof: { by: "user", keys: ["11".repeat(32)] } }, { text: "may_not_read" }],
])("takes vote requests from servers, and does not count a clone as a peer (%#)", (given, response) => {
  const {
    operation = READ,
    host = 9,
    path = PATH,
    offer = "votes",
    proof = { by: "cluster", key: K1 },
  } = given;
  const rig = createRig({ security: securityOf("closed") });
  rig.start([], { voting: ["site"] });
  rig.done("load_votes", { kind: "votes", state: STATE, records: [] });
  recordPeerSeen(rig.node.gossip.view, machineOf(1), rig.node.gossip.view.listed.get(addressOf(1)), 0);
  rig.feed({ kind: "conn_open", conn: 2, address: addressOf(host), side: "accepted", proof, offer });
  expect(sentFrames(rig.request(2, 1, { type: "Vote", path, epoch: null, operation }))).toMatchObject([
    { response },
  ]);
});
