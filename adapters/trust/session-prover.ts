/**
 * Signs the proof of the user's keys for each TLS session of a client.
 *
 * A server closes a session that sends no request within `PROOF_MS`, and an ssh-agent may prompt its user for each signature. So
 * requests to the agent take turns, and each gets a fresh session. One late signature is retried, because an agent that had to be
 * unlocked signs at once afterwards. A second one in a row ends the command.
 */
import { KeysWrong, type SigningKey } from "../keys/private.ts";
import { type AgentWarning, createKeySigner } from "../keys/sign.ts";
import type { Connected } from "./connect-tls.ts";
import { materialOf, proofPayload, SIGNATURES_MAX, userProof } from "./proof.ts";

/** The time that a server waits for the first request of a session. */
const PROOF_MS = 5_000;
/** A session that has waited longer for its turn is replaced, so that the user has most of `PROOF_MS` to answer. */
const QUEUED_MS_MAX = 500;
const LATE_SIGNATURES_MAX = 2;
const LIMIT = `a closed cluster waits only ${PROOF_MS / 1_000} s for it`;

export type ProvedSession = { readonly connected: Connected; readonly proof: string | null };

export type SessionProver = {
  /** Takes over the session: it is closed if this rejects, or if `reconnect` has replaced it. */
  prove(
    connected: Connected,
    keys: readonly SigningKey[],
    reconnect: () => Promise<Connected>,
  ): Promise<ProvedSession>;
  /** A server has refused a proof, perhaps because a key was skipped. */
  proofRefused(): void;
};

/** @param failed  receives errors of keys, which end the command; errors of `reconnect` only reject */
export function createSessionProver(
  warn: (warning: AgentWarning) => void,
  failed: (error: unknown) => void,
): SessionProver {
  const signer = createKeySigner(warn);
  let queue: Promise<unknown> = Promise.resolve();
  let lateSignatures = 0;
  /** Sessions in the queue fail with the last error of the keys, instead of prompting the user again. */
  let failure: { readonly error: unknown } | null = null;

  function fail({ socket }: Connected, error: unknown): never {
    socket.destroy();
    failure = { error };
    failed(error);
    throw error;
  }

  async function sign(connected: Connected, keys: readonly SigningKey[]): Promise<ProvedSession> {
    try {
      const signatures = await signer.sign(keys, proofPayload(materialOf(connected.socket)), SIGNATURES_MAX);
      return { connected, proof: signatures.length === 0 ? null : userProof(signatures) };
    } catch (error) {
      return fail(connected, error);
    }
  }

  /** Null if the signature came too late; the session is then closed. */
  async function signInTime(
    connected: Connected,
    keys: readonly SigningKey[],
  ): Promise<ProvedSession | null> {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      warn({
        reason: "signature_late",
        message: `ssh-agent has not signed yet, and ${LIMIT}: confirm its prompt`,
      });
    }, PROOF_MS);
    const proved = await sign(connected, keys).finally(() => clearTimeout(timer));
    lateSignatures = isLate ? lateSignatures + 1 : 0;
    if (!isLate) return proved;
    connected.socket.destroy();
    if (lateSignatures < LATE_SIGNATURES_MAX) return null;
    const advice = "confirm its prompt sooner, or add the key without `ssh-add -c`";
    return fail(connected, new KeysWrong(`ssh-agent signed too late; ${LIMIT}: ${advice}`));
  }

  return {
    prove(connected, keys, reconnect) {
      if (keys.every(({ agent }) => agent === undefined)) return sign(connected, keys);
      const queuedAt = performance.now();
      const earlierFailure = failure;
      const turn = queue.then(async () => {
        const isFresh = performance.now() - queuedAt <= QUEUED_MS_MAX && !connected.socket.destroyed;
        if (failure !== null && failure !== earlierFailure) return fail(connected, failure.error);
        if (!isFresh) connected.socket.destroy();
        let proved = isFresh ? await signInTime(connected, keys) : null;
        while (proved === null) proved = await signInTime(await reconnect(), keys);
        return proved;
      });
      queue = turn.catch(() => {}); // the caller handles it
      return turn;
    },
    proofRefused: () => signer.retrySkipped(),
  };
}
