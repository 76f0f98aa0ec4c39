/**
 * Signs the proof of the user's keys for each of a client's TLS sessions.
 *
 * A server closes a session that sends no request within `PROOF_TIMEOUT_MS`, and an ssh-agent may prompt its user for each
 * signature. Requests to the agent are therefore serialised, and each gets a fresh session. One late signature is
 * retried, because an agent that had to be unlocked signs at once afterwards. A second late signature in a row fails
 * the command.
 */
import { KeysWrong, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { type AgentWarning, createKeySigner } from "../../crypto/ssh-keys/key-signer.ts";
import type { TlsConnection } from "./connect.ts";
import {
  keyingMaterialOf,
  proofPayload,
  PROOF_SIGNATURES_MAX,
  userProof,
} from "../../crypto/auth/proof-header.ts";

/** How long a server waits for the first request in a session. */
const PROOF_TIMEOUT_MS = 5_000;
/**
 * A TLS session that has waited longer than this for its turn to be signed is reopened. This leaves the user most of
 * `PROOF_TIMEOUT_MS` to confirm the ssh-agent's prompt.
 */
const QUEUED_MS_MAX = 500;
const LATE_SIGNATURES_MAX = 2;
const TIMEOUT_MESSAGE = `a closed cluster waits only ${PROOF_TIMEOUT_MS / 1_000} s for it`;

export type ProvedSession = { readonly connected: TlsConnection; readonly proof: string | null };

/**
 * Creates the prover. `failed` receives key errors, which are fatal to the command; errors from `reconnect` only
 * reject.
 */
export function createSessionProver(warn: (warning: AgentWarning) => void, failed: (error: unknown) => void) {
  const signer = createKeySigner(warn);
  let queue: Promise<unknown> = Promise.resolve();
  let lateSignatures = 0;
  /**
   * The most recent signing error, or null. TLS sessions that are waiting to be signed fail with it instead of
   * prompting the user again.
   */
  let failure: { readonly error: unknown } | null = null;

  function fail({ socket }: TlsConnection, error: unknown): never {
    socket.destroy();
    failure = { error };
    failed(error);
    throw error;
  }

  async function sign(connected: TlsConnection, keys: readonly SigningKey[]): Promise<ProvedSession> {
    try {
      const signatures = await signer.sign(
        keys,
        proofPayload(keyingMaterialOf(connected.socket)),
        PROOF_SIGNATURES_MAX,
      );
      return { connected, proof: signatures.length === 0 ? null : userProof(signatures) };
    } catch (error) {
      return fail(connected, error);
    }
  }

  /**
   * Signs the proof for a TLS session. If signing takes longer than the server waits, closes the session and returns
   * null.
   */
  async function signInTime(
    connected: TlsConnection,
    keys: readonly SigningKey[],
  ): Promise<ProvedSession | null> {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      warn({
        reason: "signature_late",
        message: `ssh-agent has not signed yet, and ${TIMEOUT_MESSAGE}: confirm its prompt`,
      });
    }, PROOF_TIMEOUT_MS);
    const proved = await sign(connected, keys).finally(() => clearTimeout(timer));
    lateSignatures = isLate ? lateSignatures + 1 : 0;
    if (!isLate) return proved;
    connected.socket.destroy();
    if (lateSignatures < LATE_SIGNATURES_MAX) return null;
    const advice = "confirm its prompt sooner, or add the key without `ssh-add -c`";
    return fail(connected, new KeysWrong(`ssh-agent signed too late; ${TIMEOUT_MESSAGE}: ${advice}`));
  }

  return {
    /**
     * Signs the proof for a TLS session. The session is closed if signing fails, or if `reconnect` opens a new one in its
     * place.
     */
    prove(
      connected: TlsConnection,
      keys: readonly SigningKey[],
      reconnect: () => Promise<TlsConnection>,
    ): Promise<ProvedSession> {
      if (keys.every(({ agent }) => agent === undefined)) return sign(connected, keys);
      const queuedAt = performance.now();
      const earlierFailure = failure;
      const task = queue.then(async () => {
        const isFresh = performance.now() - queuedAt <= QUEUED_MS_MAX && !connected.socket.destroyed;
        if (failure !== null && failure !== earlierFailure) return fail(connected, failure.error);
        if (!isFresh) connected.socket.destroy();
        let proved = isFresh ? await signInTime(connected, keys) : null;
        while (proved === null) proved = await signInTime(await reconnect(), keys);
        return proved;
      });
      queue = task.catch(() => {}); // The caller handles the rejection.
      return task;
    },
    /** Called when a server rejects a proof. The next proof then retries the keys that the ssh-agent refused to sign with. */
    proofRefused: () => signer.retrySkipped(),
  };
}
