/** Tests which retained versions survive the limit when they belong to releases or expire. */
import { expect, test } from "vitest";
import { putCommitted } from "../../../../../../kernel/reconciliation/catalog.ts";
import { enforceVersionLimits } from "../../../../../../kernel/server/releases/history/retained-versions.ts";
import { retainedAt, setRetainedVersions } from "../../../../../../kernel/server/state/releases/history.ts";
import { imageOf } from "../../../node-rig.ts";
import { apply, deployment, PATH, serverAfter, versionOf } from "../../records/records-rig.ts";

/** In `a a' b`, the second image is derived from release `a`. The versions are oldest first, and the last is live. */
test.each<[string, number, number[], number[]]>([
  ["a b c", 1, [], [1]],
  ["a a' b b'", 1, [], [2, 1, 0]],
  ["a a' b b'", 0, [], []],
  ["a a' a' b", 1, [], [2, 0]],
  ["a a' a b", 1, [], [2]],
  ["a a' a'", 1, [], [0]],
  ["a a b", 1, [1], [1, 0]],
  ["a a b", 1, [0, 1], [1]],
  ["a b c", 1, [1], [1]],
  ["a b c", 1, [1, 2], [1, 0]],
  ["a b c", 0, [1, 2], []],
])(
  "of the versions %s with keep-versions %i, where %j expire, retains %j",
  (history, keepVersions, expiring, kept) => {
    const node = serverAfter(
      "start",
      { keepVersions },
      ...expiring.map((at) => deployment(imageOf(at), 1_000 * at, { expires: 1e6 })),
    );
    const versions = history.split(" ").map((name, at) => ({
      ...versionOf(imageOf(at), 1_000 * at),
      signatures: [new Uint8Array(64)],
      release: { id: imageOf(name.charCodeAt(0)), isDerived: name.endsWith("'") },
    }));
    putCommitted(node.catalog, PATH, versions.pop()!);
    const directory = node.config.directories[0]!;
    setRetainedVersions(
      node.history,
      PATH,
      versions
        .toReversed()
        .map((version) => ({ version, directory, stage: version.image, isTakenBack: false })),
    );
    enforceVersionLimits(apply(node, 60_000));
    expect(retainedAt(node.history, PATH).map(({ version }) => version.image)).toEqual(kept.map(imageOf));
  },
);
