/** The version in `package.json`; the build writes one into `dist/` as well. */
import { readUtf8 } from "./utf8-file.ts";

export function readVersion(): string {
  const manifest: unknown = JSON.parse(readUtf8(new URL("../package.json", import.meta.url)));
  const version =
    typeof manifest === "object" && manifest !== null && "version" in manifest ? manifest.version : "";
  return typeof version === "string" ? version : "";
}
