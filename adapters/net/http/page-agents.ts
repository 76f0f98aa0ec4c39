/** The HTTP agents of a page client. Idle ones can pass to another client, together with their open connections. */
import { Agent, type ClientRequestArgs } from "node:http";
import type { Duplex } from "node:stream";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { normaliseAddress } from "../address.ts";
import type { Dialler } from "../tls/dialler.ts";

/** An idle connection is closed after this time. */
const IDLE_TIMEOUT_MS = 20_000;
/** Maximum number of TLS sessions to one server. Each needs a signature, for which an SSH agent may prompt the user. */
const SESSIONS_MAX = 2;
/** A survey requests this many pages of a server at once. */
const PLAIN_IDLE_MAX = 6;
/** A pooled agent keeps direct connections to this many servers, so that a large cluster does not use up the descriptors. */
const POOLED_SERVERS_MAX = 16;

export type IdleAgents = PageAgents[];

type Opener = (address: Address, localAddress: string | undefined) => Promise<Duplex>;

export class PageAgents {
  /** Opens new TLS sessions and tunnels. It belongs to the client that is using the agents. */
  dialler: Dialler | undefined;
  readonly proofs = new WeakMap<Duplex, string>();
  readonly secure: Agent;
  readonly plain: Agent | false;

  /** @param keepAlive  applies to direct plaintext connections. Handshakes and tunnels are slow, so those are always reused. */
  constructor(dialler: Dialler | undefined, keepAlive: boolean | "pooled") {
    this.dialler = dialler;
    this.secure = new OpeningAgent(SESSIONS_MAX, async (address, localAddress) => {
      assert(this.dialler !== undefined, "only a dialler asks for TLS");
      const { socket, proof } = await this.dialler.open(address, localAddress);
      if (proof !== null) this.proofs.set(socket, proof);
      return socket;
    });
    const options = { keepAlive: true, timeout: IDLE_TIMEOUT_MS, maxFreeSockets: 1 };
    if (dialler?.tunnel !== undefined)
      this.plain = new OpeningAgent(Infinity, (address) => {
        assert(this.dialler?.tunnel !== undefined, "all clients of a pool have the same proxy");
        return this.dialler.tunnel(address);
      });
    else if (keepAlive === "pooled")
      this.plain = new PooledAgent({ ...options, maxFreeSockets: PLAIN_IDLE_MAX });
    else this.plain = keepAlive && new Agent(options);
    if (keepAlive !== "pooled") this.secure.maxFreeSockets = 1;
  }

  destroy(): void {
    this.secure.destroy();
    if (this.plain !== false) this.plain.destroy();
  }
}

class OpeningAgent extends Agent {
  readonly #open: Opener;

  constructor(maxSockets: number, open: Opener) {
    super({ keepAlive: true, timeout: IDLE_TIMEOUT_MS, maxFreeSockets: SESSIONS_MAX, maxSockets });
    this.#open = open;
  }

  override createConnection(
    { host, port, localAddress }: ClientRequestArgs,
    created: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    this.#open(normaliseAddress(host ?? "", Number(port)), localAddress).then(
      (socket) => created(null, socket),
      (error: Error) => created(error, undefined as never),
    );
  }
}

class PooledAgent extends Agent {
  /** Node.js closes the socket unless this returns true, although its declared type is void. */
  override keepSocketAlive(socket: Duplex): unknown {
    return Object.keys(this.freeSockets).length <= POOLED_SERVERS_MAX && super.keepSocketAlive(socket);
  }
}
