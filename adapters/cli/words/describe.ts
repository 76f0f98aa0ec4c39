/** All commands of the client with their options, which `--help`, the completions and the manual show. */
import { canarySteps } from "./canary-steps.ts";
import { Argument, Command, Option } from "commander";
import type { UploadMode } from "../../../kernel/client/uploader.ts";
import { disableFeatureOption } from "../../feature-option.ts";
import { addAuditCommand } from "./audit-line.ts";
import {
  addCommand,
  allowEmptyOption,
  confirmation,
  duration,
  fraction,
  HOSTS_MAX,
  integer,
  listOption,
  noCacheOption,
  redoOption,
  SIGNING_KEY,
} from "./command-options.ts";
import { type Help, helpAfter } from "./help.ts";
import { addHistoryCommands, addRollbackOptions, ROLLBACK_HELP } from "./history-line.ts";
import { addLookCommands } from "./look-line.ts";
import { addOldUploadOptions, OLD_UPLOAD_HELP } from "./old-upload.ts";
import { addPatchOptions, PATCH_HELP } from "./patch-line.ts";
import { addReleaseOptions, RELEASE_HELP } from "./release-line.ts";
import { addMountCommand } from "./mount-line.ts";
import { type CommandName, NO_COMMAND } from "./statuses.ts";
import { FLAG_OF } from "./upload-argument.ts";
import { addWatchCommand } from "./watch-line.ts";

/** Those that `completion` has a script for. */
export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];

export const PORT = 24_783;
const DISK_THREADS = 4;
const THREADS_MAX = 64;

const PROGRAM_HELP: Help = {
  examples: [
    "ciruela sync --replace ./build:/site/current node1.example.org",
    "ciruela status -d /site/current node1.example.org",
  ],
  remarks: ["Each command has its own options, examples and exit statuses: see `ciruela COMMAND --help`."],
};
const SYNC_HELP: Help = {
  examples: [
    "ciruela sync --replace ./build:/site/current node1.example.org",
    "ciruela sync -m --append ./build:/site/v1.2.3 -- a1 a2 a3 -- b1 b2 b3",
  ],
  remarks: [
    "Without -m each entry point is a cluster of its own. The client learns the other servers of a cluster from its entry points.",
  ],
};
const EDIT_HELP: Help = {
  examples: [
    "ciruela edit -d /site/current -f /flags.json node1",
    "EDITOR='code --wait' ciruela edit -d /site/current -f /flags.json --redo 3 node1",
  ],
  remarks: [
    "The editor is that of CIRUELA_EDITOR, VISUAL or EDITOR, or else vim, vi, nano or editor. Other files of the directory are not downloaded.",
  ],
};
const PUT_FILE_HELP: Help = {
  examples: [
    "ciruela put-file -d /site/current -s rates.json -f /rates.json node1",
    "./make-rates | ciruela put-file -d /site/current -s /dev/stdin -f /rates.json --redo 5 node1",
  ],
};
const COMPLETION_HELP: Help = {
  examples: [
    "ciruela completion bash > /etc/bash_completion.d/ciruela",
    "ciruela completion zsh > /usr/local/share/zsh/site-functions/_ciruela",
    "ciruela completion fish > ~/.config/fish/completions/ciruela.fish",
  ],
};

const TRUSTED_KEYS = [
  "--trusted-keys <FILE>",
  "change only an image that a key of this file has signed; its format is that of authorized_keys",
] as const;

export function describeClient(version: string, write: (text: string) => void): Command {
  const program = new Command("ciruela")
    .description("Upload directories to clusters of servers, which replace their copies atomically.")
    .version(version, "--version", "print the version")
    .helpOption("-h, --help", "print this help")
    .helpCommand(false)
    .addOption(
      new Option("--port <N>", "connect to this TCP port of each server that is named without one")
        .default(PORT)
        .argParser(integer(1, 65_535)),
    )
    .addOption(
      new Option("--disk-threads <N>", "read large directories with up to this many threads")
        .default(DISK_THREADS)
        .argParser(integer(0, THREADS_MAX)),
    )
    .addOption(disableFeatureOption())
    .addHelpText("after", () => helpAfter(NO_COMMAND, PROGRAM_HELP))
    .configureOutput({ writeOut: write, writeErr: () => {} })
    .exitOverride();
  addUploadCommand(program, "sync", "Upload directories to clusters.", SYNC_HELP, write)
    .addOption(uploadOption("append", "SRC:DEST", "upload to a new destination"))
    .addOption(
      uploadOption(
        "append_weak",
        "SRC:DEST",
        "upload to a new destination; leave another image that is there already, without an error",
      ),
    )
    .addOption(
      uploadOption(
        "replace",
        "SRC:DEST[:OLD_ID]",
        "upload and replace the image at the destination; with OLD_ID only if it is that image",
      ),
    )
    .addOption(allowEmptyOption())
    .addOption(noCacheOption())
    .addOption(
      new Option(
        "--canary <STEPS>",
        "let some servers try the version first, as in 1,10%,all or web1.example.org,all; if one has trouble, all go back to the version before",
      ).argParser(canarySteps),
    )
    .option(
      "--trusted-keys <FILE>",
      "with --canary, sign the way back only to a version that a key of this file has signed",
    )
    .option(
      "--dry-run",
      "print what would be uploaded, how much of it is new, and what each server has; upload nothing",
    );
  addUploadCommand(program, "edit", "Edit one file of an uploaded directory.", EDIT_HELP, write)
    .requiredOption("-d, --dir <PATH>", "uploaded directory, such as /site/current")
    .requiredOption("-f, --file <PATH>", "file to edit, such as /data.json")
    .addOption(redoOption())
    .option(...TRUSTED_KEYS)
    .option("-y, --yes", "ask nothing: upload without showing the difference, and only warn of a new signer")
    .addOption(new Option("--editor <PROGRAM>", "accepted for scripts of 0.6.12, without effect").hideHelp());
  addUploadCommand(
    program,
    "put-file",
    "Add or replace one file of an uploaded directory.",
    PUT_FILE_HELP,
    write,
  )
    .requiredOption("-d, --dir <PATH>", "uploaded directory, such as /site/current")
    .requiredOption("-s, --source <FILE>", "local file to upload")
    .addOption(otherName("--source-file <FILE>", "source"))
    .requiredOption("-f, --file <PATH>", "path of the file in the directory, such as /data.json")
    .addOption(redoOption())
    .option(...TRUSTED_KEYS);
  addOldUploadOptions(
    addUploadCommand(
      program,
      "upload",
      "Upload one directory (deprecated: use `sync`).",
      OLD_UPLOAD_HELP,
      write,
    ),
  );
  addLookCommands(program, write);
  addAuditCommand(program, write);
  addWatchCommand(program, write);
  addPatchOptions(
    addUploadCommand(
      program,
      "patch",
      "Change several files of an uploaded directory in one step.",
      PATCH_HELP,
      write,
    ),
  );
  addHistoryCommands(program, write);
  addRollbackOptions(
    addUploadCommand(program, "rollback", "Return to an older version of a directory.", ROLLBACK_HELP, write),
  );
  addReleaseOptions(
    addUploadCommand(
      program,
      "release",
      "Take back a version that not all servers show yet, or release one again.",
      RELEASE_HELP,
      write,
    ),
  );
  addMountCommand(program, write);
  program
    .command("completion")
    .description("Print a script that completes commands, options and files in a shell.")
    .helpOption("-h, --help", "print this help")
    .addArgument(new Argument("<shell>", "the shell").choices(SHELLS))
    .addHelpText("after", () => helpAfter("completion", COMPLETION_HELP))
    .configureOutput({ writeOut: write, writeErr: () => {} })
    .exitOverride();
  return program;
}

const OF_ONE_CLUSTER: readonly CommandName[] = ["patch", "rollback", "release"];

/** A command that uploads: its options say when enough servers have the image. */
function addUploadCommand(
  program: Command,
  name: CommandName,
  about: string,
  help: Help,
  write: (text: string) => void,
): Command {
  return addCommand(program, name, about, help, SIGNING_KEY, write)
    .option(
      "-m, --multiple",
      OF_ONE_CLUSTER.includes(name)
        ? "without effect: all hosts belong to one cluster; for another cluster run the command again"
        : "treat all entry points as one cluster; `--` separates clusters",
    )
    .addOption(
      new Option("-e, --early-timeout <DUR>", "succeed after this time if enough servers have the image")
        .default(30_000, "30s")
        .argParser(duration),
    )
    .addOption(
      new Option("--early-fraction <F>", "require this share of the known servers for that")
        .default(750, "0.75")
        .argParser(fraction),
    )
    .addOption(
      new Option(
        "--early-hosts <N>",
        "require at least this many servers for that, or all if the cluster has fewer",
      )
        .default(3)
        .argParser(integer(0, HOSTS_MAX)),
    )
    .addOption(
      new Option("-t, --deadline <DUR>", "give up after this time")
        .default(1_800_000, "30min")
        .argParser(duration),
    )
    .addOption(
      new Option(
        "--confirm <all|N>",
        "succeed only when all servers with the path, or N of them, have confirmed to the client that they have the image; there is no early success then",
      ).argParser(confirmation),
    )
    .addOption(
      new Option(
        "--print-progress <DUR>",
        "print a line about the progress at this interval (default: 30sec)",
      ).argParser(duration),
    );
}

type OtherName = "source";

/** The name of an option in 0.6.12, for scripts: both names set one value. */
function otherName(flags: string, name: OtherName): Option {
  const option = new Option(flags, `same as --${name}`).hideHelp();
  option.attributeName = () => name;
  return option;
}

function uploadOption(mode: UploadMode, form: string, about: string): Option {
  return listOption(`${FLAG_OF[mode]} <${form}>`, `${about}; repeatable`);
}
