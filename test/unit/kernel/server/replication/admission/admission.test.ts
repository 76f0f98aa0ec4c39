/** Tests the limits of admission, its search for the signing key, and its checks after each wait. */
import { expect, test } from "vitest";
import {
  handleVerifyResult,
  receiveUpload,
} from "../../../../../../kernel/server/replication/admission/admission.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { A, PATH, serverAfter, versionOf } from "../replication-rig.ts";

test.each([
  ["repeat 16: upload v% A@0 verify=false", []],
  ["repeat 17: upload v% A@0 verify=false", ["busy"]],
  ["repeat 2: upload a A@%", []],
  ["repeat 3: upload a A@%", ["busy"]],
  ["upload a A@0 verify=false; keys 2; done verify", ["signature_mismatch"]],
  ["upload a A@0 verify=false; config other; done verify", ["no_config"]],
  ["upload a A@0; config other; done put_promise", ["no_config"]],
])("rejects an upload beyond a limit, or after its key or directory was removed: %s", (commands, reasons) => {
  const { lines } = createStory("start pendingUploadsMax=16; watch log:upload_refused=reason", commands);
  expect(lines.map((line) => /reason=(\w+)/.exec(line)[1])).toEqual(reasons);
});

test("tries keys in growing batches, and the most recent signer first", () => {
  const { node, take } = serverAfter("start; keys 1 2 3 4 5 6 7");
  const batchesUntil = (signer, at) => {
    receiveUpload(node, {
      sender: { kind: "peer", address: null, listing: "k" },
      path: PATH + at,
      mode: "replace",
      version: versionOf(A, 0),
    });
    const batches = [];
    for (let [effect] = take(); effect?.kind === "verify"; [effect] = take()) {
      const keys = effect.checks.map(({ publicKey }) => publicKey[0] % 16);
      batches.push(keys.join(""));
      handleVerifyResult(
        node,
        at + 1,
        keys.map((key) => key === signer),
      );
    }
    return batches.join(" ");
  };
  expect([3, 3, 7, 9].map(batchesUntil)).toEqual(["1 2345", "3", "3 1245 67", "7 3124 56"]);
});
