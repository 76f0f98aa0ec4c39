import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { runExample } from "../harness.js";

const PROGRAMS = {
  nginx: "nginx",
  "apt-get": "apt",
  "dpkg-deb": "dpkg",
  "dpkg-scanpackages": "dpkg-dev",
  jq: "jq",
  gpg: "gpg",
  "gpg-agent": "gpg-agent",
};

/** Gives apt its own root directory, so that it neither reads nor changes this machine's sources and packages. */
function isolateApt(example) {
  const root = join(example.directory, "apt");
  const directories = ["apt.conf.d", "keyrings", "preferences.d", "sources.list.d"].map(
    (name) => `etc/apt/${name}`,
  );
  for (const each of [...directories, "var/lib/apt/lists/partial", "var/cache/apt/archives/partial"])
    mkdirSync(join(root, each), { recursive: true });
  const sources = readFileSync(join(example.project, "example.sources"), "utf8");
  writeFileSync(
    join(root, "etc/apt/sources.list.d/example.sources"),
    sources.replace("/etc/", `${root}/etc/`),
  );
  writeFileSync(join(root, "status"), "");
  const settings = {
    Dir: root,
    "Dir::State::status": `${root}/status`,
    "APT::Sandbox::User": userInfo().username,
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} "${value}";\n`);
  writeFileSync(join(root, "apt.conf"), lines.join(""));
  example.setVariables({ APT_CONFIG: join(root, "apt.conf") });
}

/** Creates a temporary signing key that apt trusts. */
async function createKeys(example) {
  const home = join(example.directory, "gnupg");
  mkdirSync(home, { mode: 0o700 });
  example.setVariables({ GNUPGHOME: home });
  example.cleanups.push(() => {
    for (const args of [["--kill", "gpg-agent"], ["--remove-socketdir"]]) spawnSync("gpgconf", args);
  });
  await example.runQuietly(
    "gpg --batch --passphrase '' --quick-generate-key packages@example.org ed25519 sign",
  );
  await example.runQuietly("gpg --export > ../apt/etc/apt/keyrings/example.gpg");
  writeFileSync(
    join(example.project, "deploy-keys.pub"),
    readFileSync(example.pathOn(1, "config/master.key")),
  );
}

await runExample(import.meta.dirname, PROGRAMS, async (example) => {
  isolateApt(example);
  await createKeys(example);
  await example.startNginx();

  example.heading("Create the repository, and publish two versions of a package.");
  await example.run("./publish --create");
  await example.run("./build-sample 1.0 && ./publish greeting_1.0.deb");
  await example.run("./build-sample 1.1 && ./publish greeting_1.1.deb");

  example.heading("apt verifies the signature, and downloads the newest version from web2.");
  await example.run("apt-get -q update --error-on=any");
  await example.run("apt-cache madison greeting");
  await example.run("apt-get -qq download greeting");
  await example.run("dpkg-deb --extract greeting_1.1_all.deb unpacked && sh unpacked/usr/bin/greeting");

  example.heading("A published version cannot be overwritten.");
  await example.run("./publish greeting_1.1.deb", { status: 1 });
});
