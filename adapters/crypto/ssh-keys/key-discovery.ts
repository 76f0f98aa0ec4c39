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
import { type Environment, IS_WINDOWS } from "../../process/platform.ts";

/** The OpenSSH agent of Windows is a service with a fixed address, and sets no environment variable. */
const WINDOWS_AGENT_PIPE = String.raw`\\.\pipe\openssh-ssh-agent`;
const NAMED_PIPE = /^[\\/]{2}[.?][\\/]pipe[\\/]/i;

export async function discoverSigningKeys(
  choice: KeySelection,
  environment: Environment,
  promptPassphrase: KeyUnlockers["promptPassphrase"] = (where, isRetry, rounds) =>
    promptForPassphrase(where, isRetry, rounds, environment),
): Promise<FoundKeys> {
  const unencrypted = findPrivateKeys(choice, environment);
  if (unencrypted.problems.length === 0 && unencrypted.keys.length > 0) return unencrypted;
  const { found, keysInAgent, agentErrors } = await findWithAgent(choice, environment, promptPassphrase);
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
  const { found, keysInAgent } = await findWithAgent(choice, environment, () => null);
  return found.keys.length > 0 || hasExplicitKeys(choice) ? found.keys : keysInAgent;
}

/** Loads the keys again, and unlocks encrypted ones through the user's agent or with `promptPassphrase`. */
async function findWithAgent(
  choice: KeySelection,
  environment: Environment,
  promptPassphrase: KeyUnlockers["promptPassphrase"],
) {
  const listed = await queryAgent(choice, environment);
  const keysInAgent = typeof listed === "string" ? [] : listed;
  const findInAgent: KeyUnlockers["findInAgent"] = (key) =>
    keysInAgent.find(({ publicKey }) => publicKey === key);
  const remedy = "restart the agent, or unset the variable";
  const agentErrors =
    typeof listed === "string"
      ? [`SSH_AUTH_SOCK: cannot list the keys in ssh-agent (${listed}): ${remedy}`]
      : [];
  const hasAgentKeys = keysInAgent.length > 0;
  const found = findPrivateKeys(choice, environment, { findInAgent, hasAgentKeys, promptPassphrase });
  return { found, keysInAgent, agentErrors };
}

/** Returns the keys in the user's agent, or an error message if `SSH_AUTH_SOCK` names one that does not respond. */
async function queryAgent(
  choice: KeySelection,
  environment: Environment,
): Promise<readonly SigningKey[] | string> {
  const socket = environment["SSH_AUTH_SOCK"] ?? "";
  const isOptional = !hasExplicitKeys(choice);
  if (!IS_WINDOWS || NAMED_PIPE.test(socket)) return socket === "" ? [] : listAgentKeys(socket, isOptional);
  // The agent of Git Bash uses an emulated socket, to which Node.js cannot connect.
  const keys = await listAgentKeys(WINDOWS_AGENT_PIPE, isOptional);
  if (typeof keys !== "string") return keys;
  return socket === ""
    ? []
    : "on Windows, the agent must listen on a named pipe, as the OpenSSH service does";
}

function hasExplicitKeys({ files, variables }: KeySelection): boolean {
  return files.length > 0 || variables.length > 0;
}
