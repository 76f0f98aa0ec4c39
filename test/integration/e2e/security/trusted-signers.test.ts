/**
 * With `--trusted-keys`, or once a key is revoked, no command signs that key's files again. `safe-defaults.test.ts` has the
 * default rule, for which the only server here accepts both keys.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { parsePublicKeys, printFingerprint } from "../../../../adapters/crypto/ssh-keys/public-keys.ts";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import type { ProcessResult } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import type { UploadKeyPair } from "../../../support/rig/server-processes.ts";

const PATH = "/site/current";

let rig: ClusterRig;
let other: UploadKeyPair;
let [file, ownKeyFile, fingerprint, line] = ["", "", "", ""];
let uploads = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.230");
  other = rig.newKey("mallory");
  rig.writeFiles(1, [1], { site: {} }, { masterKeys: [rig.publicKey, other.publicLine] });
  writeFileSync(join(rig.configOf(1), "server.yaml"), "keep-versions: 3\n");
  await rig.start(1);
  file = rig.path("home/.config/ciruela/trusted_keys");
  mkdirSync(dirname(file), { recursive: true });
  ownKeyFile = `${writeFileTree(rig.path("keys"), { "mine.pub": rig.publicKey })}/mine.pub`;
  fingerprint = printFingerprint(parsePublicKeys("", Buffer.from(other.publicLine)).keys[0] as PublicKey);
  line = `${rig.addressOf(1)}:${rig.port} /site ${other.publicLine.split(" ").slice(0, 2).join(" ")}`;
  writeFileSync(rig.path("local"), "changed");
});
afterAll(() => rig.close());

async function uploadBy({ file: key }: Pick<UploadKeyPair, "file">): Promise<void> {
  const source = writeFileTree(rig.path("source"), { price: `${++uploads}`, readme: "first" });
  const ended = await rig.client(["sync", "-i", key, "--replace", `${source}:${PATH}`, rig.addressOf(1)]);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
}
beforeEach(async () => {
  rmSync(file, { force: true });
  await uploadBy(other);
});

const servedFile = (name: string): string => readFileSync(join(rig.rootOf(1), "current", name), "utf8");
const editor = () => ({ CIRUELA_EDITOR: rig.script('printf changed > "$1"') });
const run = (command: string, ...more: readonly string[]): Promise<ProcessResult> => {
  const args = command.split(" ").map((word) => word.replace("LOCAL", rig.path("local")));
  const [name = "", ...rest] = args;
  return rig.client(rig.signed(name, ...rest, "-d", PATH, ...more, rig.addressOf(1)), editor());
};
const SILENT_SUCCESS = { status: 0, stderr: expect.not.stringMatching(/warning|trust/) };
const PUT = "put-file -s LOCAL -f /readme";
const untrustedKeyMessage = (): string =>
  `was signed by a key that you do not trust yet: ${fingerprint}, which the server calls "mallory"`;

test.each([
  [PUT, 3],
  ["edit -f /readme", 3],
  ["patch --put LOCAL:/readme", 65],
])(
  "%s fails on a version with an untrusted signer when --trusted-keys is given, and is silent without that flag",
  async (command, status) => {
    const refused = await run(command, "--trusted-keys", ownKeyFile, "--json");
    expect([refused.status, parseJsonRows(refused).at(-1)?.["reason"], servedFile("readme")]).toEqual([
      status,
      "not_signed",
      "first",
    ]);
    expect(parseJsonRows(refused).at(-1)?.["message"]).toContain(untrustedKeyMessage());
    expect(await run(command)).toMatchObject(SILENT_SUCCESS);
    expect([servedFile("readme"), existsSync(file)]).toEqual(["changed", false]);
  },
);

test.each(["rollback", "release retry --to IMAGE"])(
  "%s refuses to re-sign a version with an untrusted signer when --trusted-keys is given, and is silent without that flag",
  async (args) => {
    const image = parseJsonRows(await run("ls", "--json"))[0]?.["image"];
    const command = args.replace("IMAGE", String(image));
    const price = servedFile("price");
    await uploadBy(rig.key);
    const refused = await run(
      command,
      "--trusted-keys",
      ownKeyFile,
      ...(command === "rollback" ? ["--to", String(image)] : []),
    );
    expect([refused.status, servedFile("price")]).toEqual([3, `${uploads}`]);
    expect(refused.stderr).toMatch(/not_signed/);
    expect([await run(command), servedFile("price")]).toMatchObject([SILENT_SUCCESS, price]);
  },
);

test("with --trusted-keys, `history` and `diff` report that the current version has an untrusted signer, and `rollback` can replace it", async () => {
  await uploadBy(rig.key);
  const [image, price] = [
    String(parseJsonRows(await run("ls", "--json"))[0]?.["image"]),
    servedFile("price"),
  ];
  await uploadBy(other);
  const listed = await run("history", "--trusted-keys", ownKeyFile);
  expect(listed).toMatchObject({ status: 0, stdout: expect.not.stringContaining("present") });
  expect(listed.stderr).toMatch(/excludes the current version: .*mallory/);
  expect(await run("diff", "--trusted-keys", ownKeyFile)).toMatchObject({
    status: 65,
    stderr: expect.stringContaining(untrustedKeyMessage()),
  });
  expect(await run("rollback", "--to", image, "--trusted-keys", ownKeyFile)).toMatchObject({ status: 0 });
  expect(servedFile("price")).toBe(price);
});

test("`sync --canary` fails with --trusted-keys, and is silent without it, when its rollback target has an untrusted signer", async () => {
  const source = writeFileTree(rig.path("next"), { price: "next" });
  const args = ["--canary", "1,all", "--replace", `${source}:${PATH}`, rig.addressOf(1)];
  const refused = await rig.sync("--trusted-keys", ownKeyFile, ...args);
  expect(refused).toMatchObject({ status: 3, stderr: expect.stringContaining("not_signed") });
  expect(servedFile("price")).toBe(`${uploads}`);
  expect(await rig.sync(...args)).toMatchObject(SILENT_SUCCESS);
});

test("the unknown-signer warning stops once the suggested line is added to trusted_keys, but not if the line is malformed", async () => {
  writeFileSync(file, other.publicLine);
  expect((await run("ls")).stderr).toMatch(
    /trusted_keys:1:1: the line does not start[^]*by an untrusted key \(mallory, SHA256:/,
  );
  expect((await run("audit")).stdout).toContain("by an untrusted key (mallory, SHA256:");
  writeFileSync(file, line);
  expect((await run("ls")).stderr).not.toContain("untrusted");
  expect((await run("ls", "--trusted-keys", file)).stderr).toContain("remove the hosts and the path");
  expect((await run(PUT)).stderr).not.toContain("warning");
  rmSync(file);
  // The user's own key signed this version.
  expect((await run("patch --remove /readme")).stderr).not.toContain("warning");
});

test("does not trust a signature made after the key's expiry-time", async () => {
  const dated = (date: string): string => `expiry-time="${date}Z" ${other.publicLine}`;
  const keys = writeFileTree(rig.path("keys"), { past: dated("20200101"), future: dated("29990101") });
  const late = await run("cat -f /price", "--trusted-keys", `${keys}/past`);
  expect(late).toMatchObject({ status: 65, stdout: "", stderr: expect.stringContaining("expiry-time") });
  expect(await run("history", "--trusted-keys", `${keys}/past`)).toMatchObject({ status: 65 });
  expect(await run("cat -f /price", "--trusted-keys", `${keys}/future`)).toMatchObject({ status: 0 });
});

describe.runIf(canMount)("mount commit", () => {
  let mounts: FuseMounts;
  beforeAll(() => void (mounts = new FuseMounts(rig, PATH, [1])));
  afterAll(() => mounts.close());

  test("`mount commit` applies --trusted-keys to the version that its changes are based on, including after --redo", async () => {
    const change = (name: string): void => writeFileSync(mounts.at("m", `/${name}`), name);
    await mounts.mount("m", "--write", "--commit-only");
    change("one");
    expect(await mounts.control("end", "m")).toMatchObject({ status: 0 });
    await mounts.mount("m", "--write", "--commit-only");
    const refused = await mounts.control("commit", "m", "--trusted-keys", ownKeyFile);
    expect(refused).toMatchObject({
      status: 65,
      stderr: expect.stringMatching(/not_signed.*changes are kept/),
    });
    expect(await mounts.control("commit", "m")).toMatchObject(SILENT_SUCCESS);
    change("two");
    const own = await mounts.control("commit", "m", "--trusted-keys", ownKeyFile);
    expect(own).toMatchObject({ status: 0, stderr: expect.not.stringContaining("warning") });
    await uploadBy(other);
    change("three");
    expect(await mounts.control("commit", "m", "--redo", "--trusted-keys", ownKeyFile)).toMatchObject({
      status: 65,
    });
    expect(await mounts.control("commit", "m", "--redo")).toMatchObject(SILENT_SUCCESS);
    expect([servedFile("three"), await mounts.control("end", "m")]).toMatchObject(["three", { status: 0 }]);
  });
});

test.each(["ls", "history", PUT])(
  "%s explains that a key in --trusted-keys is ignored because a newline is missing before it",
  async (command) => {
    const keys = writeFileTree(rig.path("joined"), { keys: rig.publicKey.trim() + other.publicLine });
    const ended = await run(command, "--trusted-keys", `${keys}/keys`);
    expect(ended.stderr).toMatch(
      /do not trust yet.*keys:1:\d+: this key is ignored because there is no newline/,
    );
  },
);

test("`rollback --to` names the other path at which an image is deployed", async () => {
  const source = writeFileTree(rig.path("other"), { page: "other" });
  expect(await rig.sync("--replace", `${source}:/site/other`, rig.addressOf(1))).toMatchObject({ status: 0 });
  const [listed] = parseJsonRows(await rig.client(["ls", "--json", "-d", "/site/other", rig.addressOf(1)]));
  expect(await run("rollback", "--to", String(listed?.["image"]))).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("is not in the history of this path, but is deployed at /site/other"),
  });
});

test("no command signs the files of a revoked key again unless it names the version, also after a restart", async () => {
  const forged = String(parseJsonRows(await run("ls", "--json"))[0]?.["image"]);
  await rig.stop(1);
  writeFileSync(join(rig.configOf(1), "master.key"), rig.publicKey);
  await rig.start(1);
  const source = writeFileTree(rig.path("next"), { price: "next" });
  const refusals = await Promise.all([
    run(PUT, "--json"),
    run("edit -f /readme", "--json"),
    run("patch --remove /readme", "--json"),
    rig.sync("--json", "--canary", "1,all", "--replace", `${source}:${PATH}`, rig.addressOf(1)),
  ]);
  expect(refusals.map((each) => parseJsonRows(each).at(-1))).toMatchObject(
    [3, 3, 65, 3].map((status) => ({
      status,
      reason: "revoked_signer",
      message: expect.stringContaining(forged),
    })),
  );
  expect((await run("history")).stdout).toContain(`by mallory (${fingerprint}, revoked)`);
  const [status, statusJson, preview] = await Promise.all([
    rig.client(["status", rig.addressOf(1)]),
    run("status", "--json"),
    rig.sync("--dry-run", "--canary", "1,all", "--replace", `${source}:${PATH}`, rig.addressOf(1)),
  ]);
  expect(status.stdout).toMatch(/ complete {2}signed \S+\n$/);
  expect(status.stderr).toContain(`signed by a revoked key (mallory, ${fingerprint}) and may be forged`);
  expect(parseJsonRows(statusJson)).toContainEqual(
    expect.objectContaining({ reason: "revoked_live", path: PATH, image: forged, key_comment: "mallory" }),
  );
  expect(preview.status).toBe(3);
  expect(preview.stderr).toMatch(/error: the upload would fail: .*revoked_signer: /);
  expect(preview.stderr).toMatch(/: the upload would fail \(revoked_signer\); nothing was changed\n$/);
  expect(await run(PUT, "--old-image", forged)).toMatchObject({ status: 0 });
  expect((await run("status")).stderr).not.toContain("revoked");
  await uploadBy(rig.key);
  await uploadBy(rig.key);
  expect(await run("rollback", "--to", forged)).toMatchObject({
    status: 0,
    stderr: expect.stringContaining("the servers no longer accept"),
  });
});
