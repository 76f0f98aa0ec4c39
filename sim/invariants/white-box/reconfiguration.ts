/**
 * Checks that a change of keys or configuration takes effect immediately: an upload that starts afterwards is accepted
 * or rejected under the new rules.
 *
 * The black-box checkers cannot tell which rules applied to an upload, so they allow both.
 */
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { SITE_KEY } from "../../world/network/addresses.ts";
import { directoryKeyOf, pathDepthOf } from "../black-box/upload-ledger.ts";
import type { ClientSpec, NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import {
  type HasFault,
  FALSE_MESSAGE_CAUSES,
  signersOf,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import type { DecodedStep } from "../dispatch.ts";

/** The configuration and wall clock of every server at the time that a client started. */
type ConfigsAtClientStart = ReadonlyMap<string, { readonly spec: NodeSpec; readonly wall: number }>;

/** The directory configuration that a server process last received. */
type ReceivedConfig = {
  root: string | undefined;
  /** True if no user may read the directory. */
  isLocked: boolean;
  /**
   * Connections from users. `readRequests` holds the read requests that they have sent since all users lost read access
   * to the directory.
   */
  readonly users: Set<number>;
  readonly readRequests: Set<string>;
};

/** A server may notice a key's expiry this late, because it uses the clock reading of its last gossip round. */
const EXPIRY_TOLERANCE_MS = 3_000;

export function createReconfigurationChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES) || !has("*", "keys", "reload", "config")) return {};
  const { world, nodes, clients, signedBy } = cluster;
  const configsAtStart = new Map<string, ConfigsAtClientStart>();
  const receivedConfigs = new Map<string, ReceivedConfig>();

  /**
   * Returns the rules that apply to a client's upload, or undefined if the server's configuration has changed since the
   * client started.
   */
  function rulesFor({ name }: Host, client: ClientSpec): ReturnType<ConfigsAtClientStart["get"]> {
    const then = configsAtStart.get(client.name)?.get(name);
    return then?.spec === nodes.get(name) && !has(name, "clock") ? then : undefined;
  }

  function checkAccepted(host: Host, client: ClientSpec): void {
    const rules = rulesFor(host, client);
    if (rules === undefined) return;
    const { spec, wall } = rules;
    const { key, mode, path } = client.upload;
    const isKeyValid = spec.keys.some(
      (each) => each.key === key && each.uploads && wall <= (each.until ?? Infinity) + EXPIRY_TOLERANCE_MS,
    );
    const accepts = `${host.name} accepted the upload of ${client.name}`;
    if (!isKeyValid) throw new Violation("unauthorised", `${accepts}, whose key is no longer valid`);
    if ((!spec.isServing && directoryKeyOf(path) === SITE_KEY) || spec.levels !== pathDepthOf(path))
      throw new Violation("unauthorised", `${accepts}, but has no base directory for it`);
    if (spec.append && mode === "replace")
      throw new Violation(
        "append_replaced",
        `${accepts}, which replaces an image in a directory that is now append-only`,
      );
  }

  function checkRejected(host: Host, client: ClientSpec, reason: string): void {
    const spec = rulesFor(host, client)?.spec;
    if (spec === undefined || !spec.isServing || directoryKeyOf(client.upload.path) !== SITE_KEY) return;
    const latest = Math.max(host.clock.now().wall, signedBy(client.name)?.timestamp ?? 0);
    const isKeyValid = spec.keys.some(
      (each) => each.key === client.upload.key && each.uploads && latest <= (each.until ?? Infinity),
    );
    const isWrong =
      reason === "dir_is_append_only" ? !spec.append : reason === "signature_mismatch" && isKeyValid;
    if (isWrong)
      throw new Violation(
        "wrongly_refused",
        `${host.name} rejected ${client.name} as ${reason} under an outdated configuration`,
      );
  }

  /** Checks that a version accepted from a peer was signed while its key was valid. */
  function checkAcceptedFromPeer(host: Host, signers: readonly ClientSpec[], timestamp: number): void {
    const mayBeValid = (client: ClientSpec): boolean =>
      rulesFor(host, client)?.spec.keys.some(
        ({ key, until }) => key === client.upload.key && timestamp <= (until ?? Infinity),
      ) !== false;
    if (signers.length > 0 && !signers.some(mayBeValid))
      throw new Violation(
        "unauthorised",
        `${host.name} accepted a version that ${signers[0]?.name} signed with a key that is no longer valid`,
      );
  }

  function checkRequestRoot({ name }: Host, request: DiskRequest): void {
    const root = receivedConfigs.get(name)?.root;
    if (
      (request.kind === "commit" || request.kind === "remove") &&
      root !== undefined &&
      directoryKeyOf(request.place.path) === SITE_KEY &&
      request.place.root !== root
    )
      throw new Violation(
        "stray_entry",
        `${name} modified ${request.place.path} at the old location of a moved base directory`,
      );
  }

  /** Checks that a server responds to users' read requests only with errors while no user may read the directory. */
  function checkReadsDenied(name: string, { users, readRequests }: ReceivedConfig, step: DecodedStep): void {
    const { received } = step;
    if (received?.kind === "request" && received.type.startsWith("Get") && users.has(received.conn))
      readRequests.add(`${received.conn} ${received.id}`);
    for (const { kind, type, conn, id } of step.sent)
      if (kind === "response" && readRequests.delete(`${conn} ${id}`) && type !== "Error")
        throw new Violation(
          "read_by_stranger",
          `${name} sent a ${type} response to a user without read access`,
        );
  }

  return {
    onStep(host, step) {
      const { event, effects } = step;
      const own = receivedConfigs.get(host.name);
      if (own === undefined) return;
      if (event.kind === "conn_open" && event.proof?.by === "user") own.users.add(event.conn);
      if (event.kind === "config_changed") {
        own.root = event.directories.find(({ key }) => key === SITE_KEY)?.root;
        own.isLocked = event.settings?.enforceDownloadKeys.includes(SITE_KEY) ?? own.isLocked;
        if (!own.isLocked) own.readRequests.clear();
      }
      // Skip a starting server, which finishes recovery with the directories that it started with.
      if (host.station.state !== "up") return;
      for (const effect of effects) if (effect.kind === "disk") checkRequestRoot(host, effect.request);
      const isClosed = nodes.get(host.name)?.security?.mode === "closed";
      if (own.isLocked && own.root !== undefined && isClosed) checkReadsDenied(host.name, own, step);
    },
    onStart({ name }) {
      const { directories = [], settings } = nodes.get(name) ?? {};
      const isLocked = settings?.enforceDownloadKeys.includes(SITE_KEY) === true;
      receivedConfigs.set(name, {
        root: directories[0]?.root,
        isLocked,
        users: new Set(),
        readRequests: new Set(),
      });
      if (!clients.has(name)) return;
      const wallOf = (server: string): number => world.host(server)?.clock.now().wall ?? 0;
      configsAtStart.set(
        name,
        new Map(Array.from(nodes, ([server, spec]) => [server, { spec, wall: wallOf(server) }])),
      );
    },
    onTraceEvent(host, { mark, fields, path, image, reason }) {
      if (!mark.startsWith("upload_")) return;
      const timestamp = Number(fields["timestamp"]);
      const signers = signersOf(cluster, path, image);
      if (mark === "upload_learnt")
        return checkAcceptedFromPeer(
          host,
          signers.filter(({ name }) => signedBy(name)?.timestamp === timestamp),
          timestamp,
        );
      const ipOf = (address: unknown): string | undefined => String(address).split(":")[0];
      const client = signers.find(({ address }) => ipOf(address) === ipOf(fields["client"]));
      if (client !== undefined && mark === "upload_accepted") checkAccepted(host, client);
      if (client !== undefined && mark === "upload_refused") checkRejected(host, client, reason);
    },
  };
}
