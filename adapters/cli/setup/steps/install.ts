/** Performs the steps that upgrade members and start new servers. */
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { STARTING_SERVICES } from "../../../../kernel/boundary/systemd.ts";
import type { Server } from "../../../../kernel/client/setup/hosts/host.ts";
import {
  compareReleases,
  findFittingProgram,
  type Program,
  releaseToInstall,
} from "../../../../kernel/client/setup/install/program-choice.ts";
import type { Plan } from "../../../../kernel/client/setup/plan/plan-setup.ts";
import type { StepOf } from "../../../../kernel/client/setup/steps.ts";
import { formatBytes } from "../../../client/report/text-formatting.ts";
import { collectFaults, fail, forAll } from "../failure.ts";
import { releaseOf } from "../host-state.ts";
import type { ConnectedServer } from "../machine.ts";
import { checkNetwork, probeNames } from "../network-check.ts";
import { directoryNameOf, identifyPackage, type LocalProgram, uploadOf } from "../programs.ts";
import { reportStep, warn } from "../progress.ts";
import { writeTarget } from "../project-target.ts";
import { lastLinesOf } from "../remote-shell.ts";
import { commitSteps, inspectHost, stepsOf } from "../server-files.ts";
import { creationStepsOf } from "../server-layout.ts";
import { connectionOf, forEachServer, type Session } from "../session.ts";
import { newTargetOf } from "./save-target.ts";

const SERVICES_GRACE_MS = 10_000;
const MISSING_LIBATOMIC =
  "this host is missing libatomic.so.1, which Node.js needs: run `apt install libatomic1` or `dnf install libatomic` there";
const POLL_INTERVAL_MS = 250;
const WAIT_REPORT_INTERVAL_MS = 10_000;

/** Nothing uses an upload until it is installed, so this is the last check: the program must run on every host. */
export async function uploadPrograms({ installations }: StepOf<"upload">, session: Session): Promise<void> {
  const { reporter } = session;
  try {
    await forEachServer(installations, session, async (server, installation) => {
      const program = session.programs.find((each) => each === installation.program);
      if (program === undefined) return;
      const { shell, label } = server;
      const uploads = await program.load();
      const bytes = uploads.reduce((sum, { compressed }) => sum + compressed.length, 0);
      reportStep(reporter, server.label, "upload", `uploading ${program.name} (${formatBytes(bytes)})`);
      const directory = directoryNameOf(program);
      await shell.run("remove an earlier upload", ["discard_upload", directory]);
      for (const { path, mode, sha256, compressed } of uploads)
        await shell.run(`store ${path}`, ["put", path, mode, sha256], compressed);
      const check = program.kind === "package" ? "check_package" : "check_program";
      const { ok, output } = await shell.attempt([check, directory]);
      if (!ok && output.includes("libatomic.so")) fail("unsuitable_host", label, MISSING_LIBATOMIC);
      if (!ok) fail("step_failed", label, `cannot use ${program.name}: ${lastLinesOf(output)}`);
      const found = releaseOf(output);
      if (found !== program.release)
        fail(
          "no_program",
          label,
          `${program.name} is ${found || "no release of Ciruela"}, instead of ${program.release}: give an unmodified file of a release`,
        );
      if (installation.checksConfiguration) await checkConfiguration(server, program, session);
    });
  } catch (error) {
    await Promise.allSettled(
      installations.flatMap(({ server, program }) =>
        program === null
          ? []
          : connectionOf(server, session).shell.attempt(["discard_upload", directoryNameOf(program)]),
      ),
    );
    throw error;
  }
}

async function checkConfiguration(
  { shell, label, state }: ConnectedServer,
  program: Program,
  session: Session,
): Promise<void> {
  reportStep(session.reporter, label, "upload", `checking the configuration with ${program.release}`);
  const { ok, output } = await shell.attempt(["check_with_upload", program.kind, directoryNameOf(program)]);
  if (ok) return;
  const remedy =
    session.directory === null
      ? "change it on the server"
      : `change it in ${session.directory.path}, and add --yes to apply that edit first`;
  const steps =
    compareReleases(program.release, state.version) < 0 ? '"Downgrades" in docs/migrate.md' : "the changelog";
  fail(
    "invalid_configuration",
    label,
    `${program.release} rejects the configuration (${lastLinesOf(output)}): see ${steps}, ${remedy}`,
  );
}

export async function upgradeMember(
  { servers, program, healthy }: StepOf<"upgrade">,
  session: Session,
): Promise<void> {
  await forEachServer(healthy, session, (each) => awaitCatchUp(each, session, true));
  await forEachServer(servers, session, async (server) => {
    await install(server, program, "upgrade", session);
    if (server.state.installation === null) await server.shell.run("enable the service", ["enable_service"]);
    // The package has restarted a running server. Its scripts ignore a failure, which a second attempt reports.
    if (program?.kind !== "package" || (await requestHealth(server)) === null) await restart(server, session);
    await awaitCatchUp(server, session);
    await finish(server);
  });
}

export function restartMarked({ servers }: StepOf<"restart">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(servers, session, async (server) => {
    await restart(server, session);
    await awaitCatchUp(server, session);
    await finish(server);
  });
}

export function installJoining({ installations }: StepOf<"install">, session: Session): Promise<void> {
  session.founding?.storeDeployKey();
  return forEachServer(installations, session, async (server, { program }) => {
    await install(server, program, "join", session);
    server.state = await inspectHost(server.shell);
  });
}

export async function initialiseServers(
  { joins, isFounding }: StepOf<"initialise">,
  session: Session,
  plan: Plan,
): Promise<void> {
  await forEachServer(joins, session, async (server, { files, entries }) => {
    reportStep(session.reporter, server.label, "configure", "writing /etc/ciruela");
    await server.shell.run("stop the unconfigured server", ["stop"]);
    const database = ["make_directory", "/var/lib/ciruela", "750", "ciruela:ciruela"] as const;
    // Half of a configuration would conflict with the cluster's after its next edit.
    await commitSteps(server, "write the configuration", [
      database,
      ...creationStepsOf(new Map(), files),
      ...stepsOf(entries),
    ]);
    if (isFounding) writeTarget(session, newTargetOf(plan.servers, entries, session));
  });
}

export async function startJoining({ servers, cluster }: StepOf<"start">, session: Session): Promise<void> {
  await forEachServer(servers, session, async (server) => {
    await server.shell.run("enable the service", ["enable_service"]);
    await restart(server, session);
  });
  const all = cluster.map((each) => connectionOf(each, session));
  checkNetwork(
    all,
    await probeNames(
      all,
      all.map(({ address }) => address),
    ),
    () => true,
  );
  await forEachServer(servers, session, (server) => awaitCatchUp(server, session));
}

export function addPeers({ writes }: StepOf<"add_peers">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(writes, session, (server, { peers, changes }) => {
    reportStep(session.reporter, server.label, "peers", `adding ${peers.join(", ")} to peers.txt`);
    return commitSteps(server, "append to peers.txt", stepsOf(changes));
  });
}

export function finishJoins({ servers }: StepOf<"finish_join">, session: Session): Promise<void> {
  return forEachServer(servers, session, finish);
}

async function finish(server: ConnectedServer): Promise<void> {
  await server.shell.run("finish", ["finish"]);
  server.state = await inspectHost(server.shell);
}

async function install(
  server: ConnectedServer,
  program: Program | null,
  operation: "join" | "upgrade",
  session: Session,
): Promise<void> {
  const { reporter } = session;
  session.hasChanged = true;
  const { shell, state } = server;
  await shell.run("mark the host", ["begin", operation]);
  if (program !== null) {
    const { release } = program;
    const order = compareReleases(state.version, release);
    reportStep(
      reporter,
      server.label,
      "install",
      state.version === ""
        ? `installing ${release}`
        : order === 0
          ? `installing another build of ${release}`
          : `${order < 0 ? "upgrading" : "downgrading"} from ${state.version} to ${release}`,
    );
    await shell.run(`install ${program.name}`, [
      program.kind === "package" ? "install_package" : "install_program",
      directoryNameOf(program),
    ]);
    server.build = program.build;
  }
  if (program?.kind === "package" || state.installation === "package") return;
  const unit = await uploadOf(
    "",
    "",
    readFileSync(new URL("../../../../packaging/ciruela-server.service", import.meta.url)),
  );
  await shell.run("install the service", ["install_service", unit.sha256], unit.compressed);
}

async function restart(server: ConnectedServer, { reporter, command: { waitMs } }: Session): Promise<void> {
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
async function requestHealth({ shell }: ConnectedServer): Promise<Health | null> {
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
  servers: readonly Server[],
  joined: readonly Server[],
  session: Session,
): Promise<void> {
  const { reporter, command } = session;
  await forEachServer(servers, session, async (server) => {
    const graceMs = joined.some(({ label }) => label === server.label)
      ? Math.min(SERVICES_GRACE_MS, command.waitMs)
      : 0;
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
  server: ConnectedServer,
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

export function noteOlderRelease(session: Session): void {
  const { version, reporter } = session;
  const release = releaseToInstall(session);
  if (compareReleases(release, version) < 0)
    reporter.note(
      `This client's next \`ciruela setup\` upgrades the servers to ${version}. Add --no-upgrade to stay on ${release}.`,
    );
}

/** Identifies the packages of `--install`, and reads which build each server has if there is a file to compare it with. */
export async function inspectBuilds(session: Session): Promise<void> {
  const { machines } = session;
  const programs: LocalProgram[] = [];
  for (const each of session.programs) programs.push(await identifyPackage(each, machines));
  session.programs = programs;
  await forAll(machines, async (machine) => {
    const program = findFittingProgram(machine, programs);
    if (program?.build == null || machine.state.version === "") return;
    await collectFaults(async () => {
      machine.build =
        (await machine.shell.attempt(["installed_build", program.kind])).output.split(" ")[0] ?? null;
    });
  });
}
