/**
 * Finds the keys that a client signs with.
 *
 * Key files and environment variables are tried first, as in 0.6.12. If they yield no key or cause an error, we also
 * use ssh-agent and prompt for passphrases. The agent's other keys are used only if the user named no key and the
 * default locations hold none.
 */
import { PASSPHRASE_PROTECTED } from "./error-messages.ts";
import { listAgentKeys } from "./ssh-agent.ts";
import { promptForPassphrase } from "./passphrase-prompt.ts";
import {
  findPrivateKeys,
  type FoundKeys,
  type KeySelection,
  type KeyUnlockers,
  type SigningKey,
} from "./private-keys.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export async function discoverSigningKeys(
  choice: KeySelection,
  environment: Environment,
  promptPassphrase: KeyUnlockers["promptPassphrase"] = (where, isRetry, rounds) =>
    promptForPassphrase(where, isRetry, rounds, environment),
): Promise<FoundKeys> {
  const unencrypted = findPrivateKeys(choice, environment);
  if (unencrypted.problems.length === 0 && unencrypted.keys.length > 0) return unencrypted;
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const agentResult = socket === "" ? [] : await listAgentKeys(socket, !hasExplicitKeys(choice));
  const keysInAgent = typeof agentResult === "string" ? [] : agentResult;
  const found = findPrivateKeys(choice, environment, {
    findInAgent: (key) => keysInAgent.find(({ publicKey }) => publicKey === key),
    promptPassphrase,
  });
  const agentErrors =
    typeof agentResult === "string"
      ? [
          `SSH_AUTH_SOCK: cannot list the keys in ssh-agent (${agentResult}): restart the agent, or unset the variable`,
        ]
      : [];
  if (found.problems.length > 0) return { ...found, problems: [...found.problems, ...agentErrors] };
  if (found.keys.length > 0) return found;
  return { keys: keysInAgent, problems: [], warnings: [...found.warnings, ...agentErrors] };
}

/**
 * Returns the key errors that would abort a signing command, as far as they can be detected without prompting for a
 * passphrase.
 */
export async function findKeyErrors(
  choice: KeySelection,
  environment: Environment,
): Promise<readonly string[]> {
  const { problems } = await discoverSigningKeys(choice, environment, () => null);
  return problems.filter((problem) => !problem.includes(`: ${PASSPHRASE_PROTECTED}: `));
}

/**
 * Returns the keys, possibly none, that can sign without a passphrase. Errors in other keys are ignored until those
 * keys are needed.
 */
export async function findUnlockedKeys(
  choice: KeySelection,
  environment: Environment,
): Promise<readonly SigningKey[]> {
  const unencrypted = findPrivateKeys(choice, environment);
  if (unencrypted.problems.length === 0 && unencrypted.keys.length > 0) return unencrypted.keys;
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const agentResult = socket === "" ? [] : await listAgentKeys(socket, !hasExplicitKeys(choice));
  const keysInAgent = typeof agentResult === "string" ? [] : agentResult;
  const unlockers: KeyUnlockers = {
    findInAgent: (key) => keysInAgent.find(({ publicKey }) => publicKey === key),
    promptPassphrase: () => null,
  };
  const { keys } = findPrivateKeys(choice, environment, unlockers);
  return keys.length > 0 || hasExplicitKeys(choice) ? keys : keysInAgent;
}

function hasExplicitKeys({ files, variables }: KeySelection): boolean {
  return files.length > 0 || variables.length > 0;
}
