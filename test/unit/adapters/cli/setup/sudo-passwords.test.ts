/** Tests which hosts receive a sudo password. */
import { expect, test } from "vitest";
import { SudoPasswords } from "../../../../../adapters/cli/setup/sudo-passwords.ts";

function typing(...answers: readonly string[]) {
  const prompts: string[] = [];
  const passwords = new SudoPasswords((text) => answers[prompts.push(text) - 1] ?? null);
  return { prompts, on: (host: string) => passwords.sourceFor(host, ["a", "b", "c", "root@d"]) };
}

test("reuses a password only on the hosts that its prompt names", () => {
  const { prompts, on } = typing("1", "2");
  expect(["a", "b", "other", "c"].map((host) => on(host)(false))).toEqual(["1", "1", "2", "1"]);
  expect(prompts).toEqual([
    "Password for sudo on a, reused on b, c (leave empty to be asked for each): ",
    "Password for sudo on other: ",
  ]);
});

test("shares a corrected password, but not that of a host that differs", () => {
  const { on } = typing("typo", "1", "2");
  const [a, b] = [on("a"), on("b")];
  expect([a(false), a(true), b(false), b(true), on("c")(false)]).toEqual(["typo", "1", "1", "2", "1"]);
});

test("asks for each host after an empty answer", () => {
  const { on } = typing("", "1", "2", "3");
  expect(["a", "b", "c"].map((host) => on(host)(false))).toEqual(["1", "2", "3"]);
});
