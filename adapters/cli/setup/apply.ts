/**
 * Carries out the plans of `ciruela setup`:
 *
 *   upload everywhere -> upgrade one member at a time -> start the new servers -> list them once they have caught up
 *
 * A server is marked as pending from its first change until it has caught up, so that the next setup finishes it first.
 */
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { formatBytes } from "../../client/report/text-formatting.ts";
import { fail, forAll } from "./failure.ts";
import { releaseOf } from "./host-state.ts";
import { checkNetwork, probeNames, type Server } from "./network-check.ts";
import type { ServerPlan } from "./plan.ts";
import { directoryNameOf, uploadOf } from "./programs.ts";
import { reportStep, warn } from "./progress.ts";
import { lastLinesOf } from "./remote-shell.ts";
import { inspectHost } from "./server-files.ts";
import type { Session } from "./session.ts";
import { STARTING_SERVICES } from "../../../kernel/boundary/systemd.ts";

export type Plan = ServerPlan<Server>;

export type Milestones = {
  /** Called as soon as a server has the cluster key. */
  readonly onKeyStored: () => void;
  /** Called when every server runs, while the new ones are still marked as pending. */
  readonly onStarted: () => Promise<void>;
};

const SERVICES_GRACE_MS = 10_000;
const POLL_INTERVAL_MS = 250;
const WAIT_REPORT_INTERVAL_MS = 10_000;

export async function applyPlans(
  plans: readonly Plan[],
  session: Session,
  milestones: Milestones,
): Promise<void> {
  const { reporter } = session;
  const servers = plans.map(({ server }) => server);
  const joins = plans.filter(({ operation }) => operation === "join");
  await uploadPrograms(plans, session);
  await upgradeMembers(plans, session);
  if (joins.length > 0) session.hasChanged = true;
  await forAll(joins, (plan) => install(plan, session));
  // The key reaches one server, and the project file names it, before a second server can start another cluster.
  await forAll(joins.slice(0, 1), (plan) => configure(plan, session));
  milestones.onKeyStored();
  await forAll(joins.slice(1), (plan) => configure(plan, session));
  await forAll(joins, async ({ server }) => {
    await server.shell.run("enable the service", ["enable_service"]);
    await restart(server, session);
  });
  if (joins.length > 0)
    checkNetwork(
      servers,
      await probeNames(
        servers,
        servers.map(({ address }) => address),
      ),
      () => true,
    );
  await forAll(joins, ({ server }) => awaitCatchUp(server, session));
  await milestones.onStarted();
  await forAll(plans, async ({ server, operation, newPeers }) => {
    if (newPeers.length > 0) {
      session.hasChanged = true;
      reportStep(reporter, server.label, "peers", `adding ${newPeers.join(", ")} to peers.txt`);
      await server.shell.run("append to peers.txt", ["append_peers", ...newPeers]);
    }
    if (operation === "join") await server.shell.run("finish", ["finish"]);
  });
}

/** Nothing uses an upload until it is installed, so this is the last check: the program must run on every host. */
async function uploadPrograms(plans: readonly Plan[], { version, reporter }: Session): Promise<void> {
  try {
    await forAll(plans, async ({ server, program }) => {
      if (program === null) return;
      const { shell, label } = server;
      const uploads = await program.load();
      const bytes = uploads.reduce((sum, { compressed }) => sum + compressed.length, 0);
      reportStep(reporter, server.label, "upload", `uploading ${program.name} (${formatBytes(bytes)})`);
      const directory = directoryNameOf(version, program.build);
      await shell.run("remove an earlier upload", ["discard_upload", directory]);
      for (const { path, mode, sha256, compressed } of uploads)
        await shell.run(`store ${path}`, ["put", path, mode, sha256], compressed);
      const check = program.kind === "package" ? "check_package" : "check_program";
      const found = releaseOf(await shell.run(`use ${program.name}`, [check, directory]));
      if (found !== version)
        fail(
          "no_program",
          label,
          `${program.name} is ${found || "no release of Ciruela"}, but this client is ${version}: use the same release for both`,
        );
    });
  } catch (error) {
    await Promise.allSettled(
      plans.flatMap(({ server, program }) =>
        program === null
          ? []
          : server.shell.attempt(["discard_upload", directoryNameOf(version, program.build)]),
      ),
    );
    throw error;
  }
}

async function upgradeMembers(plans: readonly Plan[], session: Session): Promise<void> {
  const isUnfinished = ({ server }: Plan): number => Number(server.state.pending !== null);
  const upgrades = plans.filter(({ operation }) => operation === "upgrade");
  const healthy = plans.filter(({ operation }) => operation === null);
  for (const plan of upgrades.toSorted((a, b) => isUnfinished(b) - isUnfinished(a))) {
    const { server } = plan;
    // A new release may also fail some time after its start.
    if (server.state.pending === null)
      await forAll(healthy, (each) => awaitCatchUp(each.server, session, true));
    session.hasChanged = true;
    await install(plan, session);
    // The package has restarted a running server. Its scripts ignore a failure, which a second attempt reports.
    if (plan.program?.kind !== "package" || (await requestHealth(server)) === null)
      await restart(server, session);
    await awaitCatchUp(server, session);
    await server.shell.run("finish", ["finish"]);
    healthy.push(plan);
  }
}

/** Restarts a member whose new configuration a reload cannot apply. */
export async function restartPending(server: Server, session: Session): Promise<void> {
  await restart(server, session);
  await awaitCatchUp(server, session);
  await server.shell.run("finish", ["finish"]);
  server.state = await inspectHost(server.shell);
}

async function install({ server, program, operation }: Plan, { version, reporter }: Session): Promise<void> {
  const { shell, state } = server;
  await shell.run("mark the host", ["begin", operation ?? ""]);
  if (program !== null) {
    reportStep(
      reporter,
      server.label,
      "install",
      state.version === ""
        ? `installing ${version}`
        : state.version === version
          ? `installing another build of ${version}`
          : `upgrading from ${state.version} to ${version}`,
    );
    await shell.run(`install ${program.name}`, [
      program.kind === "package" ? "install_package" : "install_program",
      directoryNameOf(version, program.build),
    ]);
  }
  if (program?.kind === "package" || state.installation === "package") return;
  const unit = await uploadOf(
    "",
    "",
    readFileSync(new URL("../../../packaging/ciruela-server.service", import.meta.url)),
  );
  await shell.run("install the service", ["install_service", unit.sha256], unit.compressed);
}

async function configure({ server, configure: steps }: Plan, { reporter }: Session): Promise<void> {
  if (steps.length === 0) return;
  reportStep(reporter, server.label, "configure", "writing /etc/ciruela");
  await server.shell.run("stop the unconfigured server", ["stop"]);
  for (const step of steps) await server.shell.run("write the configuration", step);
}

async function restart(server: Server, { reporter, command: { waitMs } }: Session): Promise<void> {
  reportStep(reporter, server.label, "start", "starting the server");
  const { ok, output } = await server.shell.attempt(["restart", `${Math.ceil(waitMs / 1_000)}`]);
  if (!ok)
    fail(
      "unhealthy_server",
      server.label,
      `the server does not start (${lastLinesOf(output)}): see \`journalctl -u ciruela-server\` there`,
    );
}

/** `isStarting` means that a joining server has all data, and waits only for its hooks and services. */
type Health = { readonly ok: boolean; readonly isStarting: boolean; readonly text: string };

/** Returns null if the server does not respond. */
async function requestHealth({ shell }: Server): Promise<Health | null> {
  const [, status, body = ""] =
    /^HTTP\S+ (\d+).*?\r\n\r\n(.*)/s.exec(await shell.run("check the server", ["health"])) ?? [];
  if (status === undefined) return null;
  const isStarting = status === "503" && body.startsWith(STARTING_SERVICES);
  return {
    ok: status === "200",
    isStarting,
    text: lastLinesOf(isStarting ? (body.split("\n")[0] ?? "") : body),
  };
}

/**
 * Warns about the servers that a load balancer does not use yet. One that has just joined gets a short grace period,
 * because `doctor` can report only the hooks and services that have already failed.
 */
export async function warnAboutStartingServices(
  plans: readonly Plan[],
  { reporter, command }: Session,
): Promise<void> {
  await forAll(plans, async ({ server, operation }) => {
    const graceMs = operation === "join" ? Math.min(SERVICES_GRACE_MS, command.waitMs) : 0;
    const graceEndsAt = performance.now() + graceMs;
    let health = await requestHealth(server);
    while (health?.isStarting === true && performance.now() < graceEndsAt) {
      await setTimeout(POLL_INTERVAL_MS);
      health = await requestHealth(server);
    }
    if (health?.isStarting === true)
      warn(
        reporter,
        "services_starting",
        `${server.label} has all data, but /caught-up does not pass yet (${health.text}): \`ciruela doctor\` reports the hooks and services that fail`,
      );
  });
}

async function awaitCatchUp(
  server: Server,
  { reporter, command: { waitMs } }: Session,
  isQuiet = false,
): Promise<void> {
  const startedAt = performance.now();
  let reportedAt = startedAt;
  for (;;) {
    const health = await requestHealth(server);
    if (health?.ok === true)
      return isQuiet ? undefined : reportStep(reporter, server.label, "ready", "ready");
    if (health?.isStarting === true)
      return isQuiet ? undefined : reportStep(reporter, server.label, "ready", "has all data");
    const now = performance.now();
    if (health === null)
      fail(
        "unhealthy_server",
        server.label,
        "the server has stopped responding: see `journalctl -u ciruela-server` there",
      );
    if (now - startedAt >= waitMs) {
      // `doctor` cannot find a server that no other one lists yet.
      const logged = lastLinesOf(await server.shell.run("read the log", ["warnings"]));
      fail(
        "unhealthy_server",
        server.label,
        `the server has not caught up (${health.text}; last warnings: ${logged}): see \`journalctl -u ciruela-server\` there, or allow more time with --wait`,
      );
    }
    if (now - reportedAt >= WAIT_REPORT_INTERVAL_MS) {
      reportStep(reporter, server.label, "wait", `waiting: ${health.text}`);
      reportedAt = now;
    }
    await setTimeout(POLL_INTERVAL_MS);
  }
}
