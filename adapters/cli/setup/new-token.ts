/** Adds the token of `--token` or `--metrics-token` to an edit. Only its hash is stored. */
import type { ClusterDirectory } from "../../../kernel/client/setup/files/applied-state.ts";
import { appendLines, type Files, withFile } from "../../../kernel/client/setup/files/managed-files.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { digestOfToken, newToken } from "../../crypto/auth/page-token.ts";
import {
  formatTokenLine,
  PAGE_TOKENS_FILE,
  parseTokens,
} from "../../daemon/config/credentials/tokens-file.ts";
import { fail } from "./failure.ts";

export type NewToken = { readonly source: Files; readonly print: () => void };

export function createToken(
  command: { readonly token: string | null; readonly metricsToken: string | null },
  directory: ClusterDirectory,
  reporter: Reporter,
): NewToken | null {
  const name = command.token ?? command.metricsToken;
  if (name === null) return null;
  const text = directory.source.get(PAGE_TOKENS_FILE) ?? "";
  if (parseTokens(PAGE_TOKENS_FILE, Buffer.from(text)).tokens.some((each) => each.name === name))
    fail(
      "usage",
      null,
      `${directory.path}/${PAGE_TOKENS_FILE} already has a token named ${name}: run \`ciruela setup\` to apply it, or remove its line to replace it`,
    );
  const [token, kind] = [newToken(), command.token === null ? "metrics" : "pages"] as const;
  const line = formatTokenLine({ name, kind, digest: digestOfToken(token) });
  return {
    source: withFile(directory.source, PAGE_TOKENS_FILE, appendLines(text, [line])),
    print() {
      reporter.note(`The token ${name} is shown only once:`);
      reporter.data(token, jsonObject("setup_token", { name, kind, token }));
    },
  };
}

/** Keeps stdout free for the token, so that a script can redirect it to a file. */
export function withTextOnStderr(reporter: Reporter): Reporter {
  return {
    ...reporter,
    data(line, object) {
      if (line !== null) reporter.note(line);
      reporter.data(null, object);
    },
  };
}
