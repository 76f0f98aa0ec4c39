/**
 * `ciruela completion SHELL`: prints a completion script for `ciruela` and `ciruela-server`, generated from their
 * `--help` definitions.
 */
import { Argument } from "commander";
import { accepted } from "../../../kernel/result.ts";
import { describeServer } from "../../config/server-options.ts";
import { command } from "../command.ts";
import { bashCompletion } from "../completion/bash.ts";
import { fishCompletion } from "../completion/fish.ts";
import { zshCompletion } from "../completion/zsh.ts";
import { SYSEXIT } from "../exit.ts";
import { type Table, tableOf } from "../words/option-table.ts";

export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];
const WRITERS = { bash: bashCompletion, zsh: zshCompletion, fish: fishCompletion };

export default command({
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
  parse: (_, [shell]) => accepted({ shell: shell as Shell }),
  async run({ shell }, { reporter: voice, version, loadHelpModel: table }) {
    voice.bytes(Buffer.from(completionOf(shell, await table(), version)));
    return SYSEXIT.ok;
  },
});

export function completionOf(shell: Shell, client: Table, version: string): string {
  return WRITERS[shell]([client, tableOf((write) => describeServer(version, write))]);
}
