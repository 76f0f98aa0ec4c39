/**
 * Builds the container image with the manual's command, in a private podman store. The base images are stand-ins. Only
 * the build uses the host's network, for Debian's and npm's packages.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { licences } from "../../../../packaging/layout.ts";
import { build } from "../../../support/ensure-built.ts";
import { spawnProcess } from "../../../support/rig/child-processes.ts";
import { commandsOf } from "./manual-commands.ts";

/** Lets podman run without cgroup controllers, and without the capability to raise limits or change sysctls. */
export const UNPRIVILEGED_SETTINGS = `[containers]
cgroups = "disabled"
default_ulimits = ["nofile=1024:4096", "nproc=4096:4096"]
default_sysctls = []
log_driver = "k8s-file"
`;

/** Runs a bash script and returns its stdout. Throws with all output if it fails. */
export type Shell = (script: string) => Promise<string>;

/** Returns a shell that runs behind a command such as `nsenter`. */
export function createShell(prefix: readonly string[], env: Readonly<Record<string, string>> = {}): Shell {
  return async (script) => {
    const argv = [...prefix, "bash", "-eo", "pipefail", "-O", "expand_aliases", "-c", script];
    const { status, stdout, stderr } = await spawnProcess(argv, { env: { ...process.env, ...env } }).ended;
    if (status !== 0) throw new Error(`${script}\nexited with status ${status}:\n${stdout}${stderr}`);
    return stdout;
  };
}

/** Returns a shell in the checkout whose podman has the image `ciruela` and both base images. */
export async function buildImage(directory: string): Promise<Shell> {
  await build(); // The licence texts come from `dist/`.
  const store = join(directory, "store");
  mkdirSync(store);
  const files = {
    CONTAINERS_STORAGE_CONF: `[storage]\ndriver = "overlay"\ngraphroot = "${store}/graph"\nrunroot = "${store}/run"\n`,
    CONTAINERS_CONF: `${UNPRIVILEGED_SETTINGS}netns = "host"
[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\nlock_type = "file"\ntmp_dir = "${store}/tmp"
[network]\nnetwork_config_dir = "${store}/network"\n`,
    CONTAINERS_REGISTRIES_CONF: '[[registry]]\nprefix = "*.io"\nblocked = true\n',
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(store, name), text);
  writeFileSync(join(store, "licence"), licences(process.execPath));
  // Podman writes a cache to /var/lib whatever its configuration, and leaves mounts behind.
  const isolate = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /var/lib && exec "$@"', "sh"];
  const shell = createShell(isolate, {
    ...Object.fromEntries(Object.keys(files).map((name) => [name, join(store, name)])),
    BUILDAH_ISOLATION: "chroot",
  });
  await shell(`${import.meta.dirname}/base-images.sh ${store}/debian ${process.execPath} ${store}/licence`);
  await shell(commandsOf("podman build"));
  return shell;
}
