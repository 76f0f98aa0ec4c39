/** Formats the user's own command line with further options, as a suggestion. */
import { proxyWithoutCredentials } from "../../net/proxy/proxy-url.ts";
import { shellQuote } from "../../client/report/text-formatting.ts";

/**
 * It omits the credentials of a proxy, because the result goes into logs.
 *
 * @param args the command line, without the program's name
 */
export function formatCommandWith(args: readonly string[], options: readonly string[]): string {
  const words = args.map((word, at) =>
    (word.startsWith("--proxy=") || args[at - 1] === "--proxy") &&
    proxyWithoutCredentials(word.replace(/^--proxy=/, "")) === undefined
      ? word.replace(/^((?:--proxy=)?(?:\w+:\/\/)?).*@/s, "$1USER:PASSWORD@")
      : word,
  );
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  return ["ciruela", ...words.toSpliced(end, 0, ...options).map(shellQuote)].join(" ");
}
