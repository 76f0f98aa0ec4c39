/**
 * Finds out how sudo admits the user, and builds the script that starts a root shell. Implementations of sudo word their
 * messages differently, so success depends only on exit statuses and on our own markers.
 */
import { singleQuote } from "../../../kernel/core/base/shell-quote.ts";

type SudoResult = { readonly status: number; readonly output: string };
type SudoAccess =
  | { readonly ok: true; readonly password: string | null }
  | { readonly ok: false; readonly output: string; readonly remedy: string };

/** The root shell's descriptor for sudo's own output, which `log_output` records. */
export const AUDIT_DESCRIPTOR = 7;

const PASSWORD_TRIES_MAX = 3;
const COMMAND_NOT_FOUND = 127;
const PROMPT = "ciruela-password-prompt";
/** sudo-rs puts its own words around the prompt. */
const SHOWN_PROMPT = new RegExp(`(?:\\[sudo: )?${PROMPT}(?:\\] \\w+: )?`);
const PASSWORD_REMEDY = "check the password, and that sudoers lets this user run bash";
const REQUIRETTY_REMEDY = "add `Defaults:USER !requiretty` to sudoers, because setup gives sudo no terminal";

function sudoCommand(password: string | null): readonly [string, ...string[]] {
  return password === null ? ["sudo", "-n"] : ["sudo", "-S", "-k", "-p", PROMPT];
}

export async function findSudoAccess(
  run: (command: readonly [string, ...string[]], input: Uint8Array) => Promise<SudoResult>,
  askPassword: (isRetry: boolean) => string | null,
): Promise<SudoAccess> {
  let password: string | null = null;
  for (let tries = 0; ; tries++) {
    const input = Buffer.from(password === null ? "" : `${password}\n`);
    const { status, output } = await run([...sudoCommand(password), "bash", "-c", ":"], input);
    if (status === 0) return { ok: true, password };
    const refuse = (remedy: string): SudoAccess => ({ ok: false, output, remedy });
    if (status === COMMAND_NOT_FOUND) return refuse("install sudo");
    // This only saves a useless prompt. The count of prompts covers any other wording.
    if (output.includes("must have a tty")) return refuse(REQUIRETTY_REMEDY);
    const prompts = output.split(PROMPT).length - 1;
    // After a wrong password, sudo prompts again.
    if (prompts === 1) return refuse(PASSWORD_REMEDY);
    if (password !== null && prompts === 0)
      return refuse(
        "let this user run bash in sudoers, without `requiretty`: sudo refused before it asked for a password",
      );
    password = tries < PASSWORD_TRIES_MAX ? askPassword(tries > 0) : null;
    if (password === null)
      return refuse(
        tries > 0 ? PASSWORD_REMEDY : "allow sudo without a password, or run setup in a terminal",
      );
  }
}

/**
 * Returns a script that hands the connection to a root shell, which first prints the line `marker`.
 *
 * The shell uses two FIFOs instead of sudo's input and output, because sudo may log those, and because sudo-rs consumes
 * the input that follows a password. The FIFOs are unlinked as soon as they are open. When the connection ends, the shell
 * gets no signal: it finishes its step, and then reads the end of its input.
 */
export function rootShellScript(password: string | null, marker: string): string {
  const asRoot = `exec ${AUDIT_DESCRIPTOR}>&1 <"$1/in" >"$1/out" && echo ${singleQuote(marker)} && exec bash`;
  const command = [...sudoCommand(password), "bash", "-c", asRoot, "ciruela-setup"]
    .map(singleQuote)
    .join(" ");
  // /dev/shm comes first, because the disk may be full.
  return `{
    fifos=$(mktemp -d -p /dev/shm 2>/dev/null || mktemp -d) && mkfifo "$fifos/in" "$fifos/out" || exit
    cat <&0 >"$fifos/in" & requests=$!
    { rm -r "$fifos"; exec cat; } <"$fifos/out" & responses=$!
    printf '%s\\n' ${singleQuote(password ?? "")} | ${command} "$fifos" >/dev/null
    [ ! -d "$fifos" ] || { kill $responses; rm -r "$fifos"; }
    kill $requests 2>/dev/null
    exit
  }\n`;
}

export function withoutPrompts(output: string): string {
  return output.split(SHOWN_PROMPT).join("\n");
}
