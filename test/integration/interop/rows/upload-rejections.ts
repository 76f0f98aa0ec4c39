/**
 * Interop rows for every reason that a server can give for rejecting an upload. Each is tested on both implementations,
 * with raw requests and through the client.
 */
import { existsSync } from "node:fs";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import type { ProcessResult } from "../../../support/rig/child-processes.ts";
import { parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { misconfigure, faultHandledByRow } from "../harness/faults.ts";
import { imageOf, type UploadKeyPair } from "../fixtures/reference-index.ts";
import { type RawUpload, RawClient } from "../harness/raw-client.ts";
import {
  type FeatureRequirement,
  type RowFault,
  type InteropRow,
  requiresOfServers,
} from "../harness/row.ts";
import type { DirectoryOptions } from "../../../support/rig/server-config.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue, expectSameJson } from "../harness/assertions.ts";

const PATH = "/site/current";
const [V1, V2, V3] = [sampleSite("one"), sampleSite("two"), sampleSite("three")];
const FIVE_MINUTES_MS = 300_000;

type UploadAttempt = {
  readonly type: "AppendDir" | "ReplaceDir";
  readonly offer: RawUpload;
};
type RejectionSpec = {
  readonly id: string;
  readonly title: string;
  readonly reason: string;
  readonly directories?: Record<string, DirectoryOptions>;
  /** Images that are committed on each server beforehand. */
  readonly before?: readonly (readonly [string, typeof V1])[];
  readonly attempts: (harness: InteropHarness) => readonly UploadAttempt[];
  /** Returns the `sync` arguments that provoke the same rejection, or null if the client cannot provoke it. */
  readonly syncArgs?: (harness: InteropHarness) => readonly string[] | null;
  readonly useUnknownKey?: boolean;
  readonly needs?: readonly FeatureRequirement[];
  readonly plant: RowFault;
};

const append = (path: string, content = V1, more: Partial<RawUpload> = {}): UploadAttempt => ({
  type: "AppendDir",
  offer: { path, content, ...more },
});
const replace = (path: string, content = V1, more: Partial<RawUpload> = {}): UploadAttempt => ({
  type: "ReplaceDir",
  offer: { path, content, ...more },
});

/** Builds a row with one isolated server of each implementation. A rejected upload must leave the disk unchanged. */
function rejectionRow({
  id,
  title,
  reason,
  directories,
  before = [],
  attempts,
  syncArgs,
  useUnknownKey = false,
  needs = [],
  plant,
}: RejectionSpec): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    needs,
    async run(harness) {
      harness.isolateServers();
      if (directories !== undefined) harness.setupAll((setup) => (setup.directories = { ...directories }));
      await harness.startAll();
      const key = useUnknownKey ? harness.unknownKey : harness.key;
      for (const node of harness.all) {
        for (const [path, content] of before) {
          await harness.upload("append", content, path, harness.hosts(node));
          await harness.waitForImage(path, content, [node]);
        }
      }
      await harness.checkpoint("there");
      for (const node of harness.all) {
        const stored = diskDigestsOf(harness, node);
        const client = await RawClient.connect(harness, node);
        for (const { type, offer } of attempts(harness)) {
          const found = await client.upload(type, { key, ...offer });
          expectSameJson(`${type} of ${offer.path} to server ${node}`, found, reason);
        }
        const clientArgs = syncArgs?.(harness) ?? null;
        if (clientArgs !== null) await checkRejectionViaClient(harness, node, clientArgs, key, reason);
        for (const [path, content] of before) await harness.waitForImage(path, content, [node]);
        if (!harness.isForeign(harness.setup(node).role))
          expectSameJson(`the disk of server ${node}`, diskDigestsOf(harness, node), stored);
      }
    },
    plant,
  };
}

/**
 * Returns digests of a server's images, states and indexes. It skips the other database files, such as counters, which
 * the server rewrites periodically.
 */
function diskDigestsOf(harness: InteropHarness, node: number): readonly string[] {
  const directories = [
    harness.rootOf(node),
    ...["signatures", "indexes"].map((name) => `${harness.dbOf(node)}/${name}`),
  ];
  return directories
    .filter((directory) => existsSync(directory))
    .map((directory) => digestTree(directory).digest);
}

/**
 * Checks a rejection through the client. Our client must also name the server and the keys that it tried, and keep
 * stdout empty without `--json`.
 */
async function checkRejectionViaClient(
  harness: InteropHarness,
  node: number,
  syncArgs: readonly string[],
  key: UploadKeyPair,
  reason: string,
): Promise<void> {
  const sync = async (...more: readonly string[]): Promise<ProcessResult> => {
    const ended = await harness.client(
      "sync",
      [...syncArgs, "-t", harness.isForeign("client") ? "5s" : "20s", ...more],
      harness.hosts(node),
      { key },
    ).ended;
    harness.expectStatus(ended, 3);
    return ended;
  };
  const { stdout, stderr } = await sync();
  expectTrue(`the client prints ${reason}`, `${stdout}${stderr}`.includes(reason));
  if (harness.isForeign("client")) return;
  expectSameJson("its stdout", stdout, "");
  const isNamed = stderr
    .split("\n")
    .some((line) => line.includes(reason) && line.includes(harness.addressOf(node)));
  expectTrue(`the client names the server: ${stderr}`, isNamed);
  if (key === harness.unknownKey)
    expectTrue("the client names the key", stderr.includes(key.publicLine.split(" ", 2).join(" ")));
  if (reason !== "dir_is_append_only") return; // The JSON output has the same shape for every reason.
  const rows = parseJsonRows(await sync("--json"));
  const rejected = rows.find(({ type }) => type === "rejected");
  expectSameJson(
    "its objects",
    [rejected?.["path"], rejected?.["reason"], rows.at(-1)?.["type"]],
    [PATH, reason, "result"],
  );
}

const unexpectedReason = (reason: string) => new RegExp(`expected "${reason}", found (?!"${reason}")`);
const configurationFault = (change: (harness: InteropHarness) => void, what: string, reason: string) =>
  misconfigure(what, change, unexpectedReason(reason));

export const REJECTION_ROWS: readonly InteropRow[] = [
  rejectionRow({
    id: "reject-no-config",
    title: "no_config: the base directory is not configured",
    reason: "no_config",
    attempts: () => [append("/nowhere/current"), replace("/nowhere/current"), append("/nowhere/too/deep")],
    syncArgs: (harness) =>
      harness.isForeign("client") ? null : ["--replace", `${harness.source(V1)}:/nowhere/current`],
    plant: configurationFault(
      (harness) => (harness.setup(2).directories = { site: {}, nowhere: {} }),
      "the base directory is configured",
      "no_config",
    ),
  }),
  rejectionRow({
    id: "reject-level",
    title: "config_level_mismatch: the path has the wrong depth",
    reason: "config_level_mismatch",
    attempts: () => [append("/site/too/deep"), replace("/site/too/deep")],
    syncArgs: (harness) => ["--append", `${harness.source(V1)}:/site/too/deep`],
    plant: configurationFault(
      (harness) => (harness.setup(1).directories = { site: { levels: 2 } }),
      "the base directory has that depth",
      "config_level_mismatch",
    ),
  }),
  rejectionRow({
    id: "reject-signature",
    title: "signature_mismatch: a key that the server does not have",
    reason: "signature_mismatch",
    attempts: () => [append(PATH), replace(PATH)],
    syncArgs: (harness) => ["--replace", `${harness.source(V1)}:${PATH}`],
    useUnknownKey: true,
    plant: {
      at: "there",
      what: "the key is in the file after all",
      act(harness) {
        harness.setup(1).masterKeys = [harness.key, harness.unknownKey];
        harness.writeConfig(1);
      },
      // Either message is possible, depending on when the server rereads the file.
      expectedError: /the client exited with status 0|expected "signature_mismatch", found null/,
    },
  }),
  rejectionRow({
    id: "reject-signature-of-other-path",
    title: "signature_mismatch: the signature is for a different path",
    reason: "signature_mismatch",
    attempts: (harness) => [append(PATH, V1, { signedPath: harness.faultInjected ? PATH : "/site/other" })],
    plant: faultHandledByRow(
      "there",
      "the signature is for this path",
      unexpectedReason("signature_mismatch"),
    ),
  }),
  rejectionRow({
    id: "reject-exists",
    title: "already_exists: an append over another image",
    reason: "already_exists",
    before: [[PATH, V1]],
    attempts: () => [append(PATH, V2)],
    syncArgs: (harness) => ["--append", `${harness.source(V2)}:${PATH}`],
    plant: {
      at: "there",
      what: "it has become the same image meanwhile",
      act: (harness) => harness.upload("replace", V2, PATH, harness.hosts(2)),
      expectedError: unexpectedReason("already_exists"),
    },
  }),
  rejectionRow({
    id: "reject-append-only",
    title: "dir_is_append_only: a replace in an append-only directory",
    reason: "dir_is_append_only",
    directories: { site: { appendOnly: true } },
    before: [[PATH, V1]],
    attempts: () => [replace(PATH, V2), replace("/site/new", V2)],
    syncArgs: (harness) => ["--replace", `${harness.source(V2)}:${PATH}`],
    plant: configurationFault(
      (harness) => (harness.setup(2).directories = { site: {} }),
      "one server's directory is not append-only",
      "dir_is_append_only",
    ),
  }),
  rejectionRow({
    id: "reject-other-than-old",
    title: "replace_doesnt_match_index: the current image is not the expected one",
    reason: "replace_doesnt_match_index",
    before: [[PATH, V1]],
    attempts: () => [replace(PATH, V2, { old: imageOf(V3).id })],
    syncArgs: (harness) => ["--replace", `${harness.source(V2)}:${PATH}:${imageOf(V3).id}`],
    plant: {
      at: "there",
      what: "it has become that image meanwhile",
      act: (harness) => harness.upload("replace", V3, PATH, harness.hosts(1)),
      expectedError: unexpectedReason("replace_doesnt_match_index"),
    },
  }),
  rejectionRow({
    id: "reject-nothing-to-match",
    title: "replace_doesnt_match_index: the path has no image",
    reason: "replace_doesnt_match_index",
    needs: requiresOfServers("old_image as a condition on an empty path"),
    attempts: () => [replace(PATH, V2, { old: imageOf(V1).id })],
    syncArgs: (harness) => ["--replace", `${harness.source(V2)}:${PATH}:${imageOf(V1).id}`],
    plant: {
      at: "there",
      what: "that image is there",
      act: (harness) => harness.upload("append", V1, PATH, harness.hosts(1)),
      expectedError: unexpectedReason("replace_doesnt_match_index"),
    },
  }),
  rejectionRow({
    id: "reject-older",
    title: "older_than_present: a replace signed earlier than the current version",
    reason: "older_than_present",
    needs: requiresOfServers("a comparison of timestamps"),
    before: [[PATH, V1]],
    attempts: (harness) => [
      replace(PATH, V2, { timestamp: harness.faultInjected ? Date.now() : 1_600_000_000_000 }),
    ],
    plant: faultHandledByRow("there", "it was signed now", unexpectedReason("older_than_present")),
  }),
  rejectionRow({
    id: "reject-future",
    title: "timestamp_in_future: a signature dated 15 minutes ahead",
    reason: "timestamp_in_future",
    needs: requiresOfServers("a limit on future timestamps"),
    attempts: (harness) => [
      append(PATH, V2, { timestamp: Date.now() + (harness.faultInjected ? 0 : 3 * FIVE_MINUTES_MS) }),
    ],
    plant: faultHandledByRow("there", "the timestamp is current", unexpectedReason("timestamp_in_future")),
  }),
  rejectionRow({
    id: "reject-reserved-name",
    title: "reserved_name: a name that 0.6.12 uses for its own files",
    reason: "reserved_name",
    needs: requiresOfServers("name validation"),
    attempts: (harness) =>
      (harness.faultInjected ? ["/site/x-new"] : ["/site/.x", "/site/x.new"]).map((path) => append(path)),
    plant: faultHandledByRow("there", "the name is not reserved", unexpectedReason("reserved_name")),
  }),
  rejectionRow({
    id: "reject-long-name",
    title: "name_too_long: a name too long to take the prefixes and suffixes of related files",
    reason: "name_too_long",
    needs: requiresOfServers("name validation"),
    attempts: (harness) => [append(`/site/${"n".repeat(harness.faultInjected ? 20 : 250)}`)],
    plant: faultHandledByRow("there", "the name is short", unexpectedReason("name_too_long")),
  }),
  {
    id: "reject-during-upload",
    title: "already_uploading_different_version: a different image is being downloaded",
    cluster: "so",
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      for (const node of harness.all) {
        const first = await RawClient.startStalledAppend(harness, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(harness, node);
        await harness.checkpoint("downloading");
        if (harness.faultInjected) await finish(harness, first, node);
        expectSameJson(
          `append to server ${node}`,
          await second.upload("AppendDir", { path: PATH, content: V2 }),
          "already_uploading_different_version",
        );
        await finish(harness, first, node);
      }
    },
    plant: faultHandledByRow(
      "downloading",
      "the first download has finished",
      unexpectedReason("already_uploading_different_version"),
    ),
  },
  {
    id: "reject-other-old-during-upload",
    title: "replace_doesnt_match_index: a different image is being downloaded",
    cluster: "so",
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      for (const node of harness.all) {
        const first = await RawClient.startStalledAppend(harness, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(harness, node);
        await harness.checkpoint("downloading");
        const old = imageOf(harness.faultInjected ? V1 : V3).id;
        expectSameJson(
          `replace at server ${node}`,
          await second.upload("ReplaceDir", { path: PATH, content: V2, old }),
          "replace_doesnt_match_index",
        );
        await finish(harness, first, node);
      }
    },
    plant: faultHandledByRow(
      "downloading",
      "the condition names that image",
      unexpectedReason("replace_doesnt_match_index"),
    ),
  },
  {
    id: "replace-during-upload",
    title: "a newer replace supersedes a download in progress",
    cluster: "so",
    needs: requiresOfServers("replaces that supersede a download"),
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      for (const node of harness.all) {
        await RawClient.startStalledAppend(harness, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(harness, node);
        await harness.checkpoint("downloading");
        if (harness.faultInjected) second.holdBlocks();
        expectSameJson("replace", await second.upload("ReplaceDir", { path: PATH, content: V2 }), null);
        await harness.waitForImage(PATH, V2, [node]);
      }
    },
    plant: faultHandledByRow("downloading", "the newer upload withholds its blocks", /server 1 has .*ENOENT/),
  },
];

async function finish(harness: InteropHarness, client: RawClient, node: number): Promise<void> {
  client.releaseBlocks();
  await harness.waitForImage(PATH, V1, [node]);
}
