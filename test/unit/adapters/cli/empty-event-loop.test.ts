/**
 * Node.js exits with status 0 when its event loop becomes empty, even in the middle of a command. The client must
 * report that as a bug.
 *
 * @module-tag full
 */
import { mkdirSync } from "node:fs";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { SYSEXIT } from "../../../../adapters/cli/session/exit-status.ts";
import { stateDirectoryOf } from "../../../../adapters/mount/lifecycle/state-directory.ts";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.233");
});
afterAll(() => rig.close());

const NEVER_CONNECTS =
  "import net from 'node:net'; net.Socket.prototype.connect = function () { return this; };";

test("the client exits with the status for an internal bug when the Node.js event loop empties while a command awaits a response", async () => {
  const [state, directory] = [rig.path("state"), rig.path("mounted")];
  vi.stubEnv("XDG_STATE_HOME", state);
  mkdirSync(String(stateDirectoryOf(directory)?.path), { recursive: true });
  vi.unstubAllEnvs();
  const ended = await rig.client(["mount", "--json", "commit", directory], {
    XDG_STATE_HOME: state,
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(NEVER_CONNECTS)}`,
  });
  expect(ended.status, ended.stderr).toBe(SYSEXIT.bug);
  expect(parseJsonRows(ended).at(-1)).toMatchObject({ type: "result", reason: "bug" });
});
