/**
 * The event loop of a client's connection pool (`kernel/client/pool/connection-pool.ts`). Production and the simulator use the
 * same one. Like the driver of a state machine, it never re-enters: an action may cause further inputs, whose actions are queued.
 */
import type { Effect } from "../../kernel/boundary/effect.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import type { KeyId } from "../../kernel/boundary/security-mode.ts";
import * as kernel from "../../kernel/client/pool/connection-pool.ts";
import type { Caller, ConnectionPool, Lease, NameQuery, PoolAction } from "../../kernel/client/pool/state.ts";
import { assert, unreachable } from "../../kernel/core/base/assert.ts";
import type { Address, ConnId, MonoMs } from "../../kernel/core/model/ids.ts";
import type { Clock, ConnectionPort, HttpPort, Ports } from "./ports.ts";

export type PoolPorts<Who extends Caller> = Pick<ConnectionPort, "send" | "close"> & {
  readonly clock: Clock;
  dial(conn: ConnId, address: Address, caller: Who): void;
  markIdle(conn: ConnId): void;
  trustKeys(conn: ConnId, keys: readonly KeyId[]): void;
  lookUp(query: NameQuery, caller: Who, done: (addresses: readonly Address[]) => void): void;
  /** Calls `run` once the machines that are ready have had their turn. */
  defer(run: () => void): void;
};

export type PoolUser = kernel.LeaseOptions & {
  readonly feed: (event: Event) => void;
  /** Fetches a page from a server that cannot multiplex. */
  readonly getOverHttp: (
    address: Address,
    target: string,
    timeoutMs: number,
    done: Parameters<HttpPort["get"]>[2],
  ) => void;
};

export type PoolLease = {
  /** Takes over the effects that concern the pool, and returns the others. */
  submit(effects: readonly Effect[]): readonly Effect[];
  end(): void;
};

export type PoolDriver<Who extends Caller> = {
  lease(caller: Who, user: PoolUser): PoolLease;
  readonly receive: (event: kernel.SocketEvent) => void;
  /** Returns the frame to send with a dial's upgrade request. Call it as late as possible. */
  readonly earlyFrameOf: (conn: ConnId) => Uint8Array | null;
  endCaller(caller: Who): void;
  closeIdle(): void;
};

const takenOver = (): void => assert(false, "the pool takes over a client's network effects");

/** The network ports of a machine whose effects pass through `PoolLease.submit`. */
export const POOLED_PORTS: Pick<Ports, "links" | "pages" | "names"> = {
  links: { dial: takenOver, send: takenOver, close: takenOver },
  pages: { get: takenOver },
  names: { resolve: takenOver },
};

export function createPoolDriver<Who extends Caller>(
  pool: ConnectionPool,
  ports: PoolPorts<Who>,
): PoolDriver<Who> {
  const users = new Map<Lease, PoolUser>();
  let isBusy = false;
  let isFlushDue = false;

  function update(apply: () => void): void {
    pool.now = ports.clock.now().mono;
    apply();
    if (isBusy) return;
    isBusy = true;
    try {
      while (pool.actions.length > 0) pool.actions.splice(0).forEach(perform);
    } finally {
      isBusy = false;
    }
    if (pool.wakeAt < Infinity) ports.clock.setAlarm(pool.wakeAt as MonoMs, wake);
    if (isFlushDue || !kernel.needsFlush(pool)) return;
    isFlushDue = true;
    ports.defer(flush);
  }

  function wake(): void {
    update(() => kernel.handleWake(pool));
  }

  function flush(): void {
    isFlushDue = false;
    update(() => kernel.flush(pool));
  }

  function perform(action: PoolAction): void {
    switch (action.kind) {
      case "dial":
        return ports.dial(action.conn, action.address, action.caller as Who);
      case "send":
        return ports.send(action.conn, action.bytes);
      case "close":
        return ports.close(action.conn);
      case "mark_idle":
        return ports.markIdle(action.conn);
      case "trust_keys":
        return ports.trustKeys(action.conn, action.keys);
      case "look_up":
        return ports.lookUp(action.query, action.caller as Who, (found) =>
          update(() => kernel.recordLookup(pool, action.query, found)),
        );
      case "http_get": {
        const { lease, op, address, target } = action.page;
        return users.get(lease)?.getOverHttp(address, target, action.timeoutMs, (body, date, info) => {
          users
            .get(lease)
            ?.feed({ kind: "http_got", op, body, ...info, ...(date !== undefined && { date }) });
        });
      }
      case "deliver":
        return users.get(action.lease)?.feed(action.event);
      default:
        return unreachable(action);
    }
  }

  return {
    lease(caller, user) {
      const lease = kernel.createLease(caller, user);
      users.set(lease, user);
      return {
        submit(effects) {
          let others = effects;
          if (effects.length > 0 && users.has(lease))
            update(() => (others = effects.filter((effect) => !kernel.submit(pool, lease, effect))));
          return others;
        },
        end() {
          if (users.delete(lease)) update(() => kernel.endLease(pool, lease));
        },
      };
    },
    receive: (event) => update(() => kernel.handleSocketEvent(pool, event)),
    earlyFrameOf: (conn) => kernel.takeEarlyFrame(pool, conn),
    endCaller: (caller) => update(() => kernel.endCaller(pool, caller)),
    closeIdle: () => update(() => kernel.closeIdleConnections(pool)),
  };
}
