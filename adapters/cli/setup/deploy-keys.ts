/** Chooses the deploy keys of a new cluster: those that this client signs with, and those of `--deploy-key`. */
import { existsSync, mkdirSync } from "node:fs";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import { CONFIG_DIRECTORY, type Configuration } from "../../../kernel/client/setup/hosts/host.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { formatConfigProblem, type ConfigProblem } from "../../config/config-problem.ts";
import { newKeyPair } from "../../crypto/ssh-keys/generate-key-pair.ts";
import { discoverSigningKeys } from "../../crypto/ssh-keys/key-discovery.ts";
import { parsePublicKeys, printFingerprint, printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { type DeployKey, readDeployKeys } from "../../daemon/commands/init/inputs.ts";
import { writeUtf8 } from "../../process/io/utf8-file.ts";
import { homeDirectoryOf } from "../../process/user-directories.ts";
import { fail, failIfAny } from "./failure.ts";

export type DeployKeys = {
  /** The lines for `master.key`. */
  readonly lines: readonly string[];
  /** A key that was generated because the user has none. It is not yet stored. */
  readonly created: { readonly file: string; readonly store: () => void } | null;
};

export async function readGivenKeys(files: readonly string[]): Promise<readonly DeployKey[]> {
  const problems: ConfigProblem[] = [];
  const keys = await readDeployKeys(files, problems);
  failIfAny(problems.map((each) => ({ reason: "keys", host: null, message: formatConfigProblem(each) })));
  return keys;
}

export async function chooseDeployKeys(
  identity: string | null,
  given: readonly DeployKey[],
): Promise<DeployKeys> {
  const { keys, problems } = await discoverSigningKeys(
    { files: identity === null ? [] : [identity], variables: [] },
    process.env,
  );
  failIfAny(problems.map((message) => ({ reason: "keys", host: null, message })));
  const own = keys
    .filter(({ publicKey }) => !given.some(({ key }) => key === publicKey))
    .map(({ publicKey, comment = "" }) => `${printPublicKey(publicKey)} ${printable(comment)}`.trim());
  const lines = [...new Set([...own, ...given.map(({ line }) => line)])];
  if (keys.length > 0) return { lines, created: null };
  const home = homeDirectoryOf(process.env);
  const file = join(home ?? "", ".ssh/id_ciruela");
  if (home === null || existsSync(file) || existsSync(`${file}.pub`))
    return fail(
      "keys",
      null,
      "no deploy key was found: create one with `ssh-keygen -t ed25519`, and give it with -i",
    );
  const pair = newKeyPair(printable(`${process.env["USER"] || "deploy"}@${hostname()}`));
  const store = (): void => {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeUtf8(file, pair.private, { flag: "wx", mode: 0o600, flush: true });
    writeUtf8(`${file}.pub`, `${pair.public}\n`);
  };
  return { lines: [pair.public, ...lines], created: { file, store } };
}

/** `--deploy-key` never changes an existing cluster, so it must not seem to have added one. */
export function requireListedKeys(given: readonly DeployKey[], configuration: Configuration): void {
  const file = `${CONFIG_DIRECTORY}/master.key`;
  const { keys, ending } = parsePublicKeys(file, Buffer.from(configuration.get(file)?.text ?? ""));
  for (const { key } of given)
    if (!keys.includes(key) && !ending.some((each) => each.key === key))
      fail(
        "usage",
        null,
        `the cluster already exists without the deploy key ${printFingerprint(key)}: add its line to master.key in the cluster directory, which \`ciruela setup --import\` creates if you have none, and run \`ciruela setup\``,
      );
}
