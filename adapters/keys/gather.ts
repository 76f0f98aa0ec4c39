/**
 * The keys a client signs with: files and variables as 0.6.12 takes them; where that is not enough, those that an agent
 * holds and those that a passphrase opens. The agent's own keys are taken when nothing was named and nothing is in the
 * usual places.
 */
import { PROTECTED } from "./advice.ts";
import { agentKeys } from "./agent.ts";
import { askPassphrase } from "./passphrase.ts";
import { findPrivateKeys, type FoundKeys, type KeyChoice, type Means, type SigningKey } from "./private.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export async function gatherKeys(
  choice: KeyChoice,
  environment: Environment,
  ask: Means["ask"] = (where, again, rounds) => askPassphrase(where, again, rounds, environment),
): Promise<FoundKeys> {
  const plain = findPrivateKeys(choice, environment);
  if (plain.problems.length === 0 && plain.keys.length > 0) return plain;
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const listed = socket === "" ? [] : await agentKeys(socket, !isNamed(choice));
  const own = typeof listed === "string" ? [] : listed;
  const found = findPrivateKeys(choice, environment, {
    inAgent: (key) => own.find(({ publicKey }) => publicKey === key),
    ask,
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

/** What would end a command that signs, as far as it shows without a question for a passphrase. */
export async function keyProblems(choice: KeyChoice, environment: Environment): Promise<readonly string[]> {
  const { problems } = await gatherKeys(choice, environment, () => null);
  return problems.filter((problem) => !problem.includes(`: ${PROTECTED}: `));
}

/** Those that sign without a passphrase, which may be none: a problem of the others counts only where they are needed. */
export async function usableKeys(
  choice: KeyChoice,
  environment: Environment,
): Promise<readonly SigningKey[]> {
  const plain = findPrivateKeys(choice, environment);
  if (plain.problems.length === 0 && plain.keys.length > 0) return plain.keys;
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const listed = socket === "" ? [] : await agentKeys(socket, !isNamed(choice));
  const own = typeof listed === "string" ? [] : listed;
  const means: Means = { inAgent: (key) => own.find(({ publicKey }) => publicKey === key), ask: () => null };
  const { keys } = findPrivateKeys(choice, environment, means);
  return keys.length > 0 || isNamed(choice) ? keys : own;
}

function isNamed({ files, variables }: KeyChoice): boolean {
  return files.length > 0 || variables.length > 0;
}
