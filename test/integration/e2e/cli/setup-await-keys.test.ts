/** Runs `awaitKeys` against a real server, through a stand-in for `ssh` that points the steps at that server. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { awaitKeys } from "../../../../adapters/cli/setup/await-keys.ts";
import { RemoteShell } from "../../../../adapters/cli/setup/remote-shell.ts";
import { clusterKeyOf } from "../../../../adapters/crypto/auth/cluster-key.ts";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, fetchSecurePage } from "../../../support/rig/closed-mode.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const OLD = { ...clusterKeyOf(Buffer.alloc(32, 1)), replaces: [] };
const NEW = { ...clusterKeyOf(Buffer.alloc(32, 2)), replaces: [OLD.id] };
const [AT_ONCE, PATIENTLY] = [{ command: { waitMs: 0 } }, { command: { waitMs: 600_000 } }];

test("waits for each round of a rotation, and names what a server has not loaded", async () => {
  await build();
  const rig = await ClusterRig.create("127.22.2");
  onTestFinished(() => rig.close());
  rig.configure(1, []);
  configureClosedMode(rig.configOf(1), [OLD]);
  mkdirSync(rig.path("bin"));
  const script = `#!/bin/bash
    systemctl() { [ ! -e ${rig.path("stopped")} ]; }; export -f systemctl
    sed -u 's/^port=.*/port=${rig.port}/; s/127.0.0.1/${rig.addressOf(1)}/' | bash`;
  writeFileSync(rig.path("bin/ssh"), script, { mode: 0o755 });
  vi.stubEnv("PATH", `${rig.path("bin")}:${process.env["PATH"]}`);
  const server = { shell: new RemoteShell("web1"), label: "web1", state: { isRunning: true } };
  onTestFinished(() => (server.shell.close(), void vi.unstubAllEnvs()));
  await expect(awaitKeys(server, [OLD], AT_ONCE)).rejects.toThrow("completes no TLS handshake");

  await rig.start(1);
  await awaitKeys(server, [OLD], AT_ONCE);
  for (const [keys, difference] of [
    [[OLD, NEW], `does not accept ${NEW.id}`],
    [[NEW, OLD], `uses ${OLD.id} instead of ${NEW.id}`],
    [[NEW], `still accepts ${OLD.id}`],
  ] as const) {
    await expect(awaitKeys(server, keys, AT_ONCE)).rejects.toThrow(difference);
    configureClosedMode(rig.configOf(1), keys);
    await awaitKeys(server, keys, PATIENTLY);
    for (const key of [OLD, NEW]) {
      const { status } = await fetchSecurePage(rig.addressOf(1), rig.port, "/status/", key);
      expect(status).toBe(keys.some((each) => each === key) ? 200 : 401);
    }
  }

  writeFileSync(rig.path("stopped"), "");
  await awaitKeys(server, [OLD], AT_ONCE);
});
