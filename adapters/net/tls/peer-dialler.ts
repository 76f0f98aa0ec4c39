/** Opens a server's TLS sessions to its peers. Both sides prove that they hold one of the cluster's keys. */
import type { Dialler } from "./dialler.ts";
import { connectTls } from "./connect.ts";
import type { Keyring } from "../../crypto/auth/keyring.ts";
import { clusterProof, keyingMaterialOf } from "../../crypto/auth/proof-header.ts";
import { serverNameOf } from "./sni-name.ts";
import { createSessionWatch } from "./session-revocation.ts";

export function createPeerDialler(keyring: Keyring): Dialler {
  const hasKey = (): boolean => keyring.now().keys.length > 0;
  const watch = createSessionWatch(keyring);
  return {
    wantsTls: (_, requested) => hasKey() && (requested || keyring.now().mode === "closed"),
    plainRefused: hasKey,
    async open(address, localAddress) {
      const [first] = keyring.now().keys;
      if (first === undefined) throw new Error("no cluster key to open a TLS session with");
      const { socket, server } = await connectTls({
        address,
        localAddress,
        serverName: serverNameOf(first.id),
      });
      // During a key rotation, the peer may present a different key from the one that we requested.
      const shared = keyring.now().keys.find(({ id }) => id === server);
      if (shared === undefined) {
        socket.destroy();
        throw new Error(`${address} presented the key ${server}, which is not one of this cluster's keys`);
      }
      watch(socket, ({ keys }) => keys.some(({ id }) => id === shared.id));
      return {
        socket,
        proved: { by: "cluster", key: shared.id },
        proof: clusterProof(shared, keyingMaterialOf(socket)),
      };
    },
  };
}
