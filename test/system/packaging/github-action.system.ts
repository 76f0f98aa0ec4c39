/** Runs the steps of `action.yml` as a runner does, against a mock release server and a real cluster on loopback. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  createReadStream,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { basename, dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parse } from "yaml";
import { readVersion } from "../../../adapters/process/package-version.ts";
import { type ProcessResult, spawnProcess } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";

type Values = Readonly<Record<string, string>>;
type Step = { readonly run: string; readonly env: Values; readonly "working-directory"?: string };
type Action = {
  readonly inputs: Readonly<Record<string, { readonly default?: string }>>;
  readonly runs: { readonly steps: readonly Step[] };
};

const BUILD_TIMEOUT_MS = 900_000; // Allows for a busy machine.
const ACTION = parse(readFileSync("action.yml", "utf8")) as Action;
const REPOSITORY = "owner/repository";
/** The directory on the mock server whose executable is truncated. */
const DAMAGED = "/damaged";
let rig: ClusterRig;
let origin = "";

const releases = createServer(({ url = "" }, response) => {
  const file = rig.path(`release/${basename(url)}`);
  const isKnown = [`/${REPOSITORY}/releases/download/v${readVersion()}`, DAMAGED].includes(dirname(url));
  if (!isKnown || !existsSync(file)) response.writeHead(404).end();
  else createReadStream(file, dirname(url) === DAMAGED ? { end: 1_000 } : {}).pipe(response);
});

beforeAll(async () => {
  rig = await ClusterRig.create("127.0.248");
  execFileSync("npm", ["run", "--silent", "release", "--", "--output", rig.path("release"), "executable"]);
  await rig.startAll(2);
  await once(releases.listen(0, "127.0.0.1"), "listening");
  origin = `http://127.0.0.1:${(releases.address() as AddressInfo).port}`;
  mkdirSync(rig.path("project/build"), { recursive: true });
  const init = ["init", "--target", "production", "--source", "build", "--dir", "/site/current"];
  execFileSync(
    process.execPath,
    [join(process.cwd(), "dist/adapters/cli/main.js"), ...init, `${rig.addressOf(1)}:${rig.port}`],
    {
      cwd: rig.path("project"),
      env: rig.environment(),
    },
  );
}, BUILD_TIMEOUT_MS);
afterAll(async () => {
  releases.close();
  await rig.close();
});

/** Deploys a page with this text, and returns the result of the last step that ran. */
async function runAction(page: string, inputs: Values, runner: Values = {}): Promise<ProcessResult> {
  writeFileSync(rig.path("project/build/index.html"), page);
  const given: Values = { key: readFileSync(rig.keyFile, "utf8"), "working-directory": "project", ...inputs };
  const evaluate = (expression: string): string => {
    if (expression === "${{ github.action_repository }}") return REPOSITORY;
    const [, name = ""] = /^\$\{\{ inputs\.(\S+) \}\}$/.exec(expression) ?? [];
    expect(ACTION.inputs).toHaveProperty([name]);
    return given[name] ?? ACTION.inputs[name]?.default ?? "";
  };
  const temporary = mkdtempSync(rig.path("runner-"));
  const pathFile = join(temporary, "path");
  writeFileSync(pathFile, "");
  let result: ProcessResult = { status: 0, stdout: "", stderr: "" };
  for (const { run, env, "working-directory": directory } of ACTION.runs.steps) {
    if (result.status !== 0) break;
    expect(run).not.toContain("${{"); // A runner would paste the value into the script.
    result = await spawnProcess(["bash", "-eo", "pipefail", "-c", run], {
      cwd: rig.path(directory === undefined ? "" : evaluate(directory)),
      env: {
        PATH: `${readFileSync(pathFile, "utf8").replaceAll("\n", ":")}/usr/bin:/bin`,
        HOME: temporary,
        GITHUB_ACTION_PATH: process.cwd(),
        GITHUB_PATH: pathFile,
        GITHUB_REPOSITORY: "owner/site",
        GITHUB_SERVER_URL: origin,
        RUNNER_ARCH: process.arch.toUpperCase(),
        RUNNER_OS: "Linux",
        RUNNER_TEMP: temporary,
        ...runner,
        ...Object.fromEntries(Object.entries(env).map(([name, value]) => [name, evaluate(value)])),
      },
    }).ended;
  }
  return result;
}

const livePage = (): string => readFileSync(`${rig.rootOf(2)}/current/index.html`, "utf8");

test("downloads the release of its own repository and deploys, passing every input literally", async () => {
  const message = `Fix "it" $(false) * ; --dry-run`;
  const sha256 = readFileSync(rig.path("release/SHA256SUMS"), "utf8").slice(0, 64);
  const extra = "--confirm\nall\n\n  --meta=note=two words\n";
  const result = await runAction("one", { target: "production", message, sha256, arguments: extra });
  expect(result.status, result.stderr).toBe(0);
  expect(livePage()).toBe("one");
  const { stdout } = await rig.client(["history", "--json", "-d", "/site/current", rig.addressOf(1)]);
  expect(stdout).toContain(JSON.stringify(message));
  expect(stdout).toContain('"two words"');
});

test("shortens a long message between characters, and accepts an option and its value on one line", async () => {
  const result = await runAction("long", {
    message: "€".repeat(2_000),
    arguments: "--confirm all\n--meta a=b c",
  });
  expect(result.status, result.stderr).toBe(0);
  expect(result.stdout).toContain("::warning::the message is too long");
  const { stdout } = await rig.client(["history", "--json", "-d", "/site/current", rig.addressOf(1)]);
  expect(stdout).toMatch(/"€{1300,}\.{3}"/);
  expect(stdout).toContain('"b c"');
});

test("needs no input but the key", async () => {
  const result = await runAction("two", {});
  expect(result.status, result.stderr).toBe(0);
  expect(livePage()).toBe("two");
});

test.each([
  [".npmrc", () => "//registry.example/:_authToken=secret\n"],
  ["id_deploy", () => readFileSync(rig.keyFile, "utf8")],
])("refuses a build with the secret %s", async (name, contentOf) => {
  const file = rig.path(`project/build/${name}`);
  writeFileSync(file, contentOf());
  const { status, stderr } = await runAction("leaked", {}).finally(() => rmSync(file));
  expect([status, stderr]).toEqual([1, expect.stringContaining(name)]);
  expect(livePage()).not.toBe("leaked");
});

test("leaves out the .env file that the target excludes", async () => {
  writeFileSync(rig.path("project/build/.env"), "TOKEN=1\n");
  expect(await runAction("excluded", {})).toMatchObject({ status: 0 });
  expect(readdirSync(`${rig.rootOf(2)}/current`)).toEqual(["index.html"]);
});

test.each<[string, () => Values, RegExp, Values?]>([
  ["another checksum", () => ({ sha256: "0".repeat(64) }), /has the checksum \w+, but 0+ was expected/],
  ["a truncated download", () => ({ url: origin + DAMAGED }), /has the checksum/],
  ["a missing release", () => ({ url: `${origin}/missing` }), /cannot download/],
  ["an empty key", () => ({ key: "" }), /the input key is empty/],
  ["an unknown target", () => ({ target: "staging" }), /staging/],
  [
    "another cluster",
    () => ({ cluster: `SHA256:${"A".repeat(43)}`, arguments: "--deadline=20s" }),
    /cluster key|TLS/,
  ],
  ["a macOS runner", () => ({}), /use a Linux runner/, { RUNNER_OS: "macOS" }],
])("fails and deploys nothing with %s", async (_, inputs, message, runner) => {
  const { status, stdout, stderr } = await runAction("refused", inputs(), runner);
  expect(stdout + stderr).toMatch(message);
  expect(status).not.toBe(0);
  expect(livePage()).not.toBe("refused");
});
