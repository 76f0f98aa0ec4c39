/** Runs the container recipe with bubblewrap and BusyBox, without root. One container runs from the first deployment to the end. */
import { expect, test } from "vitest";
import { type RunningProcess, until } from "../../support/rig/child-processes.ts";
import { SERVICE_USER } from "./machine.ts";
import { runRecipe, writeBuild } from "./scenario.ts";

test("each new container gets the current root, and a running one keeps its own until it ends", async () => {
  let webServer: RunningProcess;
  const { failures } = await runRecipe("127.0.228", {
    heading: "A container root",
    name: "rootfs",
    locksFirstVersion: true,
    async build({ machine }, version) {
      writeBuild(machine, { "www/index.html": `${version}`, "etc/release": ` ${version}` });
      await machine.outputOf("cd build; mkdir bin dev proc tmp; cp /bin/busybox bin");
    },
    async start({ machine }) {
      webServer = machine.start(
        `run-in-root /bin/busybox httpd -f -p ${machine.address} -h /www`,
        SERVICE_USER,
      );
      await until("the container responds", async () => (await machine.request().catch(String)) === "1");
    },
    async request({ machine }) {
      expect(await machine.request()).toBe("1");
      return machine.outputOf("run-in-root /bin/busybox cat /www/index.html /etc/release", SERVICE_USER);
    },
    async finish({ machine }) {
      const list =
        "run-in-root /bin/busybox sh -c 'test -e /proc/self/fd/3 && echo inherited || echo closed'";
      expect(await machine.outputOf(list, SERVICE_USER)).toBe("closed");
      await webServer.stop("SIGTERM");
    },
  });
  expect(failures).toEqual([]);
});
