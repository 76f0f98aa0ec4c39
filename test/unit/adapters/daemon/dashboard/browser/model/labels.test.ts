/**
 * Tests the labels that the dashboard derives from a server's responses: outcomes of changes, the encryption warning
 * and inline code.
 */
import { expect, test } from "vitest";
import {
  parseChanges,
  parseServersResponse,
} from "../../../../../../../adapters/daemon/dashboard/browser/model/response-parser.ts";
import { createClusterState } from "../../../../../../../adapters/daemon/dashboard/browser/model/cluster-state.ts";
import { splitInlineCode } from "../../../../../../../adapters/daemon/dashboard/browser/components/inline-code.ts";
import { summariseRecent } from "../../../../../../../adapters/daemon/dashboard/browser/model/recent-changes.ts";
import { encryptionWarning } from "../../../../../../../adapters/daemon/dashboard/browser/model/cluster-summary.ts";

const SOURCE = { address: "", directories: null, lastChange: 0 };

/** Builds change log entries from steps of the form `KIND IMAGE [REASON]`, oldest first. */
function parseHistory(steps: readonly string[], path = "/site/current"): readonly object[] {
  return steps.map((step) => {
    const [what, image, reason] = step.split(" ");
    return { path, what, image, reason };
  });
}

function numbered(entries: readonly object[]): ReturnType<typeof parseChanges> {
  const changes = entries.map((entry, index) => ({ ...entry, number: index + 1, at: index + 1 }));
  return parseChanges({ changes }, "");
}

function outcomesOf(entries: readonly object[]): readonly string[] {
  const cluster = createClusterState();
  cluster.takeChanges(SOURCE, numbered(entries));
  return cluster.changes.map(({ outcome }) => outcome).toReversed();
}

test.each([
  [["stored A", "stored B", "stored A"], "rolled back to"],
  [["stored A", "stored B", "stored C", "stored B", "stored A"], "rolled back to"],
  [["stored A", "stored B", "stored A", "stored B"], "deployed"],
  [["stored A", "stored A"], "deployed"],
  [["stored A", "given_up B check_refused", "stored A"], "deployed"],
  [["stored A", "stored B", "removed B", "stored A"], "deployed"],
  [["stored A", "removed A"], "removed"],
  [["stored A", "given_up B check_refused"], "rejected"],
  [["stored A", "given_up B no_source"], "aborted"],
])("given the change history %j, the dashboard labels the last change as %s", (steps, outcome) => {
  expect(outcomesOf(parseHistory(steps)).at(-1)).toBe(outcome);
});

test("the dashboard does not label a deployment as a rollback when the same image was earlier deployed to a different path", () => {
  const entries = [...parseHistory(["stored A", "stored B"]), ...parseHistory(["stored A"], "/site/next")];
  expect(outcomesOf(entries)).toEqual(["deployed", "deployed", "deployed"]);
});

test("the dashboard recognises a rollback even when the earlier changes are loaded after the rollback itself", () => {
  const changes = numbered(parseHistory(["stored A", "stored B", "given_up C check_refused", "stored A"]));
  const cluster = createClusterState();
  cluster.takeChanges(SOURCE, changes.slice(-1));
  cluster.takeChanges(SOURCE, changes);
  expect(summariseRecent(cluster.changes, 0).words).toBe(
    "1 path: 2 new versions, 1 rollback, 1 rejected version",
  );
});

test.each([
  [["open", "open"], "Traffic is not encrypted"],
  [["open", undefined], "Traffic is not encrypted"],
  [["closed", "mixed", "open"], "Unencrypted traffic is accepted by web2, web3"],
  [["closed", "closed"], ""],
])(
  "the dashboard shows the expected encryption warning, or none, when the servers are in the security modes %j",
  (modes, warning) => {
    const [self, ...others] = modes.map((mode, index) => ({
      hostname: `web${index + 1}`,
      run: `${index}`,
      mode,
    }));
    const servers = others.map((page) => ({ address: `${page.hostname}:1`, state: "answers", page }));
    const cluster = createClusterState();
    cluster.take(parseServersResponse({ self, servers }));
    expect(encryptionWarning(cluster.servers)).toBe(warning);
  },
);

test("marks text between backticks as code, and keeps a lone backtick and markup as text", () => {
  expect(splitInlineCode("`check` failed: <b>it`s</b>")).toEqual([
    { text: "check", isCode: true },
    { text: " failed: <b>it`s</b>", isCode: false },
  ]);
});
