/** Ends `ciruela setup` with the checks of `doctor`, and adds the firewall commands if a port is closed. */
import { isMember } from "../../../kernel/client/setup/hosts/membership.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import type { JsonFields } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { pluralise } from "../../plural.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { runDoctor } from "../workflows/doctor/run-doctor.ts";
import { withoutDefaultPort } from "./host-state.ts";
import type { ConnectedServer } from "./machine.ts";
import { adviseFirewall, sourcesOf } from "./network-check.ts";
import type { Session } from "./session.ts";

const DOCTOR_DEADLINE_MS = 15_000;
const ENTRY_POINTS_MIN = 2;

export async function checkCluster(
  target: SelectedTarget,
  servers: readonly ConnectedServer[],
  context: Session,
): Promise<number> {
  const { reporter, command, probes } = context;
  const identity = command.identity ?? target.identity;
  reporter.note("Checking the cluster from this machine, as `ciruela doctor` does.");
  let isPortClosed = false;
  const data: Reporter["data"] = (line, object) => {
    const { check, remedy } = (object ?? {}) as Partial<JsonFields<"check">>;
    isPortClosed ||= (check === "tcp" || check === "udp") && remedy !== null;
    if (check !== "source") reporter.data(line, object);
  };
  const status = await runDoctor(
    {
      ...command,
      identityFiles: identity === null ? [] : [identity],
      identityVariables: [],
      cluster: target.cluster ?? servers[0]?.state.fingerprints[0] ?? null,
      deadlineMs: DOCTOR_DEADLINE_MS,
      strict: false,
      path: null,
      entryPoints: target.hosts,
      proxy: target.proxy ?? undefined,
      // The source need not exist before the first build.
      project: { ...target, source: null, destination: null, ownDestination: target.destination },
    },
    { ...context, reporter: { ...reporter, data } },
    servers.map(({ machineId }) => machineId),
    context.machines.filter((each) => !isMember(each)).flatMap(({ state }) => state.addresses),
  );
  for (const server of isPortClosed ? servers : [])
    reporter.note(
      printable(
        `${server.label}: if port ${DEFAULT_PORT} is closed here, ${adviseFirewall(server, sourcesOf(server, servers, probes))}`,
      ),
    );
  if (isPortClosed && target.proxy === null)
    reporter.note(
      printable(
        `If this machine reaches the servers only through SSH, add \`proxy: ssh://${servers[0]?.label}\` to the target in ${target.file}.`,
      ),
    );
  const unnamed = servers.filter(
    ({ names }) => !target.hosts.some((host) => names.includes(withoutDefaultPort(host))),
  );
  if (servers.length > 1 && unnamed.length > 0 && target.hosts.length < ENTRY_POINTS_MIN)
    reporter.note(
      `note: add ${unnamed[0]?.address} to \`hosts\` in ${target.file}, or commands fail while its only host is down`,
    );
  const option = command.name === null ? "" : ` --target ${target.name}`;
  const outcome = `The cluster has ${pluralise(servers.length, "server")}`;
  reporter.note(
    status === SYSEXIT.ok
      ? `${outcome}. Deploy with \`ciruela sync${option}\`.`
      : `${outcome}, but a check has failed. Fix it, and run \`ciruela doctor${option}\`.`,
  );
  return status;
}
