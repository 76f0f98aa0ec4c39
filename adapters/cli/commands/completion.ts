/**
 * `ciruela completion SHELL`: prints a completion script for `ciruela` and `ciruela-server`, generated from their
 * `--help` definitions.
 */
import { Argument } from "commander";
import { okResult } from "../../../kernel/core/base/result.ts";
import { defineServerCommand } from "../../daemon/config/command-line/server-options.ts";
import { defineCommand } from "../command.ts";
import { generateBashCompletion } from "../completion/bash.ts";
import { generateFishCompletion } from "../completion/fish.ts";
import { generateZshCompletion } from "../completion/zsh.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { type CommandModel, buildHelpModel } from "../args/help-model.ts";

export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];
const SCRIPT_GENERATORS = {
  bash: generateBashCompletion,
  zsh: generateZshCompletion,
  fish: generateFishCompletion,
};

export default defineCommand({
  usage: "[options] <shell>",
  argument: new Argument("<shell>", "the shell to generate the script for").choices(SHELLS),
  options: {},
  examples: [
    "ciruela completion bash > /etc/bash_completion.d/ciruela",
    "ciruela completion zsh > /usr/local/share/zsh/site-functions/_ciruela",
    "ciruela completion fish > ~/.config/fish/completions/ciruela.fish",
  ],
  statuses: {
    [SYSEXIT.ok]: "the script was printed",
    [SYSEXIT.usage]: "the shell is not supported",
    [SYSEXIT.local]: "the command succeeded, but stdout could not be written",
  },
  parse: (_, [shell]) => okResult({ shell: shell as Shell }),
  async run({ shell }, { reporter, version, loadHelpModel }) {
    reporter.bytes(Buffer.from(generateCompletionScript(shell, await loadHelpModel(), version)));
    return SYSEXIT.ok;
  },
});

export function generateCompletionScript(shell: Shell, client: CommandModel, version: string): string {
  return SCRIPT_GENERATORS[shell]([client, buildHelpModel((write) => defineServerCommand(version, write))]);
}
