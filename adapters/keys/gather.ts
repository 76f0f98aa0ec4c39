/**
 * Finds the keys that a client signs with.
 *
 * Key files and environment variables are tried first, as in 0.6.12. If they yield no key or cause an error, we also
 * use ssh-agent and prompt for passphrases. The agent's other keys are used only if the user named no key and the
 * default locations hold none.
 */
import { PROTECTED } from "./advice.ts";
import { agentKeys } from "./agent.ts";
import { askPassphrase } from "./passphrase.ts";
import { findPrivateKeys, type FoundKeys, type KeyChoice, type Means, type SigningKey } from "./private.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export async function gatherKeys(
  choice: KeyChoice,
  environment: Environment,
  ask: Means["promptPassphrase"] = (where, again, rounds) => askPassphrase(where, again, rounds, environment),
): Promise<FoundKeys> {
  const plain = findPrivateKeys(choice, environment);
  if (plain.problems.length === 0 && plain.keys.length > 0) return plain;
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const listed = socket === "" ? [] : await agentKeys(socket, !isNamed(choice));
  const own = typeof listed === "string" ? [] : listed;
  const found = findPrivateKeys(choice, environment, {
    findInAgent: (key) => own.find(({ publicKey }) => publicKey === key),
    promptPassphrase: ask,
  });
  const silent =
    typeof listed === "string"
      ? [
          `SSH_AUTH_SOCK: cannot list the keys in ssh-agent (${listed}): restart the agent, or unset the variable`,
        ]
      : [];
  if (found.problems.length > 0) return { ...found, problems: [...found.problems, ...silent] };
  if (found.keys.length > 0) return found;
  return { keys: own, problems: [], warnings: [...found.warnings, ...silent] };
}

/**
 * Returns the key errors that would abort a signing command, as far as they can be detected without prompting for a
 * passphrase.
 */
export async function keyProblems(choice: KeyChoice, environment: Environment): Promise<readonly string[]> {
  const { problems } = await gatherKeys(choice, environment, () => null);
  return problems.filter((problem) => !problem.includes(`: ${PROTECTED}: `));
}

/**
 * Returns the keys, possibly none, that can sign without a passphrase. Errors in other keys are ignored until those
 * keys are needed.
 */
export async function usableKeys(
  choice: KeyChoice,
  environment: Environment,
): Promise<readonly SigningKey[]> {
  const plain = findPrivateKeys(choice, environment);
  if (plain.problems.length === 0 && plain.keys.length > 0) return plain.keys;
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const listed = socket === "" ? [] : await agentKeys(socket, !isNamed(choice));
  const own = typeof listed === "string" ? [] : listed;
  const means: Means = { findInAgent: (key) => own.find(({ publicKey }) => publicKey === key), promptPassphrase: () => null };
  const { keys } = findPrivateKeys(choice, environment, means);
  return keys.length > 0 || isNamed(choice) ? keys : own;
}

function isNamed({ files, variables }: KeyChoice): boolean {
  return files.length > 0 || variables.length > 0;
}
