/** Restoring a version with an accepted key must not hide that a key which is revoked later deployed it. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("a revocation covers versions that a failed canary or a rollback restored, but not files that were deployed again", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.229");
  onTestFinished(() => rig.close());
  const leaked = rig.newKey("leaked");
  rig.writeFiles(1, [1], { site: {} }, { masterKeys: [rig.publicKey, leaked.publicLine] });
  const after = rig.script('! grep -q broken "$CIRUELA_DIR/page"');
  writeFileSync(join(rig.configOf(1), "server.yaml"), `keep-versions: 5\nafter: [${after}]\n`);
  await rig.start(1);
  const host = rig.addressOf(1);
  const deploy = async (name: string, page: string, key = rig.keyFile) => {
    const source = writeFileTree(rig.path(`source-${name}`), { page });
    const steps = page === "broken" ? ["--canary", "1,all"] : [];
    const ended = await rig.client([
      "sync",
      "-i",
      key,
      ...steps,
      "--replace",
      `${source}:/site/${name}`,
      host,
    ]);
    expect(ended.status, ended.stderr).toBe(page === "broken" ? 3 : 0);
  };
  const rollBack = (name: string) => rig.client(rig.signed("rollback", "-d", `/site/${name}`, host));

  await deploy("canary", "good");
  await Promise.all(["canary", "manual", "rotated"].map((name) => deploy(name, "forged", leaked.file)));
  await Promise.all([deploy("manual", "newer"), deploy("rotated", "forged")]);
  await Promise.all([deploy("canary", "broken"), deploy("rotated", "broken")]);
  expect(await rollBack("manual")).toMatchObject({ status: 0 });
  await rig.stop(1);
  writeFileSync(join(rig.configOf(1), "master.key"), rig.publicKey);
  await rig.start(1);

  const warnings = parseJsonRows(await rig.client(["status", "--json", host])).filter(
    (row) => row["reason"] === "revoked_live",
  );
  expect(Object.fromEntries(warnings.map((row) => [row["path"], row["key_comment"]]))).toEqual({
    "/site/canary": "leaked",
    "/site/manual": "leaked",
  });
  const put = await rig.client(rig.signed("put-file", "-s", after, "-f", "/new", "-d", "/site/canary", host));
  expect(put).toMatchObject({ status: 3, stderr: expect.stringMatching(/revoked_signer: .*"leaked"/) });
  await deploy("canary", "trusted");
  expect((await rollBack("canary")).stderr).toMatch(
    /skipped \w+ because the servers no longer accept its key/,
  );
  expect(readFileSync(join(rig.rootOf(1), "canary/page"), "utf8")).toBe("good");
});
