/**
 * `ciruela edit`: opens one file of a deployed image in the user's editor and uploads the result. If the upload fails,
 * the edited file is kept so that no work is lost.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { isPipe } from "../../crypto/ssh-keys/piped-keys.ts";
import { proxyWithoutCredentials } from "../../net/proxy/proxy-url.ts";
import { defineCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { printable, quoted, shellQuote } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { formatHostArguments } from "../args/hosts.ts";
import {
  CONDITIONAL_REMARK,
  DIR_OPTION,
  flag,
  hidden,
  optional,
  PLAIN_OPTION,
  required,
  TRUSTED_BASE_OPTION,
  UPLOAD_OPTIONS,
  type ClusterOptions,
  CHANGE_OPTIONS,
} from "../args/options.ts";
import type { FileCommand, StagingPaths, FileChangeStrategy } from "../../client/update/change-file.ts";
import {
  promptYesNo,
  renderFileDiff,
  editFile,
  mergeIntoFile,
  promptOf,
} from "../session/editor-and-prompts.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { parseFileCommand, runFileCommand, FILE_COMMAND_STATUSES } from "../workflows/file-command.ts";

/**
 * If the editor exits within this time and the file is unchanged, it is probably a GUI editor that returned while its
 * window was still open.
 */
const QUICK_EXIT_MS = 3_000;
const GUI_EDITOR_HINT = " If the editor opens its own window, make it wait, as in `EDITOR='code --wait'`.";
const MERGE_NOTES = {
  clean: "another deployment changed this file too, and your edit was merged with it",
  conflict: "another deployment changed the same lines: resolve the conflicts marked with <<<<<<<",
};

export default defineCommand({
  options: {
    ...UPLOAD_OPTIONS,
    dir: DIR_OPTION,
    file: required("-f, --file <PATH>", "file to edit, such as /data.json"),
    ...CHANGE_OPTIONS,
    trustedKeys: TRUSTED_BASE_OPTION,
    yes: flag(
      "-y, --yes",
      "do not prompt: upload without showing the diff, and only warn about an untrusted signer",
    ),
    editor: hidden(optional("--editor <PROGRAM>", "ignored; accepted for compatibility with 0.6.12")),
    plain: PLAIN_OPTION,
  },
  common: ["--dir", "--file", "--identity", "--yes"],
  examples: [
    "ciruela edit -d /site/current -f /flags.json web1",
    "EDITOR='code --wait' ciruela edit -d /site/current -f /flags.json --redo 3 web1",
  ],
  remarks: [
    "The client runs the editor named in the environment variable CIRUELA_EDITOR, VISUAL or EDITOR. If no editor variable is set, the client tries the programs `vim`, `vi`, `nano` and `editor`. Only the file that you edit is downloaded.",
    CONDITIONAL_REMARK,
  ],
  statuses: {
    ...FILE_COMMAND_STATUSES,
    [EXIT.ok]: "the edited file was uploaded, or the editor left it unchanged",
    [EXIT.destination]:
      "a path is invalid, temporary files cannot be written, the editor failed, or you declined the signer or the upload; your edits are kept in a local file",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  parse: parseFileCommand,
  run: withSigningKeys((command, reporter, keys) => {
    const canPrompt = !command.yes && promptOf(command) !== undefined;
    return runFileCommand(command, reporter, keys, createEditorStrategy(command, reporter, canPrompt));
  }),
});

function createEditorStrategy(
  command: FileCommand & ClusterOptions,
  reporter: Reporter,
  canPrompt: boolean,
): FileChangeStrategy {
  /**
   * The file's contents on the servers, as last downloaded. Used to detect whether the user has edited the local copy.
   */
  let downloadedBytes: Uint8Array | null = null;
  let isEditing = false; // A running editor may still save, so its file must be kept.
  return {
    mustExist: true,
    prompt: canPrompt ? promptYesNo : undefined,
    describeUnsavedEdits: (paths) =>
      isEditing || hasUnsavedEdits(editorCopyPath(paths), downloadedBytes)
        ? formatRecoveryHint(command, paths)
        : null,
    async prepare(paths, before, now) {
      const { name, directory, staged } = paths;
      const file = editorCopyPath(paths);
      const remoteBytes = now.file?.bytes ?? new Uint8Array();
      const baseBytes = before === null ? remoteBytes : (before.file?.bytes ?? new Uint8Array());
      const wasChangedRemotely = Buffer.compare(baseBytes, remoteBytes) !== 0;
      const merge =
        wasChangedRemotely && canPrompt ? mergeIntoFile(file, baseBytes, remoteBytes, directory) : null;
      if (wasChangedRemotely && merge === null)
        return {
          kind: "failed",
          code: "remote",
          message: `${name}: another deployment changed this file while you were editing it`,
        };
      if (before === null) {
        mkdirSync(dirname(file));
        writeFileSync(file, remoteBytes, { flag: "wx" });
      }
      downloadedBytes = remoteBytes;
      const startedAt = performance.now();
      if (merge !== null) reporter.note(`${printable(name)}: ${MERGE_NOTES[merge]}`);
      if (before === null || merge === "conflict") {
        isEditing = true;
        const editorError = await editFile(file);
        isEditing = false;
        if (editorError !== null) return { kind: "failed", code: "source", message: editorError };
      }
      const editedBytes = readFileSync(file);
      if (Buffer.compare(editedBytes, remoteBytes) === 0) {
        const advice = performance.now() - startedAt < QUICK_EXIT_MS ? GUI_EDITOR_HINT : "";
        return { kind: "unchanged", message: `warning: file is unchanged.${advice}` };
      }
      if (canPrompt) {
        for (const line of renderFileDiff(remoteBytes, file, directory, name)) reporter.note(line);
        if (!(await promptYesNo(`Upload it to ${command.path}?`)))
          return { kind: "failed", code: "source", message: "you declined the upload: nothing was changed" };
      }
      writeFileSync(staged, editedBytes);
      return null;
    },
  };
}

/**
 * Returns the path of the copy that the editor opens. It has its own directory, so that backup and swap files are not
 * uploaded.
 */
function editorCopyPath({ directory, name }: StagingPaths): string {
  return join(directory, "edited", basename(name));
}

/** Returns true if the temporary file contains edits that the servers do not have. */
function hasUnsavedEdits(file: string, downloadedBytes: Uint8Array | null): boolean {
  try {
    return downloadedBytes !== null && Buffer.compare(readFileSync(file), downloadedBytes) !== 0;
  } catch {
    return existsSync(file);
  }
}

/** Builds a message that gives the location of the user's edits and a `put-file` command that uploads them. */
function formatRecoveryHint(command: FileCommand & ClusterOptions, paths: StagingPaths): string {
  const file = editorCopyPath(paths);
  const { port, identityFiles, identityVariables, path, confirm, clusters, trustedKeys, project } = command;
  const { oldImage = null } = command;
  const proxy = proxyWithoutCredentials(command.proxy);
  const options = [
    // Omit key files that are pipes from the suggested command, because a pipe cannot be read a second time.
    ...identityFiles.filter((each) => !isPipe(each)).flatMap((each) => ["-i", each]),
    ...identityVariables.flatMap((each) => ["-k", each]),
    ...(trustedKeys === null || isPipe(trustedKeys) ? [] : ["--trusted-keys", trustedKeys]),
    ...(confirm === null ? [] : ["--confirm", String(confirm)]),
    ...(oldImage === null ? [] : ["--old-image", oldImage]),
    ...(proxy === undefined ? [] : ["--proxy", proxy]),
  ];
  const change = ["-d", path, "-s", file, "-f", paths.name];
  const global = port === DEFAULT_PORT ? [] : ["--port", String(port)];
  const servers = project === undefined ? formatHostArguments(clusters) : ["--target", project.name];
  const args = ["ciruela", ...global, "put-file", ...options, ...change, ...servers];
  const line = args.map(shellQuote).join(" ");
  return `your edits are kept in ${quoted(file)}; to overwrite the deployed file with them, run: ${line}`;
}
