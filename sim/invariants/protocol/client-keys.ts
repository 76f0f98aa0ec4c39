/**
 * A client that stays connected follows a rotation of the cluster key as well as one that has just connected.
 *
 * Once the faults have ended, a client that is connected to a closed server trusts every key that a new client would learn
 * there, and the server still accepts the key of that connection. At no time does a client learn a key from an
 * unauthenticated connection.
 *
 * The rule has two conditions. A client never goes back to a key that another server has already replaced, and only a
 * connection with the `multiplex` feature carries keys after its handshake.
 */
import type { Model } from "../../model/model.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { createClientTrust } from "../../world/network/client-trust.ts";
import type { OpenConnection } from "../../world/network/connections.ts";
import { simulateHandshake } from "../../world/network/fake-crypto.ts";
import type { InvariantFactory, Pending } from "../invariant.ts";
import { Violation } from "../violation.ts";

export const currentClientKeys: InvariantFactory = ({ model, world }) => ({
  onStep: (host) => checkSources(host),
  onConverged: () => world.hosts().forEach(checkSources),
  findPending(healthy) {
    for (const client of world.hosts()) {
      if (client.station.listens || client.state() !== "running") continue;
      for (const connection of world.links.dialledBy(client.station)) {
        if (!healthy.some(({ station }) => station === connection.server)) continue;
        const pending = compareWithNewClient(model, client, connection);
        if (pending !== null) return pending;
      }
    }
    return null;
  },
});

function checkSources({ name, station }: Host): void {
  const [key] = station.secrets.trust.unauthenticated;
  if (key !== undefined)
    throw new Violation("key_unauthenticated", `${name} learnt ${key} from an unauthenticated connection`);
}

function compareWithNewClient(
  model: Model,
  { name, station: { secrets } }: Host,
  { server, key, isMultiplexed }: OpenConnection,
): Pending | null {
  const newClient = { ...secrets, trust: createClientTrust() };
  const accepted = simulateHandshake(newClient, server.secrets, false, true)?.serverKeys?.accepted;
  if (accepted === undefined) return null;
  if (key === null)
    return ["keys_stale", `${name} keeps an unauthenticated connection to the closed server ${server.name}`];
  const missesKeys = (): boolean => model.excuse("keys_not_pushed", !isMultiplexed);
  if (!accepted.includes(key) && !missesKeys())
    return ["keys_stale", `${name} keeps a connection to ${server.name} with the removed key ${key}`];
  const { keys, replaced } = secrets.trust;
  const missing = accepted.find(
    (each) => !keys.includes(each) && !model.excuse("replaced_cluster_key", replaced.has(each)),
  );
  return missing === undefined || missesKeys()
    ? null
    : ["keys_stale", `${name} is connected to ${server.name}, but does not trust its key ${missing}`];
}
