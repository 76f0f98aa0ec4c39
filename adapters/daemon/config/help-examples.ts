/** Inserts examples into the `--help` of a `ciruela-server` command, between the description and the options. */
import { type Command, Help } from "commander";

export function addExamples(command: Command, examples: readonly string[]): void {
  const section = ["Examples:", ...examples.map((example) => `  ${example}`)].join("\n");
  command.configureHelp({
    formatHelp(target: Command, help: Help): string {
      const [usage, description, ...lists] = Help.prototype.formatHelp.call(help, target, help).split("\n\n");
      return [usage, description, section, ...lists].join("\n\n");
    },
  });
}
