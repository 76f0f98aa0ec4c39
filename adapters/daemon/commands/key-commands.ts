/** Implements `ciruela-server keygen FILE` and `ciruela-server token`. */
import {
  chmodSync,
  chownSync,
  fsyncSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { linesOf } from "../../../kernel/core/base/text.ts";
import { CLUSTER_KEY_FILE, readClusterKeys } from "../config/credentials/cluster-key-file.ts";
import type { KeyCommand } from "../config/command-line/key-command-args.ts";
import { type ConfigProblem, formatConfigProblem, fileProblem } from "../../config/config-problem.ts";
import { readTextFile } from "../../config/text-file.ts";
import { PAGE_TOKENS_FILE, formatTokenLine, readTokens } from "../config/credentials/tokens-file.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { CLUSTER_KEYS_MAX, newClusterKey, parseClusterKeys } from "../../crypto/auth/cluster-key.ts";
import { digestOfToken, newToken, derivePageToken } from "../../crypto/auth/page-token.ts";
import { syncDirectory, withOpenFile } from "../../process/io/open-file.ts";

export type KeyCommandResult = {
  readonly out: string;
  readonly err: string;
  /** 0 on success, 74 if a file already exists or cannot be written, and 78 if the key is missing or invalid. */
  readonly exit: 0 | 74 | 78;
};

const TOKENS_MODE = 0o644; // Root creates the file and the server must read it. It holds no secrets.
const NEWLINE = 0x0a;

export function runKeyCommand(command: KeyCommand): KeyCommandResult {
  if (command.kind === "token") return showToken(command.configBaseDir);
  if (command.kind === "add_token") return addToken(command);
  return command.isAdded ? addKey(command.file) : generateKey(command.file);
}

function showToken(directory: string): KeyCommandResult {
  const { value, problems } = readClusterKeys(directory);
  const [first] = value;
  if (first !== undefined) return { out: `${derivePageToken(first)}\n`, err: "", exit: 0 };
  const remedy =
    "specify the configuration directory with -c DIR, or generate a key with `ciruela-server keygen FILE`";
  return failure(
    78,
    ...(problems.length > 0
      ? problems
      : [fileProblem(`${directory}/${CLUSTER_KEY_FILE}`, "no such file", remedy)]),
  );
}

/**
 * Creates a named token for the status pages. Its line is appended to the tokens file in a single write, so concurrent
 * commands cannot lose a line.
 */
function addToken({
  configBaseDir,
  name,
  isForMetrics,
}: Extract<KeyCommand, { kind: "add_token" }>): KeyCommandResult {
  const file = join(configBaseDir, PAGE_TOKENS_FILE);
  const before = readTextFile(file, configBaseDir);
  if (before.kind === "wrong") return failure(78, fileProblem(file, before.what, before.remedy));
  if (readTokens(configBaseDir).tokens.some((each) => each.name === name))
    return failure(
      74,
      fileProblem(file, `already has a token named ${name}`, "remove its line, or choose another name"),
    );
  const token = newToken();
  const line = formatTokenLine({
    name,
    kind: isForMetrics ? "metrics" : "pages",
    digest: digestOfToken(token),
  });
  const needsNewline = before.kind === "read" && before.bytes.length > 0 && before.bytes.at(-1) !== NEWLINE;
  try {
    writeDurably(file, `${needsNewline ? "\n" : ""}${line}\n`, "a");
    if (before.kind === "missing") chmodSync(file, TOKENS_MODE);
  } catch (error) {
    return failure(74, writeFailure(file, errnoOf(error)));
  }
  const next = `This token is shown only once. Copy ${file} to all servers, which reload it within 5 seconds.\nTo revoke the token, remove the line for ${name} from that file.\n`;
  return { out: `${token}\n`, err: next, exit: 0 };
}

function generateKey(file: string): KeyCommandResult {
  const { line, id } = newClusterKey();
  try {
    writeDurably(file, line, "wx");
  } catch (error) {
    const code = errnoOf(error);
    const remedy = "choose another name, or add a second key to the file with --add";
    if (code === "EEXIST") return failure(74, fileProblem(file, "already exists", remedy));
    return failure(74, writeFailure(file, code));
  }
  return { out: `${id}\n`, err: NEW_KEY_INSTRUCTIONS, exit: 0 };
}

/**
 * Adds another cluster key to an existing key file. The file is replaced atomically, because a server may read it at
 * any moment.
 */
function addKey(link: string): KeyCommandResult {
  const read = readTextFile(link);
  if (read.kind !== "read") {
    const [what, remedy] =
      read.kind === "missing"
        ? ["no such file", "generate the first key without --add"]
        : [read.what, read.remedy];
    return failure(78, fileProblem(link, what, remedy));
  }
  const { keys, problems } = parseClusterKeys(link, read.bytes);
  if (problems.length > 0) return failure(78, ...problems);
  if (keys.length >= CLUSTER_KEYS_MAX)
    return failure(
      78,
      fileProblem(link, `${keys.length} keys`, "remove the keys that no server uses any more"),
    );
  const { line, id } = newClusterKey();
  const lines = linesOf(read.bytes.toString("utf8"));
  const first = lines.findIndex((each) => parseClusterKeys(link, Buffer.from(each)).keys.length > 0);
  const text = [...lines.slice(0, first + 1), line.trimEnd(), ...lines.slice(first + 1)].join("\n");
  try {
    const file = realpathSync(link);
    const temporary = `${file}.new`;
    rmSync(temporary, { force: true });
    writeDurably(temporary, `${text.trimEnd()}\n`, "wx");
    const { uid, gid, mode } = statSync(file);
    chownSync(temporary, uid, gid);
    chmodSync(temporary, mode & 0o777);
    renameSync(temporary, file);
  } catch (error) {
    return failure(74, writeFailure(link, errnoOf(error)));
  }
  return { out: `${id}\n`, err: ROTATION_INSTRUCTIONS, exit: 0 };
}

function writeDurably(file: string, text: string, flag: "wx" | "a"): void {
  withOpenFile(file, flag, (fd) => {
    writeFileSync(fd, text);
    fsyncSync(fd);
  });
  syncDirectory(dirname(file));
}

function writeFailure(file: string, code: string): ConfigProblem {
  return fileProblem(file, `cannot be written (${code})`, "choose a directory that you can write to");
}

function failure(exit: 74 | 78, ...problems: readonly ConfigProblem[]): KeyCommandResult {
  return { out: "", err: problems.map((each) => `${formatConfigProblem(each)}\n`).join(""), exit };
}

const NEW_KEY_INSTRUCTIONS = `
This is the fingerprint of the new cluster key. Keep the file secret: any host
that has it can join the cluster.

1. Copy the file to every server as cluster.key in the configuration directory,
   readable only by the server's user:
     install -o ciruela -g ciruela -m 0600 FILE /etc/ciruela/cluster.key
   A server with this file is closed: it accepts only encrypted traffic.
2. If server.yaml sets \`mode: open\`, change it to \`mode: mixed\` on every
   server and reload it. When security.next_step at /status/ tells you to, do
   the same with \`mode: closed\`.
`;

const ROTATION_INSTRUCTIONS = `
This is the fingerprint of the new cluster key, which is now the second key in
the file. Complete each step on all servers before you start the next one.
security.next_step at /status/ shows when a step is complete.

1. Copy the file to all servers. They accept both keys and use the first.
2. Move the new key to the first line and copy the file again. The servers now
   use the new key.
3. Remove the old key and copy the file again.
`;
