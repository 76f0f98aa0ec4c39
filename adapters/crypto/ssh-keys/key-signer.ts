/**
 * Signs with several keys. An ssh-agent may list keys that it refuses to use here, such as those added with `ssh-add -h HOST`, so a
 * key that the user did not name is skipped when the agent refuses it. Signing fails only if no key signs.
 */
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { AgentRefused, type SigningKey } from "./private-keys.ts";

export type Signature = { readonly publicKey: PublicKey; readonly signature: Uint8Array };

/** A warning about the ssh-agent; `reason` is its code in `--json`. */
export type AgentWarning = { readonly reason: "key_skipped" | "signature_late"; readonly message: string };

export type KeySigner = {
  /** Signs with one key at a time, because the agent may prompt its user for each. Stops after `limit` signatures. */
  sign(keys: readonly SigningKey[], payload: Uint8Array, limit?: number): Promise<readonly Signature[]>;
  /** Makes the next `sign` retry the keys that the ssh-agent refused earlier. */
  retrySkipped(): void;
};

export function createKeySigner(warn: (warning: AgentWarning) => void): KeySigner {
  const skipped = new Set<PublicKey>();
  return {
    async sign(keys, payload, limit = keys.length) {
      if (keys.every(({ publicKey }) => skipped.has(publicKey))) skipped.clear();
      const signatures: Signature[] = [];
      const refusals = new Map<PublicKey, string>();
      for (const { publicKey, sign, agent } of keys) {
        if (signatures.length === limit || skipped.has(publicKey)) continue;
        try {
          signatures.push({ publicKey, signature: await sign(payload) });
        } catch (error) {
          if (!(error instanceof AgentRefused) || agent?.isOptional !== true) throw error;
          refusals.set(publicKey, error.message);
        }
      }
      if (signatures.length === 0 && refusals.size > 0)
        throw new AgentRefused([...refusals.values()].join("; "));
      for (const [publicKey, reason] of refusals) {
        skipped.add(publicKey);
        const message = `skipping a key that ssh-agent did not sign with (${reason}); to use only one key, choose it with -i KEY.pub`;
        warn({ reason: "key_skipped", message });
      }
      return signatures;
    },
    retrySkipped: () => skipped.clear(),
  };
}
