/** Access control for the status pages of closed servers, for user keys and for named page tokens. */
import { generateKeyPairSync, sign } from "node:crypto";
import { appendFileSync, existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import type { TLSSocket } from "node:tls";
import { afterAll, beforeAll, expect, test } from "vitest";
import { printPublicKey } from "../../../../adapters/crypto/ssh-keys/public-keys.ts";
import { connectTls } from "../../../../adapters/net/tls/connect.ts";
import {
  keyingMaterialOf,
  PROOF_HEADER,
  proofPayload,
  userProof,
} from "../../../../adapters/crypto/auth/proof-header.ts";
import type { Address } from "../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
import { spawnProcess, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

const pair = generateKeyPairSync("ed25519");
const USER = Buffer.from(pair.publicKey.export({ format: "jwk" }).x ?? "", "base64url").toString(
  "hex",
) as PublicKey;

let rig: ClusterRig;
/** The user may read everything on server 1. On server 2, the user may read `shared` but not `secret`. */
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.186");
  const keys = { masterKeys: [rig.publicKey], namedKeys: { team: [printPublicKey(USER)] } };
  const teamConfig = { more: "upload-keys: [team]\n" };
  rig.writeFiles(1, [1, 2], { site: teamConfig }, keys);
  rig.writeFiles(2, [1, 2], { site: teamConfig, shared: teamConfig, secret: {} }, keys);
  for (const each of [1, 2]) configureClosedMode(rig.configOf(each));
  await Promise.all([rig.start(1), rig.start(2)]);
  const source = writeFileTree(rig.path("source"), { file: "text" });
  const targets = ["shared", "secret"].flatMap((key) => ["--append", `${source}:/${key}/a`]);
  const sent = await rig.sync("--cluster", TEST_CLUSTER_KEY.id, ...targets, rig.addressOf(2));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

type HeaderFactory = (session: TLSSocket) => Readonly<Record<string, string>>;
const asUser: HeaderFactory = (session) => {
  const signature = sign(null, proofPayload(keyingMaterialOf(session)), pair.privateKey);
  return { [PROOF_HEADER]: userProof([{ publicKey: USER, signature }]) };
};
const withToken =
  (token: string): HeaderFactory =>
  () => ({ authorization: `Bearer ${token}` });

/** Requests a page from server 1 over TLS and returns `STATUS BODY`. */
async function get(path: string, headers: HeaderFactory): Promise<string> {
  const address = `${rig.addressOf(1)}:${rig.port}` as Address;
  const { socket } = await connectTls({ address, localAddress: undefined });
  return new Promise((done, failed) => {
    request({ path, headers: headers(socket), createConnection: () => socket }, (response) => {
      let text = `${response.statusCode} `;
      response.on("data", (part: Buffer) => (text += part.toString()));
      response.on("end", () => done(text));
    })
      .on("error", failed)
      .end();
  });
}

test("status pages show another server's base directory only to users whose key may read it on that server", async () => {
  const from = `from=${rig.addressOf(2)}:${rig.port}`;
  const relayed = [`/paths/?${from}`, `/changes/?${from}`, "/servers/?path=/secret/a&path=/shared/a"];
  await Promise.all(
    ["/cluster/dirs/", "/cluster/configs/", ...relayed].map(async (path) => {
      await until(`the token sees all on ${path}`, async () =>
        (await rig.fetchPage(1, path)).body.includes("secret"),
      );
      let page = "";
      await until(`the user sees shared on ${path}`, async () =>
        (page = await get(path, asUser)).includes("shared"),
      );
      expect(page).not.toContain("secret");
    }),
  );
  const { pages } = (await rig.page(1, "/")) as { readonly pages: readonly string[] };
  for (const path of ["/metrics", ...pages.filter((each) => each.endsWith("/"))])
    expect([path, await get(path, asUser)]).toEqual([path, expect.stringMatching(/^200 (?![^]*secret)/)]);
  for (const path of ["/cluster/dirs/?only=secret", "/cluster/dirs/?x&only=secret", `/readable/?key=${USER}`])
    expect(await get(path, asUser)).toMatch(/^40[34] /);
});

test("status pages accept a token until it is removed from page-tokens.txt, and accept a metrics token only for /metrics", async () => {
  const file = join(rig.configOf(1), "page-tokens.txt");
  const add = (...args: readonly string[]) =>
    spawnProcess([process.execPath, SERVER_PROGRAM, "token", "-c", rig.configOf(1), ...args]).ended;
  const status = async (path: string, token: string) => (await get(path, withToken(token))).slice(0, 3);
  const [bad, unnamed] = await Promise.all([add("--add", "a b"), add("--metrics")]);
  expect([bad.status, unnamed.status, existsSync(file)]).toEqual([64, 64, false]);
  const anna = (await add("--add", "anna")).stdout.trim();
  appendFileSync(file, "# without an end of line");
  const [created, duplicate] = await Promise.all([
    add("--add", "prometheus", "--metrics"),
    add("--add", "anna"),
  ]);
  expect(duplicate).toMatchObject({
    status: 74,
    stdout: "",
    stderr: expect.stringContaining("already has a token named anna"),
  });
  const metrics = created.stdout.trim();
  const text = readFileSync(file, "utf8");
  expect([text.includes(anna), statSync(file).mode & 0o777]).toEqual([false, 0o644]);
  await until("the tokens are accepted", async () => (await status("/metrics", metrics)) === "200");
  const digest = /SHA256:(\S+)/.exec(text)?.[1] ?? "";
  expect(await Promise.all([anna, metrics, digest].map((token) => status("/status/", token)))).toEqual([
    "200",
    "403",
    "401",
  ]);

  writeFileSync(file, text.replace(/^anna .*/, `pasted ${anna}`));
  await until("the token is revoked", async () => (await status("/status/", anna).catch(() => "")) === "401");
  expect(await status("/metrics", metrics)).toBe("200");
  expect(await rig.page(1)).toMatchObject({
    problems: [{ about: "page tokens", what: expect.stringContaining("page-tokens.txt:1:1: line ignored") }],
  });
  expect(rig.logOf(1)).not.toContain(anna);
});
