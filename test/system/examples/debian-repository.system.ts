/** Runs `examples/debian-repository` with dpkg, gpg, nginx and apt. */
import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { EXAMPLE_SERVERS, keepExample } from "../../support/rig/example-process.ts";

const listAptState = () =>
  execFileSync("find", [
    "/etc/apt",
    "/var/lib/apt",
    "/var/cache/apt",
    "/var/lib/dpkg/status",
    "-printf",
    "%p %T@\n",
  ]);

test("apt downloads every published package, and the machine's own apt state does not change", async () => {
  const before = listAptState().toString();
  const example = await keepExample("debian-repository");
  expect(example.log()).toContain("\nHello from version 1.1\n");
  expect(example.log()).toContain("greeting_1.1_all.deb is already published");

  // The stand-in for gpg lets another job publish after this one has read the index.
  const overtaken = await example.shell(`
    ./build-sample 1.2 && ./build-sample 1:0.1 && mkdir slow
    printf '#!/bin/sh\\nPATH="%s"\\n./publish greeting_1.2.deb < /dev/null && exec gpg "$@"\\n' "$PATH" > slow/gpg
    chmod +x slow/gpg
    PATH="$PWD/slow:$PATH" ./publish greeting_1:0.1.deb`);
  expect(overtaken.status, overtaken.stderr).toBe(75);
  expect(await example.shell("./publish greeting_1:0.1.deb")).toMatchObject({ status: 0 });
  expect((await example.shell("./publish --create")).status).toBe(3);
  const untrusted = await example.shell(`
    rm deploy-keys.pub && ssh-keygen -q -t ed25519 -N '' -f deploy-keys
    ./build-sample 1.3 && ./publish greeting_1.3.deb`);
  expect(untrusted).toMatchObject({ status: 1, stderr: expect.stringContaining("not_signed") });

  const versions = ["1.0", "1.1", "1.2", "1:0.1"];
  for (const server of EXAMPLE_SERVERS) {
    const index = await (await example.fetchFrom(server, "/Packages")).text();
    expect(index.match(/(?<=^Version: ).*/gm)).toEqual(versions);
  }
  const downloaded = await example.shell(`
    set -e; mkdir downloads; cd downloads; apt-get -qq update --error-on=any
    for version in ${versions.join(" ")}; do
      apt-get -qq download greeting=$version; dpkg-deb --extract *.deb .; rm *.deb; sh usr/bin/greeting
    done`);
  expect(downloaded).toMatchObject({
    status: 0,
    stdout: versions.map((each) => `Hello from version ${each}\n`).join(""),
  });

  example.signal("SIGINT");
  await example.expectCleanExit(130);
  expect(listAptState().toString()).toBe(before);
});
